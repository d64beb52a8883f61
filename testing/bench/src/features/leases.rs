//! Leases, and the locks and elections that depend on them.

use anyhow::ensure;
use pintle_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest,
};
use pintle_proto::rpc;
use pintle_proto::v3electionpb::{CampaignRequest, ResignRequest};
use pintle_proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::task::JoinSet;

use super::client::{KEYS, PUTS_PER_TXN, commit, grant, list, put, shuffled, txn};
use super::trial::Trial;
use super::trial::Work::Linear;
use crate::grpc::{Connection, MessageStream};
use crate::server::ServerFeatures;

pub(super) fn leases(trial: &mut Trial) -> anyhow::Result<()> {
    let url = trial.start(ServerFeatures::default(), "")?;
    let member = trial.prepare(Connection::open(&url))?;
    let (ids, keys) = (shuffled(1..300 * trial.scale + 1), KEYS * trial.scale);
    trial.repeat("leases: grants", Linear, ids.len(), async |at| grant(&member, ids[at]).await)?;
    trial.repeat("leases: times to live", Linear, ids.len(), async |at| {
        member.unary(&LeaseTimeToLiveRequest { id: ids[at] as i64, keys: false }).await
    })?;
    renewals(trial, &member, &ids)?;
    trial.repeat("leases: 20 lists", Linear, 20, async |_| {
        member.unary(&LeaseLeasesRequest {}).await
    })?;
    let (id, numbers) = (trial.prepare(grant(&member, 0))?, shuffled(0..keys));
    trial.repeat("leases: puts that share a lease", Linear, keys / PUTS_PER_TXN, async |at| {
        let numbers = &numbers[at * PUTS_PER_TXN..][..PUTS_PER_TXN];
        member.unary(&txn(numbers.iter().map(|it| PutRequest { lease: id, ..put(*it) }))).await
    })?;
    trial.prepare(commit(&member))?;
    trial.repeat("leases: 20 lists of its keys", Linear, 20, async |_| {
        let found = member.unary(&LeaseTimeToLiveRequest { id, keys: true }).await?.keys.len();
        ensure!(found == keys, "the lease has {found} keys");
        Ok(())
    })?;
    trial.measure("leases: its revocation", Linear, member.unary(&LeaseRevokeRequest { id }))?;
    trial.prepare(commit(&member))?;
    trial.repeat("leases: revocations", Linear, ids.len(), async |at| {
        member.unary(&LeaseRevokeRequest { id: ids[at] as i64 }).await
    })
}

/// Measures the renewal of each lease, on one stream.
fn renewals(trial: &Trial, connection: &Connection, ids: &[usize]) -> anyhow::Result<()> {
    trial.measure("leases: renewals on one stream", Linear, async {
        let mut stream = MessageStream::open(connection, rpc::LEASE_KEEP_ALIVE.path).await?;
        ids.iter().try_for_each(|id| stream.send(&LeaseKeepAliveRequest { id: *id as i64 }))?;
        for _ in ids {
            ensure!(stream.receive::<LeaseKeepAliveResponse>().await?.ttl > 0, "a lease has ended");
        }
        Ok(())
    })
}

pub(super) fn locks(trial: &mut Trial) -> anyhow::Result<()> {
    let url = trial.start(ServerFeatures::default(), "")?;
    let (member, count) = (trial.prepare(Connection::open(&url))?, 50 * trial.scale);
    for id in 1..=count + 1 {
        trial.prepare(grant(&member, id))?;
    }
    for (name, is_lock) in [("Lock", true), ("Campaign", false)] {
        trial.measure(&format!("{name}: all contenders wait, and take turns"), Linear, async {
            let first = acquire(&member, is_lock, count + 1).await?;
            let mut contenders = JoinSet::new();
            for id in 1..=count {
                let member = member.clone();
                contenders.spawn_local(async move {
                    release(&member, acquire(&member, is_lock, id).await?).await
                });
            }
            let waiting = RangeRequest { count_only: true, ..list("turn/") };
            while member.unary(&waiting).await?.count <= count as i64 {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
            release(&member, first).await?;
            contenders.join_all().await.into_iter().collect::<anyhow::Result<()>>()
        })?;
    }
    Ok(())
}

/// The request that ends a turn.
enum Release {
    Lock(UnlockRequest),
    Election(ResignRequest),
}

async fn acquire(member: &Connection, is_lock: bool, lease: usize) -> anyhow::Result<Release> {
    let (name, lease) = ("turn".into(), lease as i64);
    Ok(if is_lock {
        Release::Lock(UnlockRequest { key: member.unary(&LockRequest { name, lease }).await?.key })
    } else {
        let reply = member.unary(&CampaignRequest { name, lease, value: "me".into() }).await?;
        Release::Election(ResignRequest { leader: reply.leader })
    })
}

async fn release(member: &Connection, release: Release) -> anyhow::Result<()> {
    match release {
        Release::Lock(request) => member.unary(&request).await.map(drop),
        Release::Election(request) => member.unary(&request).await.map(drop),
    }
}
