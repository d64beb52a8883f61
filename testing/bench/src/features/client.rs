//! The requests that several parts need.

use std::ops::Range;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DefragmentRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};

use crate::grpc::Connection;
use crate::requests::{SplitMix64, value};

/// The number of keys in the stores of most parts, before scaling.
pub(super) const KEYS: usize = 3000;
pub(super) const VALUE_BYTES: usize = 250;
pub(super) const PUTS_PER_TXN: usize = 100;

/// Returns a key below `app/`, which has a directory for each 100 keys.
pub(super) fn key(number: usize) -> Bytes {
    format!("app/{:04}/{:02}", number / 100, number % 100).into()
}

/// Returns the end of the range with a prefix that ends with a slash.
pub(super) fn end_of(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_suffix('/')).into()
}

pub(super) fn list(prefix: &str) -> RangeRequest {
    RangeRequest { key: prefix.to_owned().into(), range_end: end_of(prefix), ..Default::default() }
}

pub(super) fn get(number: usize) -> RangeRequest {
    RangeRequest { key: key(number), ..RangeRequest::default() }
}

pub(super) fn put(number: usize) -> PutRequest {
    // Printable, as most values are, so that the formats of the commands do their usual work.
    let value = value(number as u64, VALUE_BYTES).iter().map(|byte| b'a' + byte % 26).collect();
    PutRequest { key: key(number), value, ..PutRequest::default() }
}

pub(super) fn delete(prefix: &str) -> DeleteRangeRequest {
    let RangeRequest { key, range_end, .. } = list(prefix);
    DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() }
}

pub(super) fn txn(puts: impl Iterator<Item = PutRequest>) -> TxnRequest {
    let success = puts.map(|put| RequestOp { request: Some(Request::RequestPut(put)) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

/// Returns the numbers in a random order, which is the same each time.
pub(super) fn shuffled(numbers: Range<usize>) -> Vec<usize> {
    let (mut numbers, mut random) = (Vec::from_iter(numbers), SplitMix64::new(1));
    numbers.sort_by_cached_key(|_| random.below(u64::MAX));
    numbers
}

/// Writes the keys in random order. Returns the last revision.
pub(super) async fn fill(connection: &Connection, keys: usize) -> anyhow::Result<i64> {
    let mut revision = 0;
    for numbers in shuffled(0..keys).chunks(PUTS_PER_TXN) {
        let reply = connection.unary(&txn(numbers.iter().copied().map(put))).await?;
        revision = reply.header.context("the response has no header")?.revision;
    }
    Ok(revision)
}

/// Has the member write all changes to its db file.
pub(super) async fn commit(connection: &Connection) -> anyhow::Result<()> {
    connection.unary(&DefragmentRequest {}).await.map(drop)
}

pub(super) async fn grant(connection: &Connection, id: usize) -> anyhow::Result<i64> {
    Ok(connection.unary(&LeaseGrantRequest { ttl: 3600, id: id as i64 }).await?.id)
}

/// Reads a range, which must have this many rows.
pub(super) async fn read(
    connection: &Connection,
    request: &RangeRequest,
    rows: usize,
) -> anyhow::Result<()> {
    let found = connection.unary(request).await?.kvs.len();
    ensure!(found == rows, "a range has {found} rows instead of {rows}");
    Ok(())
}
