//! `history`: the versions of a key. Also the reading of past changes, which `undelete` shares.

use std::path::PathBuf;
use std::sync::Arc;

use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::ClusterClient;
use pintle_env::RealDisk;
use pintle_print::key_history::{History, KeyVersion};
use pintle_proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;
use pintle_utl::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG, Backup};

use super::{Command, KEY_VALUE};
use crate::{Context, Error};

pub(super) const FROM_BACKUP: Flag =
    flag("from-backup", FlagKind::Text, "", "URL of a continuous backup to read the keys from");

/// `history`.
pub(super) const COMMAND: Command = Command {
    usage: "history [options] <key>",
    short: "Lists the versions of a key, and its deletions",
    long: "Lists the versions of a key, and its deletions, as far as the cluster has not compacted \
           them.\nWith --from-backup, it lists those in a backup instead, and needs no cluster.",
    group: KEY_VALUE,
    flags: &[BACKUP_KEY_FLAG, FROM_BACKUP, BACKUP_RUN_FLAG],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let key = arguments.bytes(0).filter(|key| !key.is_empty() && arguments.words.len() == 1);
    let key = key.ok_or_else(|| Error::bad_arguments("history needs one argument: the key"))?;
    check_backup_flags(context)?;
    let (history, _) = read_history(context, key, |_| false).await?;
    if history.compact_revision > 0 {
        context.write_error_line(format_args!(
            "The history up to revision {} is compacted; --from-backup may have more.",
            history.compact_revision
        ))?;
    }
    context.print(&history).await
}

/// Returns the versions of a key in the backup of `--from-backup`, or else in the cluster.
/// Also returns the number of older bases that were not read, because `is_enough` was satisfied.
pub(super) async fn read_history(
    context: &mut Context,
    key: Vec<u8>,
    is_enough: impl Fn(&[KeyVersion]) -> bool + Send + 'static,
) -> Result<(History, usize), Error> {
    if context.flags().text("from-backup").is_empty() {
        return Ok((read_from_cluster(context, key).await?, 0));
    }
    let (versions, unread_bases) =
        with_backup(context, move |backup, run| backup.read_history(&key, run, is_enough)).await?;
    Ok((History { versions, compact_revision: 0 }, unread_bases))
}

async fn read_from_cluster(context: &mut Context, key: Vec<u8>) -> Result<History, Error> {
    let client = context.client_with_call_timeout().await?;
    let watch = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    let mut versions = Vec::new();
    let add = |event: Event| {
        let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let kv = event.kv.clone().filter(|_| event.r#type() == EventType::Put);
        versions.push(KeyVersion { revision, kv, time: None });
    };
    let compact_revision = read_changes(&client, watch.clone(), add).await?;
    if compact_revision > 0 {
        // A compaction keeps the last version before it.
        let get = RangeRequest { key: watch.key, revision: compact_revision, ..Default::default() };
        let kept = client.read(&get).await?.kvs.into_iter();
        let kept = kept.filter(|kv| kv.mod_revision < compact_revision);
        let version = |kv: pintle_proto::mvccpb::KeyValue| KeyVersion {
            revision: kv.mod_revision,
            kv: Some(kv),
            time: None,
        };
        versions.splice(..0, kept.map(version));
    }
    Ok(History { versions, compact_revision })
}

/// Passes on the events of a watch from the oldest revision that the cluster has, up to now.
/// Returns the revision up to which it has compacted, or 0.
pub(super) async fn read_changes(
    client: &ClusterClient,
    watch: WatchCreateRequest,
    on_event: impl FnMut(Event),
) -> Result<i64, Error> {
    let probe =
        RangeRequest { key: watch.key.clone(), count_only: true, ..RangeRequest::default() };
    let current = client.read(&probe).await?.header.unwrap_or_default().revision;
    pintle_client::read_past_events(client, watch, current, on_event).await.map_err(|error| {
        match error {
            pintle_client::Error::Timeout => Error::failed("the server does not send its history"),
            pintle_client::Error::Canceled(reason) => Error::failed(reason),
            other => other.into(),
        }
    })
}

/// Refuses the flags about a backup without one.
fn check_backup_flags(context: &Context) -> Result<(), Error> {
    let flags = context.flags();
    let given =
        [BACKUP_KEY_FLAG.name, BACKUP_RUN_FLAG.name].into_iter().find(|it| flags.is_given(it));
    match given.filter(|_| flags.text("from-backup").is_empty()) {
        Some(name) => Err(Error::bad_arguments(format!("--{name} needs --from-backup"))),
        None => Ok(()),
    }
}

/// Checks the flags about a backup and `--to-time`. An empty one must not pass for the newest
/// state.
pub(super) fn check_time_flag(context: &Context) -> Result<(), Error> {
    check_backup_flags(context)?;
    let flags = context.flags();
    let has_backup = !flags.text("from-backup").is_empty();
    match flags.text("to-time") {
        "" if flags.is_given("to-time") && has_backup && flags.uint("rev") == 0 => {
            Err(Error::bad_arguments("--to-time is empty"))
        }
        time if !time.is_empty() && (flags.uint("rev") > 0 || !has_backup) => {
            Err(Error::bad_arguments("--to-time needs --from-backup, and excludes --rev"))
        }
        _ => Ok(()),
    }
}

/// Runs work with the backup of `--from-backup` and the value of `--run`, on a thread of its own.
pub(super) async fn with_backup<T: Send + 'static>(
    context: &Context,
    work: impl FnOnce(&Backup, &str) -> Result<T, pintle_utl::Error> + Send + 'static,
) -> Result<T, Error> {
    let flags = context.flags();
    let (url, run) = (flags.text("from-backup").to_owned(), flags.text("run").to_owned());
    let key_file = PathBuf::from(flags.path("backup-key-file"));
    let work = move || work(&Backup::open(Arc::new(RealDisk), &url, &key_file)?, &run);
    let done =
        tokio::task::spawn_blocking(work).await.map_err(|it| Error::failed(it.to_string()))?;
    done.map_err(|error| Error::failed(error.to_string()))
}
