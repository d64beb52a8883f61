//! A load like that of three API servers of Kubernetes: guarded updates of random objects, watches
//! with `prev_kv` and progress requests, and a paged list. All are spread over the members.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    CompactionRequest, Compare, RangeRequest, TxnRequest, WatchCreateRequest, WatchProgressRequest,
    WatchRequest, WatchResponse,
};
use pintle_proto::rpc;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::interval;

use super::LargeOptions;
use super::store::{OBJECTS, Store, connect_to_all, current_revision, put};
use crate::calls::{block_on, call, retry};
use crate::figures::Figure;
use crate::grpc::{Body, Connection, frame};
use crate::requests::{SplitMix64, value};
use crate::streams::{nanoseconds, sent_time};

const WATCHES: usize = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The time after the last event in which progress replies are still counted.
const LAST_REPLY_WAIT: Duration = Duration::from_millis(500);
const PAGE_OBJECTS: usize = 500;
const PAGE_INTERVAL: Duration = Duration::from_secs(1);

/// The state that the clients share.
struct Load {
    clock: RealClock,
    /// No request is due after this time.
    end: Duration,
    /// The `mod_revision` of each object.
    revisions: RefCell<Vec<i64>>,
    /// The rest of each value, after the time at which its update was sent.
    padding: Bytes,
    watches: [RefCell<WatchRecord>; WATCHES],
}

/// The measurements of one watch.
#[derive(Debug, Default)]
struct WatchRecord {
    /// The revision of the last event.
    revision: i64,
    event_latencies: Vec<Duration>,
    /// The times of the progress requests and of the replies.
    requests: Vec<Duration>,
    replies: Vec<Duration>,
}

impl WatchRecord {
    /// Returns the time from each progress request to the next reply, or else to `end`. A reply
    /// does not name its request, and servers drop some requests.
    fn progress_waits(&self, end: Duration) -> impl Iterator<Item = Duration> {
        self.requests.iter().map(move |sent| {
            let next = self.replies.partition_point(|reply| reply < sent);
            self.replies.get(next).unwrap_or(&end).saturating_sub(*sent)
        })
    }
}

/// Runs the load, and waits until each watch has all events. If it `compacts`, the history of the
/// earlier parts is compacted meanwhile, and it waits for that too.
pub(super) fn run_load(
    store: &mut Store,
    options: &LargeOptions,
    compacts: bool,
) -> anyhow::Result<Vec<Figure>> {
    store.server.settle()?;
    let (endpoints, cpu_before) = (store.server.endpoints()?, store.cpu()?);
    let load = Rc::new(Load {
        clock: RealClock::new(),
        end: options.time,
        revisions: RefCell::new(std::mem::take(&mut store.revisions)),
        padding: value(1, options.value_size.saturating_sub(8)),
        watches: Default::default(),
    });
    let (updates, pages, ()) = block_on(async {
        let mut watches = JoinSet::new();
        for (at, endpoint) in endpoints.iter().cycle().take(WATCHES).enumerate() {
            let (sender, body) = open_watch(endpoint).await?;
            watches.spawn_local(Rc::clone(&load).watch(at, sender, body));
        }
        let leader = Connection::open(&endpoints[0]).await?;
        let revision = current_revision(&leader).await?;
        let compact = async {
            if compacts {
                leader.unary(&CompactionRequest { revision, physical: true }).await?;
            }
            anyhow::Ok(())
        };
        let requests = async {
            tokio::try_join!(load.update_all(&endpoints, options), load.list(&endpoints), compact)
        };
        tokio::select! {
            latencies = requests => latencies,
            Some(ended) = watches.join_next() => {
                ended??;
                anyhow::bail!("the server ended a watch")
            }
        }
    })?;
    store.revisions = load.revisions.take();
    let (watches, end) = (load.watches.each_ref().map(RefCell::take), load.clock.now());
    let events = watches.iter().flat_map(|watch| watch.event_latencies.iter().copied());
    let waits = watches.iter().flat_map(|watch| watch.progress_waits(end));
    let sent = watches.iter().map(|watch| watch.requests.len() as u64).sum();
    let answered = watches.iter().map(|watch| watch.replies.len() as u64).sum();
    Ok(vec![
        Figure::seconds("CPU s", store.cpu()? - cpu_before),
        Figure::millis("update p99 ms", p99(updates)),
        Figure::millis("event p99 ms", p99(events.collect())),
        Figure::count("progress requests sent", sent),
        Figure::count("progress requests answered", answered),
        Figure::millis("progress wait p99 ms", p99(waits.collect())),
        Figure::millis("list page p99 ms", p99(pages)),
    ])
}

impl Load {
    /// Sends updates at a fixed rate, whether or not earlier ones are answered, and waits for their
    /// events. Returns the latencies of the updates.
    async fn update_all(
        self: &Rc<Self>,
        endpoints: &[String],
        options: &LargeOptions,
    ) -> anyhow::Result<Vec<Duration>> {
        let members = connect_to_all(endpoints).await?;
        let count = (self.end.as_secs_f64() * f64::from(options.rate)) as usize;
        let mut ticks = interval(Duration::from_secs(1) / options.rate);
        let (mut random, mut updates) = (SplitMix64::new(0), Vec::new());
        for member in members.iter().cycle().take(count.max(1)) {
            ticks.tick().await;
            let object = usize::try_from(random.below(options.objects as u64))?;
            updates.push(spawn_local(Rc::clone(self).update(member.clone(), object)));
        }
        let mut latencies = Vec::new();
        for update in updates {
            latencies.push(update.await??);
        }
        let last = current_revision(&members[0]).await?;
        retry(async || {
            let is_complete = self.watches.iter().all(|watch| watch.borrow().revision >= last);
            ensure!(is_complete, "a watch has not received revision {last}");
            Ok(())
        })
        .await?;
        tokio::time::sleep(LAST_REPLY_WAIT).await;
        Ok(latencies)
    }

    /// Puts an object if it is unchanged. After a conflict, reads the object and tries again.
    async fn update(self: Rc<Self>, member: Connection, object: usize) -> anyhow::Result<Duration> {
        let (key, sent) = (OBJECTS.key(object), self.clock.now());
        let value = Bytes::from([&nanoseconds(sent).to_be_bytes(), &self.padding[..]].concat());
        let mut revision = self.revisions.borrow()[object];
        loop {
            let compare = vec![Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                range_end: Bytes::new(),
                target_union: Some(TargetUnion::ModRevision(revision)),
            }];
            let success = vec![put(key.clone(), value.clone())];
            let request = TxnRequest { compare, success, failure: Vec::new() };
            let response = call(&member, &request).await?;
            if response.succeeded {
                let header = response.header.context("the response has no header")?;
                self.revisions.borrow_mut()[object] = header.revision;
                return Ok(self.clock.now() - sent);
            }
            let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
            let current = call(&member, &get).await?.kvs.pop();
            revision = current.context("an object is missing")?.mod_revision;
        }
    }

    /// Lists the objects again and again, with all pages of a list at one revision. Returns the
    /// latencies of the pages.
    async fn list(&self, endpoints: &[String]) -> anyhow::Result<Vec<Duration>> {
        let members = connect_to_all(endpoints).await?;
        let pages = (0..self.revisions.borrow().len()).step_by(PAGE_OBJECTS).cycle();
        let count = self.end.div_duration_f64(PAGE_INTERVAL).ceil() as usize;
        let (mut ticks, mut latencies, mut revision) = (interval(PAGE_INTERVAL), Vec::new(), 0);
        for (first, member) in pages.zip(members.iter().cycle()).take(count) {
            ticks.tick().await;
            if first == 0 {
                revision = current_revision(member).await?;
            }
            let request = frame(&RangeRequest {
                key: OBJECTS.key(first),
                range_end: OBJECTS.range_end(),
                limit: PAGE_OBJECTS as i64,
                revision,
                ..RangeRequest::default()
            });
            let (mut range, sent) = (member.method(rpc::RANGE.path)?, self.clock.now());
            retry(async || range.call(request.clone()).await).await?;
            latencies.push(self.clock.now() - sent);
        }
        Ok(latencies)
    }

    /// Sends progress requests, and records the responses of a watch until its stream ends.
    async fn watch(
        self: Rc<Self>,
        at: usize,
        mut sender: h2::SendStream<Bytes>,
        mut body: Body,
    ) -> anyhow::Result<()> {
        let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
        let progress = frame(&WatchRequest { request_union: Some(progress) });
        let mut ticks = interval(PROGRESS_INTERVAL);
        // The first tick is immediate, and the updates have not begun yet.
        ticks.tick().await;
        loop {
            tokio::select! {
                _ = ticks.tick(), if self.clock.now() < self.end => {
                    self.watches[at].borrow_mut().requests.push(self.clock.now());
                    sender.send_data(progress.clone(), false)?;
                }
                response = body.message() => {
                    let Some(response) = response? else { return Ok(()) };
                    self.record(at, &response)?;
                }
            }
        }
    }

    fn record(&self, at: usize, response: &WatchResponse) -> anyhow::Result<()> {
        ensure!(!response.canceled, "a watch was canceled: {}", response.cancel_reason);
        let (mut watch, now) = (self.watches[at].borrow_mut(), self.clock.now());
        if response.events.is_empty() {
            watch.replies.push(now);
        }
        for event in &response.events {
            let kv = event.kv.as_ref().context("an event has no key")?;
            ensure!(event.prev_kv.is_some(), "revision {} has no prev_kv", kv.mod_revision);
            watch.revision = kv.mod_revision;
            watch.event_latencies.push(now.saturating_sub(sent_time(&kv.value)?));
        }
        Ok(())
    }
}

/// Watches all objects on a new connection.
async fn open_watch(endpoint: &str) -> anyhow::Result<(h2::SendStream<Bytes>, Body)> {
    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: OBJECTS.key(0),
        range_end: OBJECTS.range_end(),
        prev_kv: true,
        ..WatchCreateRequest::default()
    });
    let connection = Connection::open(endpoint).await?;
    let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
    sender.send_data(frame(&WatchRequest { request_union: Some(create) }), false)?;
    let mut body = Body::from_response(response).await?;
    let created: WatchResponse = body.message().await?.context("the stream ended")?;
    ensure!(!created.canceled, "a watch was rejected: {}", created.cancel_reason);
    Ok((sender, body))
}

fn p99(mut latencies: Vec<Duration>) -> Duration {
    latencies.sort();
    latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::WatchRecord;

    #[test]
    fn a_dropped_progress_request_waits_for_the_next_reply() {
        let ms = Duration::from_millis;
        let (requests, replies) = ([0, 100, 200, 300].map(ms).into(), [5, 210].map(ms).into());
        let watch = WatchRecord { requests, replies, ..WatchRecord::default() };
        assert_eq!(watch.progress_waits(ms(900)).collect::<Vec<_>>(), [5, 110, 10, 600].map(ms));
    }
}
