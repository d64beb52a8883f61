//! `undelete`: puts keys again that existed at an earlier revision.
//!
//! The guarantee: it changes no key that exists, and writes nothing before it has read all keys. So
//! it can be repeated after any interruption.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use cli::{FlagKind, flag};
use client::ClusterClient;
use print::key_history::{Deletion, Deletions, Undeleted};
use print::progress::{Progress, Unit};
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{
    Compare, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
};
use proto::key_range;
use proto::mvccpb::{Event, KeyValue};
use utl::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG};

use super::history::{FROM_BACKUP, call_by_call, read_changes, with_backup};
use super::{Command, KEY_VALUE};
use crate::{Context, Error};

const LISTED_DELETIONS: usize = 20;
const PAGE_KEYS: i64 = 500;
/// The limits of a transaction, well below those of a server: 128 operations and 1.5 MiB.
const BATCH_KEYS: usize = 32;
const BATCH_BYTES: usize = 512 << 10;
/// The gRPC status code of a revision that is compacted, or in the future.
const OUT_OF_RANGE: u32 = 11;

/// `undelete`.
pub(super) const COMMAND: Command = Command {
    usage: "undelete [options] <key>",
    short: "Puts deleted keys again, with their values at an earlier revision",
    long: "Puts deleted keys again, with their values and leases at the revision --rev.\n\
           Keys that exist are not changed. Without --rev, it lists the last deletions.",
    group: KEY_VALUE,
    flags: &[
        BACKUP_KEY_FLAG,
        flag("dry-run", FlagKind::Bool, "", "only count the keys"),
        FROM_BACKUP,
        flag("prefix", FlagKind::Bool, "", "every key that begins with <key>"),
        flag("rev", FlagKind::Uint(63), "0", "revision at which the keys still existed"),
        BACKUP_RUN_FLAG,
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let range = range(context)?;
    let mut result =
        Undeleted { is_dry_run: context.flags().bool("dry-run"), ..Default::default() };
    let client = call_by_call(context).await?;
    if range.revision == 0 {
        let deletions = find_deletions(&client, range).await?;
        return context.print(&deletions).await;
    }
    // A format without this output must fail before anything is written.
    context.style().await?.print(&result)?;
    let keys = match context.flags().text("from-backup") {
        "" => read_keys(&client, range.clone()).await?,
        _ => {
            let range = range.clone();
            with_backup(context, move |backup, run| backup.read_keys(&range, run)).await?
        }
    };
    if keys.is_empty() {
        return Err(Error::failed(format!("there was no such key at revision {}", range.revision)));
    }
    let (progress, mut leases) =
        (Progress::new("Restoring keys", Unit::Items, Some(keys.len() as u64)), HashMap::new());
    for batch in batches(&keys) {
        restore(&client, batch, &mut leases, &mut result).await?;
        progress.add(batch.len() as u64);
    }
    drop(progress);
    context.print(&result).await
}

fn range(context: &Context) -> Result<RangeRequest, Error> {
    let (arguments, flags) = (context.arguments(), context.flags());
    let key = arguments.bytes(0).filter(|_| arguments.words.len() == 1).map(Bytes::from);
    let key = key.ok_or_else(|| Error::bad_arguments("undelete needs one argument: the key"))?;
    let (key, range_end) =
        if flags.bool("prefix") { key_range::with_prefix(key) } else { (key, Bytes::new()) };
    let revision = flags.uint("rev") as i64;
    if revision == 0 && !flags.text("from-backup").is_empty() {
        return Err(Error::bad_arguments(
            "--from-backup needs --rev: take the revision before the DELETE that `history KEY \
             --from-backup URL` shows for one of the keys",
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

async fn read_keys(client: &ClusterClient, range: RangeRequest) -> Result<Vec<KeyValue>, Error> {
    let (mut page, mut keys) = (RangeRequest { limit: PAGE_KEYS, ..range }, Vec::new());
    loop {
        let reply = client.read(&page).await.map_err(|error| match error {
            client::Error::Status { code: OUT_OF_RANGE, message } => {
                Error::failed(format!("{message}; a backup may have it: use --from-backup URL"))
            }
            other => other.into(),
        })?;
        keys.extend(reply.kvs);
        let Some(KeyValue { key, .. }) = keys.last().filter(|_| reply.more) else {
            return Ok(keys);
        };
        page.key = [&key[..], &[0]].concat().into();
    }
}

/// Splits keys into the parts that fit into a transaction.
fn batches(mut keys: &[KeyValue]) -> impl Iterator<Item = &[KeyValue]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = keys.iter().take(BATCH_KEYS).take_while(|kv| {
            bytes += 2 * kv.key.len() + kv.value.len();
            bytes <= BATCH_BYTES
        });
        keys.split_off(..fitting.count().max(1))
    })
}

/// Puts those keys that do not exist and whose lease does. `leases` has what is known of these.
async fn restore(
    client: &ClusterClient,
    batch: &[KeyValue],
    leases: &mut HashMap<i64, bool>,
    result: &mut Undeleted,
) -> Result<(), Error> {
    let mut failure: Option<(usize, client::Error)> = None;
    loop {
        for id in batch.iter().map(|kv| kv.lease).filter(|id| *id != 0) {
            if failure.is_some() || !leases.contains_key(&id) {
                let reply = client.read(&LeaseTimeToLiveRequest { id, keys: false }).await?;
                leases.insert(id, reply.ttl >= 0);
            }
        }
        let wanted = batch.iter().filter(|kv| kv.lease == 0 || leases[&kv.lease]);
        let success: Vec<_> = wanted.map(|kv| put_if_missing(kv, result.is_dry_run)).collect();
        let count = success.len();
        // An attempt is repeated only if a lease has ended meanwhile.
        if let Some((_, error)) = failure.take().filter(|(before, _)| *before == count) {
            return Err(error.into());
        }
        match client.write(&TxnRequest { success, ..TxnRequest::default() }).await {
            Ok(reply) => {
                let responses = reply.responses.iter().filter_map(|op| op.response.as_ref());
                let is_put =
                    |it: &&Response| matches!(it, Response::ResponseTxn(txn) if txn.succeeded);
                let restored = responses.filter(is_put).count();
                result.restored += restored as u64;
                result.existing += (count - restored) as u64;
                result.without_lease += (batch.len() - count) as u64;
                return Ok(());
            }
            Err(error) => failure = Some((count, error)),
        }
    }
}

fn put_if_missing(kv: &KeyValue, is_dry_run: bool) -> RequestOp {
    let KeyValue { key, value, lease, .. } = kv.clone();
    let is_missing = Compare {
        key: key.clone(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..Compare::default()
    };
    let put = Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() });
    let success = Vec::from_iter((!is_dry_run).then_some(RequestOp { request: Some(put) }));
    let txn = TxnRequest { compare: vec![is_missing], success, failure: Vec::new() };
    RequestOp { request: Some(Request::RequestTxn(txn)) }
}
