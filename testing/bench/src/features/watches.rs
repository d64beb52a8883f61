//! Watches of the past, and many watchers on one stream.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::rpc;

use super::client::{KEYS, commit, delete, end_of, fill, key, put, shuffled};
use super::trial::Trial;
use super::trial::Work::{Constant, Linear};
use crate::grpc::{Connection, MessageStream};
use crate::server::ServerFeatures;

/// The number of watchers, before scaling.
pub(super) const WATCHERS: usize = 500;

/// A stream of the service `Watch`.
pub(super) struct Watches(MessageStream);

impl Watches {
    pub(super) async fn open(connection: &Connection) -> anyhow::Result<Self> {
        Ok(Self(MessageStream::open(connection, rpc::WATCH.path).await?))
    }

    fn send(&mut self, request: RequestUnion) -> anyhow::Result<()> {
        self.0.send(&WatchRequest { request_union: Some(request) })
    }

    /// Creates a watcher that gets no events yet. Returns its id.
    pub(super) async fn create(&mut self, key: Bytes) -> anyhow::Result<i64> {
        self.send(RequestUnion::CreateRequest(WatchCreateRequest { key, ..Default::default() }))?;
        let response: WatchResponse = self.0.receive().await?;
        ensure!(response.created && !response.canceled, "no watcher is created: {response:?}");
        Ok(response.watch_id)
    }

    /// Reads responses until they have had this many events.
    pub(super) async fn receive(&mut self, mut events: usize) -> anyhow::Result<()> {
        while events > 0 {
            let response: WatchResponse = self.0.receive().await?;
            ensure!(!response.canceled, "a watcher is cancelled: {response:?}");
            events = events.checked_sub(response.events.len()).context("too many events")?;
        }
        Ok(())
    }
}

pub(super) fn at_member(trial: &mut Trial) -> anyhow::Result<()> {
    let (url, keys) = (trial.start(ServerFeatures::default(), "")?, KEYS * trial.scale);
    let member = trial.prepare(Connection::open(&url))?;
    let start_revision = trial.prepare(fill(&member, keys))? + 1;
    trial.prepare(fill(&member, keys))?;
    trial.prepare(commit(&member))?;
    let range = |key: Bytes, range_end, prev_kv| WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv,
        ..WatchCreateRequest::default()
    };
    let all = |prev_kv| vec![range("app/".into(), end_of("app/"), prev_kv)];
    let parts = (0..50).map(|at| range(key(at * keys / 50), key((at + 1) * keys / 50), false));
    let single = (0..keys).step_by(10).map(|at| range(key(at), Bytes::new(), false));
    for (name, requests, events) in [
        ("one prefix", all(false), keys),
        ("one prefix, with previous values", all(true), keys),
        ("50 ranges", parts.collect(), keys),
        ("many keys", single.collect(), keys / 10),
    ] {
        let member = trial.empty_caches()?;
        trial.measure(&format!("watches of the past: {name}"), Linear, async {
            let mut watches = Watches::open(&member).await?;
            for request in requests {
                watches.send(RequestUnion::CreateRequest(request))?;
            }
            watches.receive(events).await
        })?;
    }
    let member = trial.prepare(Connection::open(&url))?;
    many_watchers(trial, "watches", &member, &member)
}

/// Measures watchers of different keys at a member or a proxy, among [`KEYS`] keys.
pub(super) fn many_watchers(
    trial: &Trial,
    label: &str,
    watched: &Connection,
    member: &Connection,
) -> anyhow::Result<()> {
    let (numbers, mut ids) = (shuffled(0..WATCHERS * trial.scale), Vec::new());
    let mut watches = trial.prepare(Watches::open(watched))?;
    let name = |row: &str| format!("{label}: {row}");
    trial.repeat(
        &name("creating watchers of different keys"),
        Linear,
        numbers.len(),
        async |at| watches.create(key(numbers[at])).await.map(|id| ids.push(id)),
    )?;
    trial.repeat(&name("500 events, each for one of them"), Constant, 500, async |at| {
        member.unary(&put(numbers[at])).await?;
        watches.receive(1).await
    })?;
    trial.measure(&name("one deletion of all keys"), Linear, async {
        member.unary(&delete("app/")).await?;
        watches.receive(numbers.len()).await
    })?;
    trial.prepare(commit(member))?;
    trial.repeat(&name("cancelling the watchers"), Linear, ids.len(), async |at| {
        watches.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: ids[at] }))?;
        watches.0.receive::<WatchResponse>().await
    })
}
