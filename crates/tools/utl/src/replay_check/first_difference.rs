//! Finds the key at which a replay has begun to differ from etcd.
//!
//! After a write that only one side has executed, all later writes have other revisions. So of the
//! keys that differ, the one that was changed first is closest to the cause.

use std::collections::BTreeMap;

use pintle_print::replay_check::Difference;
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::key_range::{NO_END, key_after};
use pintle_proto::mvccpb::KeyValue;

use super::etcd::{Etcd, read_rows};
use super::replica::Replica;
use crate::Error;

/// The number of keys in a request. It is small, because a value can have more than a megabyte.
const PAGE_ROWS: usize = 50;

/// Compares the newest keys of the replay with those of etcd at a revision.
pub(super) fn find(
    replica: &Replica,
    etcd: &dyn Etcd,
    revision: i64,
) -> Result<Option<Difference>, Error> {
    // A key that one side has deleted has an old revision, which says nothing about the time.
    let order = |it: &Difference| (it.revision <= replica.first_revision, it.revision);
    let end_of_page = |rows: &[KeyValue]| rows.get(PAGE_ROWS - 1).map(|row| key_after(&row.key));
    let (mut next, mut first) = (Some(NO_END), None);
    while let Some(key) = next {
        let limit = PAGE_ROWS as i64;
        let range = RangeRequest {
            key,
            range_end: NO_END,
            limit,
            serializable: true,
            ..Default::default()
        };
        let mut own = read_rows(replica.reader(), &range)?.unwrap_or_default();
        // Without an end, etcd would count all remaining keys for each page.
        let range_end = end_of_page(&own).unwrap_or(NO_END);
        let Some(theirs) = etcd.rows(&RangeRequest { range_end, revision, ..range })? else {
            break;
        };
        next = end_of_page(&theirs).or(end_of_page(&own));
        own.retain(|row| next.as_ref().is_none_or(|next| row.key < next));
        first = first.into_iter().chain(differences(&own, &theirs)).min_by_key(order);
    }
    Ok(first)
}

/// Compares the keys that the replay has written last, which a hash may not cover. They show
/// nearly any earlier write that only one side has executed, and cost etcd one small read each.
pub(super) fn among_newest(
    replica: &Replica,
    etcd: &dyn Etcd,
) -> Result<Option<Difference>, Error> {
    let reader = replica.reader();
    let newest = RangeRequest {
        key: NO_END,
        range_end: NO_END,
        limit: PAGE_ROWS as i64,
        min_mod_revision: reader.compact_revision().max(replica.first_revision) + 1,
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Mod.into(),
        keys_only: true,
        ..Default::default()
    };
    for KeyValue { key, .. } in read_rows(reader, &newest)?.unwrap_or_default() {
        let revision = reader.current_revision();
        let one = RangeRequest { key, revision, serializable: true, ..Default::default() };
        if let (Some(own), Some(theirs)) = (read_rows(reader, &one)?, etcd.rows(&one)?)
            && own != theirs
        {
            return Ok(differences(&own, &theirs).pop());
        }
    }
    Ok(None)
}

fn differences(own: &[KeyValue], theirs: &[KeyValue]) -> Vec<Difference> {
    let mut pairs: BTreeMap<&[u8], [Option<&KeyValue>; 2]> = BTreeMap::new();
    for (side, rows) in [own, theirs].into_iter().enumerate() {
        for row in rows {
            pairs.entry(&row.key).or_default()[side] = Some(row);
        }
    }
    let unequal = pairs.into_iter().filter(|(_, [own, theirs])| own != theirs);
    unequal.map(|(key, pair)| describe(key, pair)).collect()
}

fn describe(key: &[u8], pair: [Option<&KeyValue>; 2]) -> Difference {
    let [own, theirs] = pair.map(|row| row.map(|row| row.mod_revision));
    let revision = own.max(theirs).unwrap_or_default();
    let how = match (own, theirs) {
        (None, _) => format!("of revision {revision} exists only in etcd"),
        (_, None) => format!("of revision {revision} exists only in pintle"),
        _ if own == theirs => format!("has other content at revision {revision}"),
        (Some(own), Some(theirs)) => format!("has revision {own} in pintle, and {theirs} in etcd"),
    };
    let text = format!("The key {} {how}.", pintle_proto::json::quote(key));
    Difference { revision, key: Some(key.to_vec()), text }
}
