//! Loads on long-lived streams: watches and lease keepalives.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::{Bytes, BytesMut};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use pintle_proto::rpc;
use tokio::sync::Notify;

use crate::fill::grant_leases;
use crate::grpc::{Body, Connection, frame};
use crate::load::Recorder;
use crate::options::LoadOptions;
use crate::requests::value;

/// The watched key.
const WATCHED_KEY: &[u8] = b"/bench/watched";
/// Long enough that no lease expires during a load.
const LEASE_TTL: Duration = Duration::from_secs(3600);

/// The progress of one put to all watch streams.
#[derive(Debug, Default)]
struct PutRound {
    missing_events: Cell<usize>,
    all_received: Notify,
}

/// Opens watch streams on one key. The key is put again as soon as all streams have received the
/// previous put. The value starts with the time at which the put was sent.
pub(crate) async fn watch(
    options: &LoadOptions,
    connections: &[Connection],
    recorder: &Rc<Recorder>,
) -> anyhow::Result<()> {
    let round = Rc::new(PutRound::default());
    let create = WatchCreateRequest { key: Bytes::from_static(WATCHED_KEY), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    for (_, connection) in (0..options.in_flight).zip(connections.iter().cycle()) {
        let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
        sender.send_data(frame(&create), false)?;
        let mut body = Body::from_response(response).await?;
        let created: WatchResponse = body.message().await?.context("the stream ended")?;
        if !created.created || created.canceled {
            bail!("a watch was rejected: {}", created.cancel_reason);
        }
        let round = Rc::clone(&round);
        recorder.spawn(async move |recorder| {
            // Dropping the sender would end the stream.
            let _sender = sender;
            while let Some(response) = body.message::<WatchResponse>().await? {
                for event in &response.events {
                    let value = event.kv.as_ref().map(|kv| &kv.value[..]).unwrap_or_default();
                    recorder.count(sent_time(value)?);
                    round.missing_events.set(round.missing_events.get().saturating_sub(1));
                }
                if round.missing_events.get() == 0 {
                    round.all_received.notify_one();
                }
            }
            Ok(())
        });
    }
    let mut put = connections[0].method(rpc::PUT.path)?;
    let (streams, padding) = (options.in_flight, value(0, options.value_size.saturating_sub(8)));
    recorder.spawn(async move |recorder| {
        loop {
            round.missing_events.set(streams);
            let mut value = BytesMut::new();
            value.extend_from_slice(&nanoseconds(recorder.now()).to_be_bytes());
            value.extend_from_slice(&padding);
            let key = Bytes::from_static(WATCHED_KEY);
            let request = PutRequest { key, value: value.freeze(), ..PutRequest::default() };
            put.unary(&request).await?;
            while round.missing_events.get() > 0 {
                round.all_received.notified().await;
            }
        }
    });
    Ok(())
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the time with which a value starts.
pub(crate) fn sent_time(value: &[u8]) -> anyhow::Result<Duration> {
    let (time, _) = value.split_first_chunk().context("the value of an event is too short")?;
    Ok(Duration::from_nanos(u64::from_be_bytes(*time)))
}

/// Distributes leases over streams, and keeps one keepalive in flight for each lease.
pub(crate) async fn lease_keepalive(
    options: &LoadOptions,
    streams: usize,
    connections: &[Connection],
    recorder: &Rc<Recorder>,
) -> anyhow::Result<()> {
    let mut leases = Vec::new();
    grant_leases(&connections[0], options.in_flight, LEASE_TTL, |id| leases.push(id)).await?;
    for (stream, connection) in (0..streams).zip(connections.iter().cycle()) {
        let ids: Vec<_> = leases.iter().copied().skip(stream).step_by(streams).collect();
        let (mut sender, response) = connection.method(rpc::LEASE_KEEP_ALIVE.path)?.open().await?;
        recorder.spawn(async move |recorder| {
            let mut in_flight = HashMap::new();
            for id in ids {
                let request = frame(&LeaseKeepAliveRequest { id });
                in_flight.insert(id, (request.clone(), recorder.now()));
                sender.send_data(request, false)?;
            }
            let mut body = Body::from_response(response).await?;
            while let Some(response) = body.message::<LeaseKeepAliveResponse>().await? {
                if response.ttl == 0 {
                    bail!("lease {:x} has expired", response.id);
                }
                let (request, sent) =
                    in_flight.get_mut(&response.id).context("a response has an unknown lease")?;
                recorder.count(*sent);
                *sent = recorder.now();
                sender.send_data(request.clone(), false)?;
            }
            Ok(())
        });
    }
    Ok(())
}
