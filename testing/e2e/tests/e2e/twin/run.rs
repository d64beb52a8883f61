//! One run of a schedule on three members.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use pintle_e2e::{Cluster, Files, RunningCommand, Server};
use pintle_proto::etcdserverpb::{RangeRequest, StatusRequest};
use serde_json::Value;

use super::comparison::{JOB_TIME, MEMBERS_DOWN};
use super::outcome::{Outcome, Write};
use super::schedule::{END_MS, Fault, ROLES, Role, Schedule, Step};
use crate::timing::TIMEOUT;

const SHORT_LOG: [&str; 2] = ["--snapshot-count=50", "--snapshot-catchup-entries=20"];

/// The time from SIGTERM to SIGKILL. With open streams, etcd would stay in the cluster for another
/// 7 s, and so be away for a much shorter time than pintle, or not at all.
const STOP_TIME: Duration = Duration::from_millis(500);

/// The time for which a member that heals itself may be away after the clients have stopped.
const HEALING_TIME: Duration = Duration::from_secs(15);

/// The time limit for writing the keys of a large store. etcd can need more than a minute.
const LARGE_FILL_TIME: Duration = Duration::from_mins(5);

/// The start of the values that the clients list.
const LISTED_VALUE: &str = "a listed value";

/// The context of an error that has occurred before the first fault.
#[derive(Debug)]
pub(super) struct NotStarted;

impl fmt::Display for NotStarted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("before the first fault")
    }
}

/// The programs of a twin run.
pub(super) struct Programs {
    pub(super) pintle: Server,
    pub(super) etcd: Server,
    pub(super) client: PathBuf,
}

/// Runs a schedule on pintle and on etcd at the same time, and returns both outcomes in this order.
pub(super) fn run_both(
    programs: &Programs,
    schedule: &Schedule,
    logs: &Path,
) -> [anyhow::Result<Outcome>; 2] {
    std::thread::scope(|scope| {
        let threads = [&programs.pintle, &programs.etcd].map(|server| {
            scope.spawn(move || run(programs, server, schedule, &logs.join(server.name)))
        });
        threads.map(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("the run panicked"))))
    })
}

/// Runs a schedule on this server, and copies the logs of the members to a new directory.
fn run(
    programs: &Programs,
    server: &Server,
    schedule: &Schedule,
    logs: &Path,
) -> anyhow::Result<Outcome> {
    let first = if schedule.starts_as_etcd { &programs.etcd } else { server };
    let mut flags = if schedule.has_short_log { SHORT_LOG.to_vec() } else { Vec::new() };
    let heals = schedule.heals && server.name != programs.etcd.name;
    flags.extend(heals.then_some("--auto-rejoin"));
    if schedule.is_large && server.name != programs.etcd.name {
        flags.extend(["--catch-up-log-bytes=1000000000", "--compaction-scan=never"]);
    }
    let mut run = Run {
        programs,
        server,
        schedule,
        cluster: Cluster::start_with_sync_faults("twin", &[first; 3], &flags)
            .context(NotStarted)?,
        members: [0, 1, 2],
        followers_have_roles: false,
        loads: BTreeMap::new(),
        heals,
        clone: None,
    };
    let mut clients = run.start_clients();
    // A member that has crashed is a result, not a problem of the test.
    if schedule.starts_as_etcd || !(0..3).any(|at| run.cluster.has_ended(at)) {
        clients = clients.context(NotStarted);
    }
    let outcome = clients.and_then(|clients| {
        let first_term = run.term();
        run.apply_schedule()?;
        let outcome = run.finish(clients)?;
        let had_election = first_term.zip(run.term()).is_some_and(|(first, last)| first < last);
        Ok(Outcome { had_election, ..outcome })
    });
    run.copy_logs(logs).context("copying the logs")?;
    outcome
}

struct Run<'a> {
    programs: &'a Programs,
    server: &'a Server,
    schedule: &'a Schedule,
    /// The jobs and slow readers, by their command. They end before the cluster does.
    loads: BTreeMap<&'static str, RunningCommand>,
    cluster: Cluster,
    /// The member of each role.
    members: [usize; 3],
    followers_have_roles: bool,
    /// Whether the members have `--auto-rejoin`.
    heals: bool,
    /// The index of a clone that runs.
    clone: Option<usize>,
}

impl Run<'_> {
    fn start_program(&self, command: &str, members: &[usize]) -> anyhow::Result<RunningCommand> {
        let endpoints = members.iter().map(|at| self.cluster.member(*at).endpoint());
        let mut program = Command::new(&self.programs.client);
        program.env_clear().arg(command).args(endpoints);
        RunningCommand::start(&mut program, "", self.cluster.temp_dir().path())
    }

    /// Prepares the data, starts the clients, and waits until they hold their leases.
    fn start_clients(&mut self) -> anyhow::Result<RunningCommand> {
        if self.schedule.has(Fault::SlowReaders) {
            let filled = self.start_program("fill", &[0, 1, 2])?.wait(TIMEOUT)?;
            ensure!(filled.code == 0, "writing the large range: {filled:?}");
        }
        if self.schedule.is_large {
            let filled = self.start_program("fill-small", &[0, 1, 2])?.wait(LARGE_FILL_TIME)?;
            ensure!(filled.code == 0, "writing the keys to delete: {filled:?}");
        }
        if self.schedule.has(Fault::RollBack) {
            (0..3).try_for_each(|at| self.cluster.save_data(at))?;
        }
        let clients = self.start_program("clients", &[0, 1, 2])?;
        let is_ready = || clients.stdout().starts_with("ready").then_some(());
        let ready = pintle_e2e::wait_until(TIMEOUT, is_ready);
        ready.with_context(|| format!("the clients do not start: {}", clients.stderr()))?;
        self.members.rotate_left(self.cluster.wait_for_leader()?);
        Ok(clients)
    }

    fn apply_schedule(&mut self) -> anyhow::Result<()> {
        let start = pintle_e2e::now();
        let sleep_until = |time_ms| {
            pintle_e2e::sleep(
                (start + Duration::from_millis(time_ms)).saturating_sub(pintle_e2e::now()),
            );
        };
        for (time_ms, is_start, index) in self.schedule.events() {
            sleep_until(time_ms);
            let step = self.schedule.steps[index];
            let done = if is_start { self.start_step(&step) } else { self.end_step(&step) };
            done.with_context(|| format!("{step:?}"))?;
        }
        sleep_until(END_MS);
        Ok(())
    }

    /// Gives the followers their roles, unless they have them. See [`Role`].
    fn assign_roles(&mut self) {
        if std::mem::replace(&mut self.followers_have_roles, true) {
            return;
        }
        // A member that hangs must not hold up the schedule.
        let timeout = Duration::from_millis(300);
        let status = self.cluster.call_within(timeout, self.members[2], None, &StatusRequest {});
        if status.is_ok_and(|it| it.header.is_some_and(|header| header.member_id == it.leader)) {
            self.members.swap(1, 2);
        }
    }

    /// Returns the highest term of the members that answer.
    fn term(&self) -> Option<u64> {
        let timeout = Duration::from_secs(1);
        let status = |at| self.cluster.call_within(timeout, at, None, &StatusRequest {}).ok();
        (0..3).filter_map(status).map(|status| status.raft_term).max()
    }

    fn member(&self, role: Role) -> usize {
        self.members[role as usize]
    }

    fn targets(&self, step: &Step) -> Vec<usize> {
        step.roles().into_iter().map(|role| self.member(role)).collect()
    }

    fn start_step(&mut self, step: &Step) -> anyhow::Result<()> {
        let names_follower = step.target.is_some_and(|role| role != Role::Leader);
        // A clone begins with the first fault, before the election that this may cause.
        if (names_follower && step.fault != Fault::Clone) || step.fault == Fault::CutOneLink {
            self.assign_roles();
        }
        self.set_links(step, true);
        let targets = self.targets(step);
        if let Some(command) = load_command(step.fault) {
            let load = self.start_program(command, &targets)?;
            self.loads.insert(command, load);
        }
        if matches!(step.fault, Fault::Stop | Fault::Swap | Fault::FlipBit) {
            return self.stop(&targets);
        }
        for at in targets {
            match step.fault {
                Fault::Kill | Fault::Wipe | Fault::RollBack => self.cluster.kill(at)?,
                Fault::MissingVolume => {
                    self.cluster.kill(at)?;
                    self.cluster.save_data(at)?;
                    self.cluster.restart_empty(at)?;
                }
                Fault::Clone => self.clone = Some(self.cluster.start_clone(at)?),
                Fault::Pause => self.cluster.pause(at)?,
                Fault::SlowSyncs(files, delay_ms) => {
                    self.cluster.slow_syncs(at, files, Duration::from_millis(delay_ms));
                }
                Fault::StallSyncs(files) => self.cluster.stall_syncs(at, files),
                _ => {}
            }
        }
        Ok(())
    }

    fn stop(&mut self, members: &[usize]) -> anyhow::Result<()> {
        members.iter().try_for_each(|at| self.cluster.member(*at).stop_without_waiting())?;
        pintle_e2e::sleep(STOP_TIME);
        members.iter().try_for_each(|at| self.cluster.kill(*at))
    }

    fn end_step(&mut self, step: &Step) -> anyhow::Result<()> {
        self.set_links(step, false);
        for at in self.targets(step) {
            match step.fault {
                Fault::Kill | Fault::Stop => self.cluster.restart_without_waiting(at)?,
                Fault::Swap => {
                    let is_etcd = self.cluster.member(at).name() == self.programs.etcd.name;
                    let next = if is_etcd { self.server } else { &self.programs.etcd };
                    self.cluster.spawn(at, next)?;
                }
                Fault::Wipe => self.cluster.restart_empty(at)?,
                Fault::RollBack | Fault::MissingVolume => {
                    self.cluster.kill(at)?;
                    self.cluster.roll_back(at)?;
                    self.cluster.restart_without_waiting(at)?;
                }
                Fault::FlipBit => {
                    self.cluster.flip_bit(at, Files::Db, LISTED_VALUE)?;
                    self.cluster.restart_without_waiting(at)?;
                }
                Fault::Clone => self.cluster.kill(self.clone.take().context("no clone runs")?)?,
                Fault::Pause => self.cluster.resume(at)?,
                Fault::SlowSyncs(..) | Fault::StallSyncs(_) => self.cluster.heal_syncs(at),
                Fault::SlowReaders => drop(self.loads.remove(SLOW_READERS)),
                _ => {}
            }
        }
        Ok(())
    }

    fn set_links(&self, step: &Step, is_faulty: bool) {
        for (from, to) in step.links() {
            let (from, to) = (self.member(from), self.member(to));
            match (step.fault, is_faulty) {
                (Fault::Delay(ms), true) => self.cluster.delay(from, to, Duration::from_millis(ms)),
                (Fault::Delay(_), false) => self.cluster.delay(from, to, Duration::ZERO),
                (_, true) => self.cluster.block(from, to),
                (_, false) => self.cluster.unblock(from, to),
            }
        }
    }

    /// Stops the clients and jobs, and checks the reports against the keys of the members.
    fn finish(&mut self, clients: RunningCommand) -> anyhow::Result<Outcome> {
        // pintle stops a member with a flipped bit, and etcd serves the wrong value.
        let flipped = self.schedule.target_of(Fault::FlipBit);
        // etcd goes on with a volume that returns. pintle has replaced its id, and does that again.
        let replaced = self.schedule.target_of(Fault::MissingVolume);
        let mut outcome = Outcome::default();
        for (command, job) in std::mem::take(&mut self.loads) {
            let output = job.interrupt()?;
            let time_ms = output.stdout.trim().parse();
            let time_ms = time_ms.with_context(|| format!("{output:?}"))?;
            if flipped.is_none() {
                outcome.set(command, JOB_TIME, time_ms);
            }
        }
        let output = clients.interrupt()?;
        ensure!(output.code == 0, "the clients exit with {}: {}", output.code, output.stderr);
        self.assign_roles();
        let stored: Vec<_> = ROLES.iter().filter_map(|role| self.stored_keys(*role)).collect();
        ensure!(!stored.is_empty(), "no member serves in the end");
        let down = ROLES.len() - stored.len();
        outcome.set("cluster", MEMBERS_DOWN, down.saturating_sub(flipped.iter().len()) as u64);
        for line in output.stdout.lines().skip(1) {
            let report: Value = serde_json::from_str(line)?;
            let role = ROLES.into_iter().find(|role| report["Home"] == self.member(*role));
            let role = role.context("a report has no member")?;
            let shape = report["Shape"].as_str().context("a report has no shape")?;
            let client = format!("{shape} at {role:?}");
            outcome.check(&client, &report, &stored)?;
            let waits_for_healing = replaced == Some(role) && shape == "one-endpoint";
            if flipped != Some(role) && !waits_for_healing {
                outcome.add_measures(&client, &report)?;
            }
        }
        Ok(outcome)
    }

    /// Returns the keys that the clients have written, in the order of their revisions, or `None`
    /// if the member does not serve.
    fn stored_keys(&mut self, role: Role) -> Option<Vec<Write>> {
        let has_lost_data = |step: &Step| step.fault.destroys_data() && step.target == Some(role);
        let may_stay_away = self.schedule.steps.iter().any(has_lost_data);
        let timeout = match (may_stay_away, self.heals) {
            (false, _) => TIMEOUT,
            (true, true) => HEALING_TIME,
            (true, false) => Duration::from_secs(3),
        };
        let (key, range_end) = ("/written/".into(), "/written0".into());
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        let at = self.member(role);
        let reply = pintle_e2e::wait_until(timeout, || match self.cluster.has_ended(at) {
            true => Some(None),
            false => self.cluster.call_within(timeout, at, None, &request).ok().map(Some),
        });
        let kvs = reply??.kvs;
        let keys = kvs.iter().map(|kv| (kv.key.escape_ascii().to_string(), kv.mod_revision));
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_key(|(_, revision)| *revision);
        Some(keys)
    }

    fn copy_logs(&self, to: &Path) -> std::io::Result<()> {
        std::fs::create_dir_all(to)?;
        for role in ROLES {
            let data_dir = self.cluster.member(self.member(role)).data_dir();
            for entry in std::fs::read_dir(data_dir.parent().expect("a member has a directory"))? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    let name = format!("{role:?}-{}", entry.file_name().to_string_lossy());
                    std::fs::copy(entry.path(), to.join(name))?;
                }
            }
        }
        Ok(())
    }
}

const SLOW_READERS: &str = "slow-readers";

/// Returns the command of the client program that causes a fault, if it is a load.
fn load_command(fault: Fault) -> Option<&'static str> {
    match fault {
        Fault::SlowReaders => Some(SLOW_READERS),
        Fault::Job(command) => Some(command),
        _ => None,
    }
}
