//! The filled cluster, and the requests that several parts send to it.

use std::fs;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;

use super::LargeOptions;
use crate::calls::{block_on, call};
use crate::figures::Figure;
use crate::fill::puts_per_txn;
use crate::grpc::Connection;
use crate::process::Usage;
use crate::requests::value;
use crate::server::Server;

pub(crate) const OBJECTS: Prefix = Prefix("objects");
pub(super) const SMALL_VALUE_BYTES: usize = 64;
/// Requests in flight at each member: full transactions, and single small writes.
const CONCURRENT_TXNS: usize = 4;
const CONCURRENT_WRITES: usize = 50;

/// A range of numbered keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Prefix(pub(crate) &'static str);

impl Prefix {
    pub(crate) fn key(self, number: usize) -> Bytes {
        format!("/bench/{}/{number:09}", self.0).into()
    }

    pub(super) fn range_end(self) -> Bytes {
        // `0` is the character after `/`.
        format!("/bench/{}0", self.0).into()
    }
}

/// A cluster with all objects.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) server: Server,
    /// The `mod_revision` of each object. Reading them from a member would warm its caches.
    pub(super) revisions: Vec<i64>,
}

impl Store {
    /// Writes the objects through all members, so that none of them falls behind.
    pub(super) fn fill(
        server: Server,
        options: &LargeOptions,
    ) -> anyhow::Result<(Store, Vec<Figure>)> {
        let (endpoints, clock) = (server.endpoints()?, RealClock::new());
        let key = |number| OBJECTS.key(number);
        let revisions = write_in_bulk(&endpoints, options.objects, key, options.value_size)?;
        let time = clock.now();
        // The objects take few log entries. Without more entries there would be no raft snapshot,
        // and a member that starts or joins would read all objects from the log.
        write_singly(&endpoints, options.writes, Prefix("after-fill"))?;
        let db_bytes = fs::metadata(server.db_file(0)).context("read the db file's size")?.len();
        let figures = vec![Figure::seconds("time s", time), Figure::megabytes("db MB", db_bytes)];
        Ok((Store { server, revisions }, figures))
    }

    /// Returns the CPU time of all members since their start.
    pub(super) fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(Usage::total_of(&self.server.pids()?)?.unwrap_or_default().cpu)
    }
}

/// Writes keys in full transactions. Returns the revision of each.
pub(crate) fn write_in_bulk(
    endpoints: &[String],
    count: usize,
    key: impl Fn(usize) -> Bytes,
    value_size: usize,
) -> anyhow::Result<Vec<i64>> {
    let batch = usize::try_from(puts_per_txn(value_size))?;
    let value = value(0, value_size);
    block_on(write(endpoints, count, batch, CONCURRENT_TXNS, |at| put(key(at), value.clone())))
}

/// Writes small keys, with one log entry for each.
pub(crate) fn write_singly(endpoints: &[String], count: usize, keys: Prefix) -> anyhow::Result<()> {
    let value = value(0, SMALL_VALUE_BYTES);
    block_on(write(endpoints, count, 1, CONCURRENT_WRITES, |at| put(keys.key(at), value.clone())))?;
    Ok(())
}

/// Sends transactions of `batch` operations to the members in turn, and waits until all members
/// have applied them. Returns the revision of each operation.
async fn write(
    endpoints: &[String],
    count: usize,
    batch: usize,
    in_flight_per_member: usize,
    operation: impl Fn(usize) -> RequestOp,
) -> anyhow::Result<Vec<i64>> {
    let connections = connect_to_all(endpoints).await?;
    let in_flight = in_flight_per_member * connections.len();
    let mut remaining = (0..count).step_by(batch).zip(connections.iter().cycle());
    let (mut tasks, mut revisions) = (JoinSet::new(), vec![0; count]);
    loop {
        for (first, connection) in remaining.by_ref().take(in_flight - tasks.len()) {
            let (numbers, connection) = (first..count.min(first + batch), connection.clone());
            let success = numbers.clone().map(&operation).collect();
            let request = TxnRequest { success, ..TxnRequest::default() };
            tasks.spawn_local(async move { (numbers, call(&connection, &request).await) });
        }
        let Some(done) = tasks.join_next().await else { break };
        let (numbers, response) = done?;
        revisions[numbers].fill(response?.header.context("the response has no header")?.revision);
    }
    for connection in &connections {
        current_revision(connection).await?;
    }
    Ok(revisions)
}

pub(super) fn put(key: Bytes, value: Bytes) -> RequestOp {
    let put = PutRequest { key, value, ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

pub(crate) async fn connect_to_all(endpoints: &[String]) -> anyhow::Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for endpoint in endpoints {
        connections.push(Connection::open(endpoint).await?);
    }
    Ok(connections)
}

/// Waits until a member has all acknowledged writes, and returns its revision.
pub(crate) async fn current_revision(connection: &Connection) -> anyhow::Result<i64> {
    let request = RangeRequest { key: "/".into(), ..RangeRequest::default() };
    Ok(call(connection, &request).await?.header.context("the response has no header")?.revision)
}

#[cfg(test)]
mod tests {
    use super::{Prefix, write_singly};
    use crate::tests::{ResponseKind, serve};

    #[test]
    fn writes_are_not_repeated_on_a_broken_connection() {
        let result = write_singly(&[serve(ResponseKind::CloseConnection)], 1, Prefix("a"));
        let error = format!("{:#}", result.expect_err("the write fails"));
        assert!(!error.contains("given up"), "{error}");
    }
}
