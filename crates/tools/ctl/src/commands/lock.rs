//! `lock`: holds a lock until a signal arrives, or while a command runs.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command as Process, ExitStatus, Stdio};

use bytes::Bytes;
use pintle_cli::{Flag, FlagKind, flag};
use pintle_goformat::os_error_text;
use pintle_print::text::quote;
use pintle_proto::etcdserverpb::TxnRequest;
use pintle_proto::txn;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;

use super::session::{Loss, Session};
use super::signals::{Signals, signal_name};
use super::{CONCURRENCY, Command};
use crate::group_guard::{GroupGuard, end_group};
use crate::{Context, Error};

/// The time of the lease if `--ttl` is not positive.
const DEFAULT_TTL: i64 = 60;
/// The exit code if a signal has ended the command.
const KILLED: u8 = 255;

const KILL_ON_LOSS: Flag = flag(
    "kill-on-loss",
    FlagKind::Bool,
    "",
    "End the command and its children if the lock is lost: SIGTERM, then SIGKILL after 5 seconds",
);

/// `lock`.
pub(super) const COMMAND: Command = Command {
    usage: "lock <lockname> [exec-command arg1 arg2 ...]",
    short: "Waits for a lock, and holds it until interrupted or a command ends",
    group: CONCURRENCY,
    flags: &[
        KILL_ON_LOSS,
        flag(
            "ttl",
            FlagKind::Seconds,
            "10",
            "seconds until the lock is released if this program dies or is cut off",
        ),
    ],
    run: Some(|context| Box::pin(lock(context))),
    ..Command::EMPTY
};

async fn lock(context: &mut Context) -> Result<(), Error> {
    let words = context.arguments().words.clone();
    let Some((name, command)) = words.split_first() else {
        return Err(Error::bad_arguments(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    let ttl = match context.flags().int("ttl") {
        ..=0 => {
            let text = format!("--ttl must be greater than 0; using {DEFAULT_TTL} seconds");
            context.write_error_line(text)?;
            DEFAULT_TTL
        }
        ttl => ttl,
    };
    let session = Session::start(context, name, ttl).await?;
    let mut signals = Signals::new()?;
    let acquired = tokio::select! {
        revision = acquire(&session) => revision,
        _ = signals.next() => Err(Error::failed("context canceled")),
    };
    let revision = match acquired {
        Ok(revision) => revision,
        Err(error) => {
            // The first error is reported.
            let _ = session.delete_key(context).await;
            return Err(error);
        }
    };
    let Some((program, arguments)) = command.split_first() else {
        return hold(context, &session, &mut signals).await;
    };
    let mut process = process(context, &session, revision, program, arguments);
    let outcome = run(context, &session, revision, &mut process).await;
    let released = session.delete_key(context).await;
    let (status, mut loss) =
        outcome.map_err(|error| Error::failed(start_problem(program, &error)))?;
    let was_killed = loss.is_some() && context.flags().bool("kill-on-loss");
    // The command may have ended before the watch of the key has reported the deletion.
    if loss.is_none() && released == Ok(false) {
        report_loss(context, &session, Loss::Deleted, "the command has ended");
        loss = Some(Loss::Deleted);
    }
    if !was_killed {
        exit_result(status)?;
    }
    match loss {
        Some(_) => Err(Error::failed("the lock was lost while the command ran")),
        None => released.map(drop),
    }
}

/// Adds the session's key to the queue, and waits until it is the first. Returns the revision at
/// which the lock was acquired.
async fn acquire(session: &Session) -> Result<i64, Error> {
    let get_owner = || txn::range(session.get_owner());
    let request = TxnRequest {
        compare: vec![txn::has_create_revision(&session.key, 0)],
        success: vec![session.put(Bytes::new()), get_owner()],
        failure: vec![txn::range(session.get()), get_owner()],
    };
    let reply = session.client.write(&request).await?;
    let revision = reply.header.unwrap_or_default().revision;
    let created = txn::first_kv(&reply.responses, 0).map_or(revision, |own| own.create_revision);
    let is_first =
        txn::first_kv(&reply.responses, 1).is_none_or(|owner| owner.create_revision == created);
    if is_first && session.has_valid_lease().await {
        return Ok(revision);
    }
    match session.wait_for_turn(created).await? {
        Some(reply) => Ok(reply.header.unwrap_or_default().revision),
        None => Err(Error::failed("mutex: session is expired")),
    }
}

/// Prints the key, and waits for a signal.
async fn hold(
    context: &mut Context,
    session: &Session,
    signals: &mut Signals,
) -> Result<(), Error> {
    let reply = session.client.read(&session.get()).await?;
    if reply.kvs.is_empty() {
        return Err(Error::failed("lock lost on init"));
    }
    session.hold(context, signals, &reply, "session expired").await
}

/// Returns the command, with the key and the revision of the lock in its variables.
fn process(
    context: &Context,
    session: &Session,
    revision: i64,
    program: &OsStr,
    arguments: &[OsString],
) -> Process {
    let mut process = Process::new(program);
    process
        .args(arguments)
        .stdin(Stdio::null())
        .env_clear()
        .envs(context.variables().iter().cloned())
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(&session.key))
        .env("ETCD_LOCK_REV", revision.to_string());
    process
}

/// Runs a command until it ends, and reports a loss of the lock at once. The command receives the
/// signals of a terminal, and decides itself whether they end it.
async fn run(
    context: &mut Context,
    session: &Session,
    revision: i64,
    process: &mut Process,
) -> io::Result<(ExitStatus, Option<Loss>)> {
    let kills = context.flags().bool("kill-on-loss");
    if kills {
        // The work of a script is done by its children, which a signal to the group reaches.
        process.process_group(0);
    }
    let mut child = process.spawn()?;
    let group = Pid::from_child(&child);
    let guard = kills.then(|| GroupGuard::start(group));
    if let Some(Err(error)) = &guard {
        let effect = "the command runs on if this process is killed";
        let _ =
            context.write_error_line(format_args!("cannot start /bin/sh ({error}), so {effect}"));
    }
    if kills {
        forward_signals(group)?;
    }
    // The lease is renewed on this thread.
    let mut status = spawn_blocking(move || child.wait());
    let loss = tokio::select! {
        status = &mut status => return Ok((status??, None)),
        loss = session.lost(revision) => loss,
    };
    if kills {
        report_loss(context, session, loss, "ending the command");
        end_group(group).await;
    } else {
        report_loss(context, session, loss, "the command continues (--kill-on-loss ends it)");
    }
    Ok((status.await??, Some(loss)))
}

fn report_loss(context: &mut Context, session: &Session, loss: Loss, effect: &str) {
    let key = quote(&session.key);
    // The command must be ended or waited for even if nobody reads this.
    let _ = context.write_error_line(format_args!("lost the lock {key}: {loss}; {effect}"));
}

/// Passes signals on to a process group, which those of the terminal do not reach.
fn forward_signals(group: Pid) -> io::Result<()> {
    for kind in [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT] {
        let mut received = signal(SignalKind::from_raw(kind.as_raw()))?;
        tokio::spawn(async move {
            while received.recv().await.is_some() && kill_process_group(group, kind).is_ok() {}
        });
    }
    Ok(())
}

fn exit_result(status: ExitStatus) -> Result<(), Error> {
    match (status.code(), status.signal()) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => {
            let text = format!("exit status {code}");
            Err(Error::with_code(u8::try_from(code).unwrap_or(KILLED), text))
        }
        (None, Some(signal)) => {
            Err(Error::with_code(KILLED, format!("signal: {}", signal_name(signal))))
        }
        (None, None) => Err(Error::with_code(KILLED, status.to_string())),
    }
}

/// Returns the reason why a command could not be started, with the texts of Go.
fn start_problem(program: &OsStr, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::NotFound && !program.as_bytes().contains(&b'/') {
        let program = quote(program.as_bytes());
        return format!("exec: {program}: executable file not found in $PATH");
    }
    format!("fork/exec {}: {}", program.display(), os_error_text(error))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::ExitStatus;

    use super::{exit_result, start_problem};

    #[test]
    fn commands_end_with_the_codes_of_etcdctl() {
        let result = |status| {
            let result = exit_result(ExitStatus::from_raw(status));
            result.map_err(|error| (error.code, error.text))
        };
        assert_eq!(result(0), Ok(()));
        assert_eq!(result(3 << 8), Err((3, "exit status 3".to_owned())));
        assert_eq!(result(9), Err((255, "signal: killed".to_owned())));
    }

    #[test]
    fn explains_why_a_command_did_not_start() {
        let error = io::Error::from_raw_os_error(2);
        for (program, expected) in [
            ("/nonexistent", "fork/exec /nonexistent: no such file or directory"),
            ("nonexistent", "exec: \"nonexistent\": executable file not found in $PATH"),
        ] {
            assert_eq!(start_problem(program.as_ref(), &error), expected);
        }
    }
}
