//! `lock`: holds a lock until a signal arrives, or while a command runs.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command as Process, ExitStatus, Stdio};

use bytes::Bytes;
use cli::{FlagKind, flag, os_error_text};
use print::text::quote;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RangeResponse, TxnRequest, TxnResponse};
use tokio::task::spawn_blocking;

use super::session::{Session, key_value, operation};
use super::signals::{Signals, signal_name};
use super::{CONCURRENCY, Command};
use crate::{Context, Error};

/// The time of the lease if `--ttl` is not positive.
const DEFAULT_TTL: i64 = 60;
/// The exit code if a signal has ended the command.
const KILLED: u8 = 255;

/// `lock`.
pub(super) const COMMAND: Command = Command {
    usage: "lock <lockname> [exec-command arg1 arg2 ...]",
    short: "Waits for a lock, and holds it until interrupted or a command ends",
    group: CONCURRENCY,
    flags: &[flag(
        "ttl",
        FlagKind::Int,
        "10",
        "seconds until the lock is released if this program dies or is cut off",
    )],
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
    let mut session = Session::start(context, name, ttl).await?;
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
        hold(context, &mut session, &mut signals).await?;
        return session.delete_key(context).await;
    };
    let result = run(context, &session, revision, program, arguments).await;
    let released = session.delete_key(context).await;
    result.and(released)
}

/// Adds the session's key to the queue, and waits until it is the first. Returns the revision at
/// which the lock was acquired.
async fn acquire(session: &Session) -> Result<i64, Error> {
    let get_owner = || operation(Request::RequestRange(session.get_owner()));
    let request = TxnRequest {
        compare: vec![session.created_at(0)],
        success: vec![session.put(Bytes::new()), get_owner()],
        failure: vec![operation(Request::RequestRange(session.get())), get_owner()],
    };
    let reply: TxnResponse = session.client.write("/etcdserverpb.KV/Txn", &request).await?;
    let revision = reply.header.unwrap_or_default().revision;
    let created = key_value(&reply, 0).map_or(revision, |own| own.create_revision);
    if key_value(&reply, 1).is_none_or(|owner| owner.create_revision == created) {
        return Ok(revision);
    }
    session.wait_for_older_keys(created).await?;
    let reply: RangeResponse =
        session.client.read("/etcdserverpb.KV/Range", &session.get()).await?;
    match reply.kvs.is_empty() {
        true => Err(Error::failed("mutex: session is expired")),
        false => Ok(reply.header.unwrap_or_default().revision),
    }
}

/// Prints the key, and waits for a signal.
async fn hold(
    context: &mut Context,
    session: &mut Session,
    signals: &mut Signals,
) -> Result<(), Error> {
    let reply: RangeResponse =
        session.client.read("/etcdserverpb.KV/Range", &session.get()).await?;
    if reply.kvs.is_empty() {
        return Err(Error::failed("lock lost on init"));
    }
    context.print(&reply).await?;
    context.flush()?;
    tokio::select! {
        _ = signals.next() => Ok(()),
        () = session.expired() => Err(Error::failed("session expired")),
    }
}

/// Runs a command, and returns its exit code as an error. It also receives the signals of a
/// terminal, and decides itself when to end.
async fn run(
    context: &Context,
    session: &Session,
    revision: i64,
    program: &OsStr,
    arguments: &[OsString],
) -> Result<(), Error> {
    let mut process = Process::new(program);
    process
        .args(arguments)
        .stdin(Stdio::null())
        .env_clear()
        .envs(context.variables().iter().cloned())
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(&session.key))
        .env("ETCD_LOCK_REV", revision.to_string());
    // The lease is renewed on this thread.
    let status = spawn_blocking(move || process.status()).await;
    match status.map_err(io::Error::other).and_then(|status| status) {
        Ok(status) => exit_result(status),
        Err(error) => Err(Error::failed(start_problem(program, &error))),
    }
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
