//! Measures elections and lease renewals while one request deletes many keys.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    RangeRequest, StatusRequest,
};
use pintle_proto::rpc;
use tokio::task::spawn_local;

use super::LargeOptions;
use super::store::{Prefix, SMALL_VALUE_BYTES, Store, connect_to_all, write_in_bulk};
use crate::calls::{block_on, call, retry};
use crate::figures::Figure;
use crate::grpc::{Connection, frame};

const SMALL_KEYS: Prefix = Prefix("small");
const RENEWAL_INTERVAL: Duration = Duration::from_millis(20);
/// The measurement goes on for this time after the deletion, while members write their db files.
const TIME_AFTER_DELETION: Duration = Duration::from_secs(3);

/// Writes the small keys and deletes them, while a lease is renewed through each member.
pub(super) fn delete(store: &Store, options: &LargeOptions) -> anyhow::Result<Vec<Figure>> {
    let key = |number| SMALL_KEYS.key(number);
    write_in_bulk(&store.server.endpoints()?, options.small_keys, key, SMALL_VALUE_BYTES)?;
    store.server.settle()?;
    let endpoints = store.server.endpoints()?;
    block_on(async {
        let members = connect_to_all(&endpoints).await?;
        let (stop, mut renewals) = (Rc::new(Cell::new(false)), Vec::new());
        for member in &members {
            let id = call(member, &LeaseGrantRequest { ttl: 3600, id: 0 }).await?.id;
            renewals.push(spawn_local(renew(member.clone(), id, Rc::clone(&stop))));
        }
        let term = highest_term(&members).await?;
        let time = delete_small_keys(&members).await?;
        tokio::time::sleep(TIME_AFTER_DELETION).await;
        stop.set(true);
        let mut slowest = Duration::ZERO;
        for renewal in renewals {
            slowest = slowest.max(renewal.await??);
        }
        Ok(vec![
            Figure::seconds("time s", time),
            Figure::count("elections", highest_term(&members).await? - term),
            Figure::millis("slowest lease renewal ms", slowest),
        ])
    })
}

/// Returns the time until all members have applied the deletion.
async fn delete_small_keys(members: &[Connection]) -> anyhow::Result<Duration> {
    let (key, range_end) = (SMALL_KEYS.key(0), SMALL_KEYS.range_end());
    let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
    let clock = RealClock::new();
    // A deletion that times out is usually still applied, so it is not sent again.
    if let Err(error) = members[0].unary(&delete).await {
        eprintln!("bench: the deletion has returned an error: {error:#}");
    }
    for member in members {
        ensure!(call(member, &get).await?.kvs.is_empty(), "the keys were not deleted");
    }
    Ok(clock.now())
}

/// Renews a lease until `stop` is set. Returns the longest time of a renewal with its retries.
async fn renew(member: Connection, id: i64, stop: Rc<Cell<bool>>) -> anyhow::Result<Duration> {
    let mut method = member.method(rpc::LEASE_KEEP_ALIVE.path)?;
    let mut slowest = Duration::ZERO;
    while !stop.get() {
        let clock = RealClock::new();
        let response: LeaseKeepAliveResponse = retry(async || {
            let mut body = method.send(frame(&LeaseKeepAliveRequest { id })).await?;
            let response = body.message().await?.context("a renewal has no response")?;
            while body.next().await?.is_some() {}
            Ok(response)
        })
        .await?;
        ensure!(response.ttl > 0, "lease {id:x} has expired");
        slowest = slowest.max(clock.now());
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
    Ok(slowest)
}

async fn highest_term(members: &[Connection]) -> anyhow::Result<u64> {
    let mut term = 0;
    for member in members {
        term = term.max(call(member, &StatusRequest {}).await?.raft_term);
    }
    Ok(term)
}
