//! `undelete`: puts keys again that existed at an earlier revision.
//!
//! The guarantee: it changes no key that exists, and writes nothing before it has read all keys. So
//! it can be repeated after any interruption.
//!
//! All keys are held in memory. If the server refuses one, the others are restored, and the exit
//! code is 1. The key of a lock or an election is skipped, because it would block everyone until
//! its lease ends.

mod namespace;

use std::collections::VecDeque;

use bytes::Bytes;
use pintle_cli::{FlagKind, flag};
use pintle_client::{ClusterClient, ConditionalPut, KeyWriter, PageReader, PutOutcome};
use pintle_print::key_history::{Deletion, Deletions, Undeleted};
use pintle_print::kubernetes::is_marked_for_deletion;
use pintle_print::progress::{Progress, Unit};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::watch_create_request::FilterType;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use pintle_proto::key_range;
use pintle_proto::mvccpb::{Event, KeyValue};
use pintle_utl::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG, OldKeys};

use super::history::{FROM_BACKUP, check_time_flag, read_changes, with_backup};
use super::{Command, KEY_VALUE};
use crate::{Context, Error};

const LISTED_DELETIONS: usize = 20;

/// `undelete`.
pub(super) const COMMAND: Command = Command {
    usage: "undelete [options] <key>",
    short: "Puts deleted keys again, with their values at an earlier revision",
    long: "Puts the keys again that were deleted right after the revision --rev, with their values \
           and leases.\nIf none was, or with --all or --to-time, it puts all keys again that \
           existed then.\nKeys that exist are not changed. Without --rev, it lists the last \
           deletions.\nWith --kubernetes-namespace, it finds the revision itself, and <key> is the \
           prefix of the API server, by default /registry.",
    group: KEY_VALUE,
    flags: &[
        flag("all", FlagKind::Bool, "", "also put the keys of later deletions again"),
        BACKUP_KEY_FLAG,
        flag("dry-run", FlagKind::Bool, "", "only list the keys"),
        FROM_BACKUP,
        flag("kubernetes-namespace", FlagKind::Text, "", "deleted namespace to bring back"),
        flag("prefix", FlagKind::Bool, "", "every key that begins with <key>"),
        flag("rev", FlagKind::Uint(63), "0", "revision at which the keys still existed"),
        BACKUP_RUN_FLAG,
        flag("to-time", FlagKind::Text, "", "time in the backup at which the keys still existed"),
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    check_time_flag(context)?;
    if context.flags().is_given("kubernetes-namespace") {
        return namespace::run(context).await;
    }
    let range = range(context)?;
    let is_dry_run = context.flags().bool("dry-run");
    let client = context.client_with_call_timeout().await?;
    if range.revision == 0 && context.flags().text("to-time").is_empty() {
        let deletions = find_deletions(&client, range).await?;
        return context.print(&deletions).await;
    }
    let mut result = Undeleted { is_dry_run, ..Undeleted::default() };
    // A format without this output must fail before anything is written.
    context.style().await?.print(&result)?;
    let old = read_old_keys(context, &client, range).await?;
    let (deleted, others) = split_by_next_deletion(old);
    let mut of_others = Undeleted { is_dry_run: true, ..Undeleted::default() };
    restore_all(&client, &others, &mut of_others).await?;
    (result.deleted_later, result.existing) = (of_others.restored, of_others.existing);
    let (marked, whole): (Vec<_>, Vec<_>) =
        deleted.into_iter().partition(|kv| is_marked_for_deletion(&kv.value));
    restore_all(&client, &whole, &mut result).await?;
    restore_marked(context, &client, &marked, &mut result).await?;
    context.print(&result).await?;
    if result.locks > 0 {
        let reason = "are named like locks, which only their owners may take";
        context.write_error_line(format_args!("skipped {} keys that {reason}", result.locks))?;
    }
    match result.failed.len() {
        0 => Ok(()),
        count => Err(Error::failed(format!("{count} keys could not be restored"))),
    }
}

/// Restores objects that Kubernetes had begun to delete, if the user has asked for all keys.
/// Otherwise it counts those that are missing as failures.
async fn restore_marked(
    context: &mut Context,
    client: &ClusterClient,
    marked: &[KeyValue],
    result: &mut Undeleted,
) -> Result<(), Error> {
    let count_before = result.restored.len();
    if context.flags().bool("all") || !context.flags().text("to-time").is_empty() {
        restore_all(client, marked, result).await?;
        return match result.restored.len() - count_before {
            0 => Ok(()),
            count => context.write_error_line(format_args!(
                "warning: {count} of the keys have a deletionTimestamp, so Kubernetes deletes them \
                 again"
            )),
        };
    }
    let mut missing = Undeleted { is_dry_run: true, ..Undeleted::default() };
    restore_all(client, marked, &mut missing).await?;
    let reason = "it has a deletionTimestamp at this revision, so Kubernetes would delete it \
                  again. Take an earlier revision from `history`, or use --kubernetes-namespace";
    result.existing += missing.existing;
    result.without_lease += missing.without_lease;
    result.failed.extend(missing.restored.into_iter().map(|key| (key, reason.to_owned())));
    result.failed.extend(missing.failed);
    Ok(())
}

fn explain_compaction(error: pintle_client::Error) -> Error {
    match error {
        pintle_client::Error::Status { code: Code::OutOfRange, message } => {
            Error::failed(format!("{message}; a backup may have it: use --from-backup URL"))
        }
        other => other.into(),
    }
}

async fn read_old_keys(
    context: &mut Context,
    client: &ClusterClient,
    range: RangeRequest,
) -> Result<OldKeys, Error> {
    let time = context.flags().text("to-time").to_owned();
    let wants_next = !context.flags().bool("all");
    let mut point = format!("revision {}", range.revision);
    let old = if context.flags().text("from-backup").is_empty() {
        let keys = read_keys(client, range.clone()).await.map_err(explain_compaction)?;
        let probe = RangeRequest { count_only: true, revision: 0, ..range.clone() };
        let current = client.read(&probe).await?.header.unwrap_or_default().revision;
        let revision = current.min(range.revision.saturating_add(1));
        let next = RangeRequest { revision, keys_only: true, ..range };
        let next_keys = if wants_next { Some(read_keys(client, next).await?) } else { None };
        OldKeys { keys, next_keys }
    } else if time.is_empty() {
        with_backup(context, move |backup, run| backup.read_keys(&range, wants_next, run)).await?
    } else {
        let read = with_backup(context, move |it, run| it.read_keys_at_time(&range, &time, run));
        let (old, meaning) = read.await?;
        context.write_error_line(format_args!("{meaning}"))?;
        point = "that time".to_owned();
        old
    };
    match old.keys.is_empty() {
        true => Err(Error::failed(format!("there was no such key at {point}"))),
        false => Ok(old),
    }
}

/// Returns the keys that the next revision has deleted, and the others. If it has deleted none, the
/// user means no particular deletion, and all keys count as deleted.
fn split_by_next_deletion(OldKeys { keys, next_keys }: OldKeys) -> (Vec<KeyValue>, Vec<KeyValue>) {
    let next_keys = next_keys.unwrap_or_default();
    let is_deleted = |kv: &KeyValue| next_keys.binary_search_by(|it| it.key.cmp(&kv.key)).is_err();
    let (deleted, others): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_deleted);
    if deleted.is_empty() { (others, deleted) } else { (deleted, others) }
}

fn range(context: &Context) -> Result<RangeRequest, Error> {
    let (arguments, flags) = (context.arguments(), context.flags());
    let key = arguments.bytes(0).filter(|_| arguments.words.len() == 1).map(Bytes::from);
    let key = key.ok_or_else(|| Error::bad_arguments("undelete needs one argument: the key"))?;
    let (key, range_end) =
        if flags.bool("prefix") { key_range::with_prefix(key) } else { (key, Bytes::new()) };
    let revision = flags.uint("rev") as i64;
    let (has_time, has_backup) =
        (!flags.text("to-time").is_empty(), !flags.text("from-backup").is_empty());
    if revision == 0 && has_backup && !has_time {
        return Err(Error::bad_arguments(
            "--from-backup needs --rev or --to-time: take the revision before the DELETE that \
             `history KEY --from-backup URL` shows for one of the keys",
        ));
    }
    Ok(RangeRequest { key, range_end, revision, ..RangeRequest::default() })
}

async fn find_deletions(client: &ClusterClient, range: RangeRequest) -> Result<Deletions, Error> {
    let (RangeRequest { key, range_end, .. }, filters) = (range, vec![FilterType::Noput.into()]);
    let mut found = VecDeque::<Deletion>::new();
    let add = |event: Event| {
        let KeyValue { key, mod_revision: revision, .. } = event.kv.unwrap_or_default();
        match found.back_mut().filter(|last| last.revision == revision) {
            Some(last) => last.count += 1,
            None => found.push_back(Deletion { revision, count: 1, first_key: key.into() }),
        }
        found.drain(..found.len().saturating_sub(LISTED_DELETIONS));
    };
    let watch = WatchCreateRequest { key, range_end, filters, ..WatchCreateRequest::default() };
    let compacted = read_changes(client, watch, add).await?;
    match (found.is_empty(), compacted) {
        (false, _) => Ok(Deletions(found.into())),
        (true, 0) => Err(Error::failed("no such key was deleted; several need --prefix")),
        (true, _) => Err(Error::failed(format!(
            "no such key was deleted since revision {compacted}, up to which the history is \
             compacted: see `history KEY --from-backup URL`"
        ))),
    }
}

/// Reads a range in pages, unless it has a limit of its own.
async fn read_keys(
    client: &ClusterClient,
    range: RangeRequest,
) -> Result<Vec<KeyValue>, pintle_client::Error> {
    if range.limit > 0 {
        return Ok(client.read(&range).await?.kvs);
    }
    let mut keys = Vec::new();
    PageReader::default().for_each(client, range, |kv| keys.push(kv)).await?;
    Ok(keys)
}

/// Puts those keys that do not exist and whose lease does.
async fn restore_all(
    client: &ClusterClient,
    keys: &[KeyValue],
    result: &mut Undeleted,
) -> Result<(), Error> {
    let label = if result.is_dry_run { "Looking for keys" } else { "Restoring keys" };
    let progress = Progress::new(label, Unit::Items, Some(keys.len() as u64));
    let writer = KeyWriter::new(client.clone(), result.is_dry_run);
    let puts: Vec<_> = keys.iter().cloned().map(ConditionalPut::if_missing).collect();
    let report = |put: &PutRequest, outcome| {
        let key = put.key.to_vec();
        match outcome {
            PutOutcome::Created | PutOutcome::Overwritten => result.restored.push(key),
            PutOutcome::Unchanged | PutOutcome::Differs => result.existing += 1,
            PutOutcome::LeaseEnded => result.without_lease += 1,
            PutOutcome::Lock => result.locks += 1,
            PutOutcome::Refused(error) => result.failed.push((key, error.message())),
        }
        progress.add(1);
    };
    Ok(writer.write_all(&puts, report).await?)
}
