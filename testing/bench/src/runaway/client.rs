//! The runaway clients. They go on after errors, as a program with a bug does.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use pintle_proto::rpc;
use tokio::task::{JoinSet, LocalSet, spawn_local};

use crate::grpc::{Body, Connection, STREAM_WINDOW, frame};
use crate::http1::HttpConnection;
use crate::requests::{PAGE_SIZE, key, value};
use crate::server::runtime;

/// The keys in the store: 32 MiB.
pub(super) const KEYS: u64 = 32 << 10;
pub(super) const VALUE_SIZE: usize = 1 << 10;

const CONNECTIONS_PER_CALL: usize = 32;
const UNREAD_STREAMS_PER_CALL: usize = 64;
/// The number of watches that a stream requests before it reads the responses.
const WATCH_BATCH: usize = 64;
const LONG_KEY_BYTES: usize = 64 << 10;
/// The flow-control window of the client that stops reading: the default of HTTP/2.
const SMALL_WINDOW: u32 = (64 << 10) - 1;
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(10);

/// The behaviour of a runaway client. `--help` describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runaway {
    None,
    SortedRanges,
    TxnRanges,
    TxnRangesWithPut,
    Json,
    LargePuts,
    Watches,
    LongWatches,
    WatchStreams,
    NotReading,
    UnreadWatches,
    Connections,
}

impl Runaway {
    pub(crate) const ALL: [Self; 12] = [
        Self::None,
        Self::SortedRanges,
        Self::TxnRanges,
        Self::TxnRangesWithPut,
        Self::Json,
        Self::LargePuts,
        Self::Watches,
        Self::LongWatches,
        Self::WatchStreams,
        Self::NotReading,
        Self::UnreadWatches,
        Self::Connections,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::SortedRanges => "sorted",
            Self::TxnRanges => "txn",
            Self::TxnRangesWithPut => "txn-put",
            Self::Json => "json",
            Self::LargePuts => "large-puts",
            Self::Watches => "watches",
            Self::LongWatches => "long-watches",
            Self::WatchStreams => "watch-streams",
            Self::NotReading => "not-reading",
            Self::UnreadWatches => "unread-watches",
            Self::Connections => "connections",
        }
    }

    /// Returns the path and the request that a slot sends. Slots take turns if there are several.
    fn unary_call(self, slot: usize) -> (&'static str, Bytes) {
        let range =
            |keys| RangeRequest { key: key(0), range_end: key(keys), ..RangeRequest::default() };
        let put = |size| PutRequest {
            key: format!("/runaway/{slot}").into(),
            value: value(slot as u64, size),
            ..PutRequest::default()
        };
        let txn = |requests: Vec<Request>| {
            let success = requests.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
            (rpc::TXN.path, frame(&TxnRequest { success, ..TxnRequest::default() }))
        };
        match (self, slot % 3) {
            (Self::SortedRanges, _) | (Self::NotReading, 0) => {
                let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Mod.into());
                (rpc::RANGE.path, frame(&RangeRequest { sort_order, sort_target, ..range(KEYS) }))
            }
            (Self::TxnRanges, _) | (Self::NotReading, 1) => {
                txn(vec![Request::RequestRange(range(KEYS))])
            }
            (Self::TxnRangesWithPut, _) => {
                txn(vec![Request::RequestRange(range(KEYS)), Request::RequestPut(put(1))])
            }
            (Self::LargePuts, _) => (rpc::PUT.path, frame(&put(1 << 20))),
            (Self::UnreadWatches, _) => {
                (rpc::PUT.path, frame(&put(if slot == 0 { 1 << 20 } else { VALUE_SIZE })))
            }
            (Self::Connections, 0) => (rpc::RANGE.path, frame(&range(PAGE_SIZE))),
            (Self::Connections, _) => (rpc::PUT.path, frame(&put(VALUE_SIZE))),
            _ => (rpc::RANGE.path, frame(&range(KEYS))),
        }
    }
}

/// The numbers of calls, or of requested watches.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts {
    pub(super) done: Cell<u64>,
    pub(super) failed: Cell<u64>,
}

impl Counts {
    fn add(&self, is_done: bool) {
        let count = if is_done { &self.done } else { &self.failed };
        count.set(count.get() + 1);
    }
}

/// A runaway with the members that it calls.
#[derive(Debug)]
pub(super) struct RunawayClient {
    pub(super) runaway: Runaway,
    pub(super) endpoints: Vec<String>,
    /// The local address of its connections.
    pub(super) address: IpAddr,
    pub(super) in_flight: usize,
}

/// A connection of a runaway. Each of its slots has one call in flight.
struct Link {
    runaway: Runaway,
    endpoint: String,
    address: IpAddr,
    slots: Vec<usize>,
    counts: Rc<Counts>,
}

impl RunawayClient {
    /// Runs the client on this thread until `end` returns.
    pub(super) fn run_until(&self, end: impl AsyncFnOnce(&Counts)) -> anyhow::Result<Counts> {
        let Self { runaway, address, in_flight, .. } = *self;
        let (connections, slots) = match runaway {
            Runaway::None => (0, 0),
            Runaway::Json => (in_flight, in_flight),
            Runaway::Connections => {
                (in_flight * CONNECTIONS_PER_CALL, in_flight * CONNECTIONS_PER_CALL)
            }
            _ => (self.endpoints.len().min(in_flight), in_flight),
        };
        let counts = Rc::new(Counts::default());
        Ok(LocalSet::new().block_on(&runtime()?, async {
            for (first, endpoint) in (0..connections).zip(self.endpoints.iter().cycle()) {
                let slots = (first..slots).step_by(connections).collect();
                let (endpoint, counts) = (endpoint.clone(), Rc::clone(&counts));
                spawn_local(Rc::new(Link { runaway, endpoint, address, slots, counts }).run());
            }
            end(&counts).await;
            Counts::clone(&counts)
        }))
    }
}

impl Link {
    /// Connects again whenever the connection fails.
    async fn run(self: Rc<Self>) {
        loop {
            let result = match self.runaway {
                Runaway::Json => self.list_as_json().await,
                _ => self.run_slots().await,
            };
            self.counts.add(result.is_ok());
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
    }

    async fn list_as_json(&self) -> anyhow::Result<()> {
        // The keys from "/bench/" to "/bench0".
        let body = r#"{"key":"L2JlbmNoLw==","range_end":"L2JlbmNoMA=="}"#;
        let request = format!(
            "POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let mut connection = HttpConnection::open_from(self.address, &self.endpoint).await?;
        loop {
            let head = connection.send(request.as_bytes()).await?;
            connection.read_body_in_parts(&head, drop).await?;
            self.counts.add(true);
        }
    }

    async fn run_slots(self: &Rc<Self>) -> anyhow::Result<()> {
        let window = match self.runaway {
            Runaway::NotReading | Runaway::UnreadWatches => SMALL_WINDOW,
            _ => STREAM_WINDOW,
        };
        let connection = Connection::open_from(self.address, &self.endpoint, window).await?;
        let mut slots = JoinSet::new();
        for &slot in &self.slots {
            slots.spawn_local(Rc::clone(self).run_slot(connection.clone(), slot));
        }
        Err(slots.join_next().await.context("there are no slots")??)
    }

    /// Returns the error of the connection.
    async fn run_slot(self: Rc<Self>, connection: Connection, slot: usize) -> anyhow::Error {
        let mut open_streams = Vec::new();
        loop {
            let result = match self.runaway {
                Runaway::Watches | Runaway::LongWatches | Runaway::WatchStreams => {
                    self.watch(&connection, slot).await.map(|stream| open_streams.push(stream))
                }
                Runaway::UnreadWatches => self.put_beside_unread_watches(&connection, slot).await,
                _ => self.repeat_call(&connection, slot).await,
            };
            let Err(error) = result else { continue };
            if error.downcast_ref::<h2::Error>().is_some_and(|error| !error.is_reset()) {
                return error;
            }
            self.counts.add(false);
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
    }

    async fn repeat_call(&self, connection: &Connection, slot: usize) -> anyhow::Result<()> {
        let (path, request) = self.runaway.unary_call(slot);
        let mut method = connection.method(path)?;
        if self.runaway == Runaway::NotReading {
            let _unread = method.send(request).await?;
            return std::future::pending().await;
        }
        loop {
            method.call(request.clone()).await?;
            self.counts.add(true);
        }
    }

    /// Opens streams that watch the key of the slot and are never read, and writes that key.
    async fn put_beside_unread_watches(
        &self,
        connection: &Connection,
        slot: usize,
    ) -> anyhow::Result<()> {
        let key = format!("/runaway/{slot}").into();
        let create = RequestUnion::CreateRequest(WatchCreateRequest { key, ..Default::default() });
        let request = frame(&WatchRequest { request_union: Some(create) });
        let mut unread = Vec::new();
        for _ in 0..UNREAD_STREAMS_PER_CALL {
            let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
            sender.send_data(request.clone(), false)?;
            unread.push((sender, response));
        }
        // The replies of the puts need a connection whose window stays open.
        let writer = Connection::open_from(self.address, &self.endpoint, STREAM_WINDOW).await?;
        self.repeat_call(&writer, slot).await
    }

    /// Opens a stream and creates watches of different prefixes on it. Returns the stream after one
    /// watch if each has its own.
    async fn watch(
        &self,
        connection: &Connection,
        slot: usize,
    ) -> anyhow::Result<(h2::SendStream<Bytes>, Body)> {
        let (batch, padding) = match self.runaway {
            Runaway::Watches => (WATCH_BATCH, String::new()),
            Runaway::LongWatches => (1, "x".repeat(LONG_KEY_BYTES)),
            _ => (1, String::new()),
        };
        let request = |offset: usize| {
            let number = self.counts.done.get() + offset as u64;
            let key = Bytes::from(format!("/runaway/{slot}/{number}/{padding}"));
            let range_end = pintle_proto::prefix_end(&key);
            let create = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
            frame(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
        };
        let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
        let mut send = || (0..batch).try_for_each(|at| sender.send_data(request(at), false));
        send()?;
        let mut body = Body::from_response(response).await?;
        loop {
            let mut is_refused = false;
            for _ in 0..batch {
                let response: WatchResponse = body.message().await?.context("the stream ended")?;
                self.counts.add(!response.canceled);
                is_refused |= response.canceled;
            }
            if is_refused {
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
            if self.runaway == Runaway::WatchStreams {
                return Ok((sender, body));
            }
            send()?;
        }
    }
}
