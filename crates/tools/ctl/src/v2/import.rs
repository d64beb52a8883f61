//! `import`, which copies the keys of a snapshot of etcd 0.4.

use futures_util::{StreamExt as _, stream};
use pintle_cli::{FlagKind, flag};
use pintle_client::{V2Event, V2Node};
use pintle_env::{Clock as _, RealClock};
use pintle_v2store::{Snapshot, Store, UnixTime};

use super::client::{Client, explain};
use super::refused;
use crate::commands::Command;
use crate::{Context, Error};

/// The shortest TTL of an imported key in seconds, so that its owner has time to refresh it.
const MIN_TTL: i64 = 300;

pub(super) const COMMAND: Command = Command {
    usage: "import  ",
    short: "Writes the keys from a snapshot of etcd 0.4",
    flags: &[
        flag("snap", FlagKind::Path, "", "the snapshot file"),
        flag("hidden", FlagKind::List, "", "hidden directories to include"),
        flag("c", FlagKind::Int, "10", "how many writes to send at a time"),
    ],
    run: Some(|context| Box::pin(import(context))),
    ..Command::EMPTY
};

async fn import(context: &mut Context) -> Result<(), Error> {
    let flags = context.flags();
    let path = flags.path("snap").to_owned();
    let workers = usize::try_from(flags.int("c")).unwrap_or_default().max(1);
    if path.is_empty() {
        return Err(refused("no snapshot file provided (use --snap)"));
    }
    let shown = path.display();
    let directories = [&["/".to_owned()][..], flags.list("hidden")].concat();
    let snapshot = std::fs::read(&path).map_err(|error| {
        let reason = pintle_goformat::os_error_text(&error);
        refused(format!("cannot read snapshot file {shown}: {reason}"))
    })?;
    let files = read_files(&snapshot, &directories)
        .map_err(|reason| refused(format!("cannot import {shown}: {reason}")))?;
    let client = Client::new(context).await?;
    context
        .write_line(format_args!("starting to import snapshot {shown} with {workers} clients"))?;
    let count = files.len();
    let copies = files.into_iter().map(|file| copy(&client, file));
    let mut copied = stream::iter(copies).buffer_unordered(workers);
    while let Some(result) = copied.next().await {
        result?;
    }
    context.write_line(format_args!("finished importing {count} keys"))
}

/// Returns the files below these directories of a snapshot.
fn read_files(snapshot: &[u8], directories: &[String]) -> Result<Vec<V2Node>, String> {
    let mut store = Store::new(1);
    store.restore(Snapshot::decode(snapshot).map_err(|error| error.to_string())?);
    let now = i64::try_from(RealClock::new().unix().as_nanos()).unwrap_or(i64::MAX);
    let mut files = Vec::new();
    for directory in directories {
        let found = store.reader().get(directory, true, UnixTime(now));
        let found = found.map_err(|error| format!("{directory}: {}", error.code.message()))?;
        let event: V2Event =
            serde_json::from_slice(&found.to_json("")).map_err(|error| error.to_string())?;
        let mut nodes = vec![event.node];
        while let Some(mut node) = nodes.pop() {
            nodes.append(&mut node.nodes);
            if !node.dir {
                files.push(node);
            }
        }
    }
    Ok(files)
}

async fn copy(client: &Client, file: V2Node) -> Result<(), Error> {
    let V2Node { key, value, ttl, .. } = file;
    let value = value.unwrap_or_default();
    let ttl = ttl.map(|ttl| ttl.max(MIN_TTL).to_string());
    let mut parameters = vec![("value", &*value)];
    parameters.extend(ttl.as_deref().map(|ttl| ("ttl", ttl)));
    let written = client.put(&key, &parameters).await;
    written.map_err(|error| refused(format!("failed to copy key {key}: {}", explain(&error))))
}
