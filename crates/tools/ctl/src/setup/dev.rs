//! `dev`: a cluster on loopback for trying things and for tests.
//!
//! The guarantee: neither a member, nor the command after `--`, nor a temporary file outlives
//! `dev`, however it ends. Neither do the children of the command, unless `dev` runs in the
//! foreground of a terminal, whose keys reach them.
//!
//! Files in reading order: this one, `ports`, `directory`, `member`, `signals`, `person`,
//! `user_command`.

mod directory;
mod member;
mod person;
mod ports;
mod signals;
mod user_command;

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use pintle_cli::{FlagKind, flag};
use signal_hook::consts::SIGINT;
use tokio::time::sleep;

use crate::commands::Command;
use crate::report::WRITE_OUT;
use crate::{Context, Error};
use directory::Directory;
use member::Member;
use ports::Ports;
use signals::Signals;

const DEFAULT_ADDRESS: &str = "127.0.0.1:2379";
const MAX_MEMBERS: u64 = 7;
/// The interval of checks whether a member has started or stopped, and whether it still runs.
const SHORT_INTERVAL: Duration = Duration::from_millis(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `dev`.
pub(super) const COMMAND: Command = Command {
    usage: "dev [options] [options of a member] [-- command]",
    short: "Runs a cluster on this machine for trying things, or for one command",
    long: "Runs a cluster on this machine until Ctrl-C. Options such as --enable-v2 go to its \
           members.\nWith a command, it takes free ports, runs the command with ETCDCTL_ENDPOINTS \
           and PINTLE_LEADER_PID\nset, and ends with its exit code.",
    flags: &[
        flag(
            "address",
            FlagKind::Text,
            DEFAULT_ADDRESS,
            "loopback address; the members take two ports each from there on, or free ones for 0",
        ),
        flag(
            "data-dir",
            FlagKind::Path,
            "",
            "directory that keeps the data; by default it is temporary",
        ),
        flag("members", FlagKind::Uint(16), "1", "number of members"),
        WRITE_OUT,
    ],
    passes_flags_on: true,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let mut signals = Signals::new()?;
    let result = run_cluster(context, &mut signals).await;
    // A shell leaves a loop only if its program has died of Ctrl-C.
    if signals.has_ctrl_c() && result.as_ref().is_err_and(|it| i32::from(it.code) == 128 + SIGINT) {
        signal_hook::low_level::emulate_default_handler(SIGINT)?;
    }
    result
}

async fn run_cluster(context: &mut Context, signals: &mut Signals) -> Result<(), Error> {
    let arguments = context.arguments().clone();
    let (flags, words) = (&arguments.flags, &arguments.words);
    let (options, command) = words.split_at(arguments.words_before_dashes.unwrap_or(words.len()));
    member::check_options(options)?;
    let count = flags.uint("members");
    if !(1..=MAX_MEMBERS).contains(&count) {
        return Err(Error::bad_arguments(format!("--members must be from 1 to {MAX_MEMBERS}")));
    }
    let has_command = arguments.words_before_dashes.is_some();
    if has_command && command.is_empty() {
        return Err(Error::bad_arguments("a command must follow --, as in: pintle dev -- pytest"));
    }
    if has_command && flags.is_given(WRITE_OUT.name) {
        return Err(Error::bad_arguments("with a command, dev prints nothing: leave out -w"));
    }
    let takes_free_ports = has_command && !flags.is_given("address");
    let address = if takes_free_ports { "127.0.0.1:0" } else { flags.text("address") };
    let ports = Ports::reserve(address, count as u16)?;
    let dir = Directory::claim(Path::new(flags.path("data-dir")), &ports)?;
    let mut members = Member::all(&dir, &ports, options);
    let result = if has_command {
        let started = tokio::select! {
            started = start(&mut members) => started,
            signal = signals.next() => Err(Error::with_code(128 + signal.number as u8, "")),
        };
        match started {
            Ok(leader) => user_command::run(context, command, &mut members, leader, signals).await,
            Err(error) => Err(error),
        }
    } else {
        let serve = async {
            start(&mut members).await?;
            person::serve(context, &mut members, &dir).await
        };
        tokio::select! { result = serve => result, _ = signals.next() => Ok(()) }
    };
    join_all(members.iter_mut().map(Member::stop)).await;
    result
}

/// Starts the members, and waits until all serve. Returns the process id of the leader.
async fn start(members: &mut [Member<'_>]) -> Result<Option<u32>, Error> {
    members.iter_mut().try_for_each(Member::start)?;
    let mut leader = None;
    for at in 0..members.len() {
        let leads = loop {
            let answer = members[at].ask_if_leader().await;
            // The answer may be that of another program, which has taken the port first.
            members.iter_mut().try_for_each(Member::check_running)?;
            match answer {
                Some(leads) => break leads,
                None => sleep(SHORT_INTERVAL).await,
            }
        };
        leader = leader.or(members[at].pid().filter(|_| leads));
    }
    Ok(leader)
}
