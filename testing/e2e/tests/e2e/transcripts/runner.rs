//! Runs the steps of a script on a member or a cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{Client, CommandOutput, RunningCommand};
use pintle_proto::etcdserverpb::{AlarmRequest, LeaseGrantRequest, RangeRequest, StatusRequest};

use super::script::Step;
use crate::timing::TIMEOUT;

/// A member or a cluster that scripts run on.
pub(crate) trait ScriptTarget {
    /// Working directory of the commands.
    fn folder(&self) -> &Path;
    /// Output format of etcdctl.
    fn format(&self) -> &str;
    /// Returns an etcdctl command with the endpoints and these arguments.
    fn command(&self, args: &[String]) -> Command;
    /// Returns the output and exit code of a command, masked.
    fn show(&self, args: &[String], outcome: &CommandOutput) -> String;
    /// Waits until the status has the storage version and the last applied index.
    fn settle(&self);
    /// Returns a client, for requests that etcdctl cannot make.
    fn client(&self) -> Client;
}

/// Runs the steps of a script, and keeps its background commands.
#[derive(Default)]
pub(crate) struct ScriptRunner {
    background: BTreeMap<String, (Vec<String>, RunningCommand)>,
}

impl ScriptRunner {
    /// Runs a step, and returns its output.
    pub(crate) fn run_step(&mut self, target: &impl ScriptTarget, step: &Step) -> String {
        match step {
            Step::Command { args, stdin } => {
                let outcome = pintle_e2e::run(&mut target.command(args), stdin, target.folder());
                target.show(args, &outcome.unwrap())
            }
            Step::Watch { events, args, stdin } => watch(target, *events, args, stdin),
            Step::Hold { name, lines, args } => {
                let mut command = target.command(args);
                let running = RunningCommand::start(&mut command, "", target.folder()).unwrap();
                self.background.insert(name.clone(), (args.clone(), running));
                self.wait_for_lines(name, *lines)
            }
            Step::Shows { name, lines } => self.wait_for_lines(name, *lines),
            Step::Release { name } => {
                let (args, running) =
                    self.background.remove(name).expect("the background command exists");
                target.show(&args, &running.interrupt().unwrap())
            }
            Step::Keys { count, prefix } => wait_for_keys(&target.client(), *count, prefix),
            Step::Settle => {
                target.settle();
                String::new()
            }
            Step::Grant { id, ttl } => grant(&target.client(), *id, *ttl),
            Step::Raise { alarm } => raise(&target.client(), *alarm),
        }
    }

    fn wait_for_lines(&mut self, name: &str, lines: usize) -> String {
        let (args, running) = self.background.get_mut(name).expect("the background command exists");
        let shown = pintle_e2e::wait_until(TIMEOUT, || {
            (running.stdout().lines().count() >= lines || running.has_ended()).then_some(())
        });
        assert!(shown.is_some(), "fewer than {lines} lines of {args:?}: {}", running.stdout());
        String::new()
    }
}

/// Runs a watch until it has printed this many events.
fn watch(target: &impl ScriptTarget, events: usize, args: &[String], stdin: &str) -> String {
    let mut command = target.command(args);
    let mut running = RunningCommand::start(&mut command, stdin, target.folder()).unwrap();
    let shown = pintle_e2e::wait_until(TIMEOUT, || {
        let count = count_events(&running.stdout(), target.format());
        (count >= events || running.has_ended()).then_some(())
    });
    assert!(shown.is_some(), "fewer than {events} events of {args:?}: {}", running.stdout());
    // Gives an unexpected event the chance to show up.
    pintle_e2e::sleep(Duration::from_millis(60));
    target.show(args, &running.interrupt().unwrap())
}

/// Returns the number of events that are printed up to their last line.
///
/// In the simple format, a previous key and value look like the end of a put. So the last event of
/// a watch in a script must not be a put that has them.
fn count_events(printed: &str, format: &str) -> usize {
    let printed = &printed[..printed.rfind('\n').map_or(0, |end| end + 1)];
    match format {
        "json" => {
            printed.matches(r#""kv":"#).count() + printed.matches(r#""Canceled":true"#).count()
        }
        "fields" => printed.matches("\"Lease\" : ").count(),
        _ => {
            let lines: Vec<_> = printed.lines().collect();
            let starts_event = |at: &usize| {
                matches!(
                    lines[*at..],
                    ["PUT", _, _, ..] | ["DELETE", _, "", ..] | ["DELETE", _, _, _, "", ..]
                )
            };
            (0..lines.len()).filter(starts_event).count()
        }
    }
}

/// Waits until there are this many keys with a prefix, which means that waiting commands are in the
/// queue.
fn wait_for_keys(client: &Client, count: i64, prefix: &str) -> String {
    let mut range_end = prefix.as_bytes().to_owned();
    if let Some(last) = range_end.last_mut() {
        *last += 1;
    }
    let request = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: range_end.into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let has_keys = |count| client.call(&request).is_ok_and(|reply| reply.count == count);
    let found = pintle_e2e::wait_until(TIMEOUT, || has_keys(count).then_some(()));
    assert!(found.is_some(), "there are not {count} keys with the prefix {prefix}");
    String::new()
}

/// Grants a lease with this ID, which etcdctl cannot do.
fn grant(client: &Client, id: i64, ttl: i64) -> String {
    let reply = client.call(&LeaseGrantRequest { ttl, id });
    format!("@grant {id:x} {ttl}\n{reply:?}\n")
}

/// Raises an alarm for the member that receives the request, which etcdctl cannot do.
fn raise(client: &Client, alarm: i32) -> String {
    const ACTIVATE: i32 = 1;
    let status = client.call(&StatusRequest {}).unwrap();
    let member_id = status.header.expect("a reply has a header").member_id;
    client.call(&AlarmRequest { action: ACTIVATE, member_id, alarm }).unwrap();
    String::new()
}
