//! `watch`: prints events, or runs a command for each of them.

mod event_command;
mod interactive;
mod target;

use pintle_cli::{FlagKind, flag};
use pintle_client::Watcher;
use pintle_proto::etcdserverpb::WatchResponse;

use self::target::{Environment, Target};
use super::{Command, KEY_VALUE};
use crate::{Context, Error};

/// `watch`.
pub(super) const COMMAND: Command = Command {
    usage: "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    short: "Prints changes of keys as they happen, or runs a command for each",
    group: KEY_VALUE,
    flags: &[
        flag(
            "interactive",
            FlagKind::Bool,
            "",
            "read `watch` and `progress` requests from standard input, one per line",
        )
        .letter('i'),
        flag("prefix", FlagKind::Bool, "", "follow every key that begins with the given one"),
        flag("prev-kv", FlagKind::Bool, "", "also print the value before each change"),
        flag(
            "progress-notify",
            FlagKind::Bool,
            "",
            "report the current revision from time to time while nothing changes",
        ),
        flag(
            "rev",
            FlagKind::Int,
            "",
            "begin with the changes of this revision; 0 begins with the next change",
        ),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let environment = Environment::read(context)?;
    if context.flags().bool("interactive") {
        return interactive::run(context, &environment).await;
    }
    let Target { request, command } = Target::parse(context.arguments(), &environment)?;
    let client = context.client_without_timeout().await?.requiring_leader();
    let mut watcher = Watcher::new(client, request);
    loop {
        let response = watcher.next().await;
        show(context, &response, &command).await?;
        if response.canceled {
            return Err(Error::interrupted("watch is canceled by the server"));
        }
    }
}

/// Prints a response, and runs the command for each of its events.
async fn show(
    context: &mut Context,
    response: &WatchResponse,
    command: &[std::ffi::OsString],
) -> Result<(), Error> {
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    if response.canceled {
        let reason = pintle_client::cancel_reason(response);
        context.write_error_line(format_args!("watch was canceled ({reason})"))?;
    } else if response.events.is_empty() && response.compact_revision == 0 && revision != 0 {
        context.write_line(format_args!("progress notify: {revision}"))?;
    }
    context.print(response).await?;
    context.flush()?;
    if !command.is_empty() {
        for event in &response.events {
            event_command::run(context, command, event).await?;
        }
    }
    Ok(())
}
