//! `watch` and `exec-watch`.

use std::ffi::OsString;

use http::Method;
use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::V2Event;
use tokio::task::spawn_blocking;

use super::client::{Client, KeysReply};
use super::keys::key;
use super::{failed, refused, reply};
use crate::commands::Command;
use crate::event_process::{self, KEY, VALUE};
use crate::{Context, Error};

const AFTER_INDEX: Flag =
    flag("after-index", FlagKind::Int, "", "begin with the first change that follows this index");

pub(super) const WATCH: Command = Command {
    usage: "watch <key>",
    short: "Waits for a key to change, and prints the change",
    flags: &[
        flag("forever", FlagKind::Bool, "", "go on after the first change, until interrupted")
            .letter('f'),
        AFTER_INDEX,
        flag("recursive", FlagKind::Bool, "", "include the keys below it").letter('r'),
    ],
    run: Some(|context| Box::pin(until_interrupt(watch(context)))),
    ..Command::EMPTY
};

pub(super) const EXEC_WATCH: Command = Command {
    usage: "exec-watch <key> <command> [args...]",
    short: "Runs a command for each change of a key",
    flags: &[
        AFTER_INDEX,
        flag("recursive", FlagKind::Bool, "", "include the keys below it").letter('r'),
    ],
    run: Some(|context| Box::pin(until_interrupt(exec_watch(context)))),
    ..Command::EMPTY
};

/// Runs a command until it ends or the user presses Ctrl-C, which is no error.
pub(super) async fn until_interrupt(
    command: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    tokio::select! {
        result = command => result,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn watch(context: &mut Context) -> Result<(), Error> {
    let mut watcher = Watcher::new(context).await?;
    loop {
        let reply = watcher.next(context).await?;
        let node = &reply.event.node;
        if node.dir {
            continue;
        }
        if context.flags().bool("recursive") {
            context.write_line(format_args!("[{}] {}", reply.event.action, node.key))?;
        }
        reply::print(context, &reply)?;
        context.flush()?;
        if !context.flags().bool("forever") {
            return Ok(());
        }
    }
}

async fn exec_watch(context: &mut Context) -> Result<(), Error> {
    let command: Vec<OsString> = context.arguments().words.iter().skip(1).cloned().collect();
    let Some((program, arguments)) = command.split_first() else {
        return Err(failed(1, "key and command to exec required"));
    };
    let mut watcher = Watcher::new(context).await?;
    loop {
        let V2Event { action, node, .. } = watcher.next(context).await?.event;
        if node.dir {
            context.write_error_line(format_args!("Ignored dir {} change", node.key))?;
            continue;
        }
        let value = node.value.unwrap_or_default();
        let variables: [(&str, &str); 4] = [
            ("ETCD_WATCH_ACTION", &action),
            ("ETCD_WATCH_MODIFIED_INDEX", &node.modified_index.to_string()),
            (KEY, &node.key),
            (VALUE, &value),
        ];
        let child = event_process::spawn(context, program, arguments, &variables, value.as_bytes());
        let mut child = child.map_err(|error| {
            let reason = pintle_goformat::os_error_text(&error);
            refused(format!("cannot run {}: {reason}", program.display()))
        })?;
        // The next change may come before the command has ended.
        drop(spawn_blocking(move || child.wait()));
    }
}

/// A watch of the key that is the first argument.
struct Watcher {
    client: Client,
    key: String,
    /// The index of the next event; 0 for the next change.
    next_index: u64,
}

impl Watcher {
    async fn new(context: &mut Context) -> Result<Watcher, Error> {
        let key = key(context)?;
        let client = Client::new(context).await?;
        let after = u64::try_from(context.flags().int("after-index")).unwrap_or_default();
        let next_index = if after == 0 { 0 } else { after + 1 };
        Ok(Watcher { client, key, next_index })
    }

    async fn next(&mut self, context: &mut Context) -> Result<KeysReply, Error> {
        let index = self.next_index.to_string();
        let mut parameters = vec![("wait", "true"), ("waitIndex", &*index)];
        if context.flags().bool("recursive") {
            parameters.push(("recursive", "true"));
        }
        let reply = self.client.keys(context, Method::GET, &self.key, &parameters).await?;
        self.next_index = reply.event.node.modified_index + 1;
        Ok(reply)
    }
}
