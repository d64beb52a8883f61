//! Runs a command for an event.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use pintle_print::text::quote;
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;
use tokio::task::spawn_blocking;

use crate::event_process::{self, KEY, VALUE};
use crate::{Context, Error};

/// Runs the command with the event in `ETCD_WATCH_*` variables, and waits for its end.
pub(super) async fn run(
    context: &mut Context,
    command: &[OsString],
    event: &Event,
) -> Result<(), Error> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let kind = EventType::try_from(event.r#type).unwrap_or_default().as_str_name();
    let (key, value) = event.kv.as_ref().map(|kv| (&*kv.key, &*kv.value)).unwrap_or_default();
    // The header of a response has the revision of the store, which may be later.
    let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
    let variables: [(&str, &str); 4] = [
        ("ETCD_WATCH_REVISION", &revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", &quote(kind.as_bytes())),
        (KEY, &quote(key)),
        (VALUE, &quote(value)),
    ];
    let child = event_process::spawn(context, program, arguments, &variables, value);
    // The connection needs this thread to answer pings.
    let status = spawn_blocking(move || child?.wait()).await;
    let problem = match status.map_err(io::Error::other).and_then(|status| status) {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => exit_text(status),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            format!("exec: {}: executable file not found in $PATH", quote(program.as_bytes()))
        }
        Err(error) => error.to_string(),
    };
    let words: Vec<_> = command.iter().map(|word| quote(word.as_bytes())).collect();
    let words = words.join(" ");
    context.write_error_line(format_args!("command [{words}] error ({problem})"))?;
    Err(Error::reported())
}

/// Returns the exit status in Go's words.
fn exit_text(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal: {signal}"),
        (None, None) => status.to_string(),
    }
}
