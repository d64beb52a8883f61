//! Writes the keys and grants the leases that a load needs.

use std::time::Duration;

use anyhow::Context;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::rpc;

use crate::grpc::Connection;
use crate::requests::{key, value};

/// The maximum size of a transaction. Servers allow 128 operations and 1.5 MiB.
const MAX_OPERATIONS: u64 = 128;
const MAX_BYTES: u64 = 1 << 20;
const CONCURRENT_GRANTS: usize = 200;

/// Writes the keys on all connections in parallel, with many puts per transaction. Returns the
/// revision of the last transaction.
pub(crate) async fn fill(
    connections: &[Connection],
    keys: u64,
    value_size: usize,
) -> anyhow::Result<i64> {
    let batch = puts_per_txn(value_size);
    let mut tasks = tokio::task::JoinSet::new();
    for (first_batch, connection) in connections.iter().enumerate() {
        let mut txn = connection.method(rpc::TXN.path)?;
        let (first_batch, step) = (first_batch as u64 * batch, connections.len() as u64 * batch);
        tasks.spawn_local(async move {
            for first in (first_batch..keys).step_by(usize::try_from(step)?) {
                let puts = (first..keys.min(first + batch)).map(|number| RequestOp {
                    request: Some(Request::RequestPut(PutRequest {
                        key: key(number),
                        value: value(number, value_size),
                        ..PutRequest::default()
                    })),
                });
                let request = TxnRequest { success: puts.collect(), ..TxnRequest::default() };
                txn.unary(&request).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    let mut revision = 0;
    // A member that responds to this linearizable read has all the keys.
    for connection in connections {
        let request = RangeRequest { key: key(0), ..RangeRequest::default() };
        let response = connection.unary(&request).await?;
        revision = response.header.context("the response has no header")?.revision;
    }
    Ok(revision)
}

/// Returns the number of puts that fit into a transaction.
pub(crate) fn puts_per_txn(value_size: usize) -> u64 {
    (MAX_BYTES / (value_size as u64 + 64)).clamp(1, MAX_OPERATIONS)
}

/// Grants leases concurrently, and calls `granted` with the id of each.
pub(crate) async fn grant_leases(
    connection: &Connection,
    count: usize,
    ttl: Duration,
    mut granted: impl FnMut(i64),
) -> anyhow::Result<()> {
    let ttl = i64::try_from(ttl.as_secs())?;
    let mut tasks = tokio::task::JoinSet::new();
    let mut remaining = 0..count;
    loop {
        for _ in remaining.by_ref().take(CONCURRENT_GRANTS - tasks.len()) {
            let mut method = connection.method(rpc::LEASE_GRANT.path)?;
            let request = LeaseGrantRequest { ttl, id: 0 };
            tasks.spawn_local(async move { method.unary(&request).await });
        }
        let Some(done) = tasks.join_next().await else { return Ok(()) };
        granted(done?.context("grant a lease")?.id);
    }
}
