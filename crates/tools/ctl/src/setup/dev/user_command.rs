//! The command after `--`, such as a run of tests.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::Command;

use rustix::process::{Pid, Signal, getpgrp, kill_process, kill_process_group};
use rustix::termios::tcgetpgrp;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::POLL_INTERVAL;
use super::member::Member;
use super::signals::{Received, Signals};
use crate::environment::variable_name;
use crate::group_guard::{GroupGuard, end_group};
use crate::{Context, Error};

/// The flags whose variables are for another cluster. Tests must never reach that one.
const OF_OTHER_CLUSTER: [&str; 10] = [
    "auth-jwt-token",
    "cacert",
    "cert",
    "context",
    "discovery-srv",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "key",
    "password",
    "user",
];
const LEADER_PID: &str = "PINTLE_LEADER_PID";

/// Runs a command until it ends. The error has the exit code that a shell would show.
pub(super) async fn run(
    context: &mut Context,
    words: &[OsString],
    members: &mut [Member<'_>],
    leader: Option<u32>,
    signals: &mut Signals,
) -> Result<(), Error> {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).env(variable_name("endpoints"), Member::endpoints(members).join(","));
    for flag in OF_OTHER_CLUSTER {
        command.env_remove(variable_name(flag));
    }
    command.env_remove(LEADER_PID).envs(leader.map(|pid| (LEADER_PID, pid.to_string())));
    // In a group of its own, signals reach its children too. But only the group in the foreground
    // may use the terminal, as a debugger or sudo does.
    let foreground = std::fs::File::open("/dev/tty").ok().and_then(|tty| tcgetpgrp(tty).ok());
    let has_own_group = foreground != Some(getpgrp());
    if has_own_group {
        command.process_group(0);
    }
    let mut child = command.spawn().map_err(|error| {
        let code = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
        let cause = pintle_goformat::os_error_text(&error);
        Error::with_code(code, format!("cannot run {}: {cause}", words[0].display()))
    })?;
    let pid = Pid::from_child(&child);
    let _guard = if has_own_group { GroupGuard::start(pid) } else { GroupGuard::of_process(pid) };
    let send = if has_own_group { kill_process_group } else { kill_process };
    let mut status = spawn_blocking(move || child.wait());
    let status = loop {
        tokio::select! {
            status = &mut status => break status.map_err(io::Error::other)??,
            Received { number, is_from_key } = signals.next() => {
                // A second Ctrl-C would abort the clean-up of the command.
                let has_got_it = is_from_key && !has_own_group;
                if let Some(signal) = Signal::from_named_raw(number).filter(|_| !has_got_it) {
                    // The command may have just ended, or the terminal may have stopped it.
                    let _ = send(pid, signal).and_then(|()| send(pid, Signal::CONT));
                }
            }
            () = sleep(POLL_INTERVAL) => {}
        }
        if let Err(ended) = members.iter_mut().try_for_each(Member::check_running) {
            // The command must be waited for even if nobody reads this.
            let _ = context.write_error_line(format_args!("pintle dev: {ended}"));
        }
    };
    if has_own_group {
        end_group(pid).await;
    }
    match status.code().or(status.signal().map(|signal| 128 + signal)) {
        Some(0) => Ok(()),
        code => Err(Error::with_code(code.unwrap_or(1) as u8, "")),
    }
}
