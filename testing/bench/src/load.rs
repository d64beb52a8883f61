//! A closed-loop load: a fixed number of slots each send a request, wait for the response and then
//! send the next request.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail};
use hdrhistogram::Histogram;
use pintle_env::{Clock, RealClock};
use tokio::sync::Notify;
use tokio::task::LocalSet;

use crate::fill::fill;
use crate::grpc::Connection;
use crate::options::{LoadOptions, StopCondition, Workload};
use crate::process::Usage;
use crate::report::{Report, UsageSnapshot};
use crate::requests::RequestGenerator;
use crate::{auth, streams, v2};

/// The maximum latency in the histogram, in nanoseconds. Longer ones are recorded as this value.
pub(crate) const MAX_LATENCY_NS: u64 = 60_000_000_000;

/// Runs a load on a server.
pub(crate) fn run(options: &LoadOptions) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // A single thread needs less CPU time than several threads that wake each other.
    LocalSet::new().block_on(&runtime, measure(options))
}

async fn measure(options: &LoadOptions) -> anyhow::Result<Report> {
    let recorder = Rc::new(Recorder::new()?);
    match options.workload {
        Workload::V2(workload) => v2::start(workload, options, &recorder).await?,
        _ => start_v3(options, &recorder).await?,
    }
    recorder.wait(options.warm_up).await?;
    let begin = recorder.usage_snapshot(options)?;
    match options.until {
        StopCondition::Time(time) => {
            recorder.start_counting(u64::MAX);
            recorder.wait(time).await?;
        }
        StopCondition::Requests(total) => {
            recorder.start_counting(total);
            recorder.wait(Duration::MAX).await?;
        }
    }
    let end = recorder.usage_snapshot(options)?;
    let latencies = recorder.latencies.borrow();
    if latencies.is_empty() {
        bail!("there were no responses");
    }
    Ok(Report::new(options, &latencies, begin, end))
}

/// Connects, writes the keys and starts the slots of a load on the v3 API.
async fn start_v3(options: &LoadOptions, recorder: &Rc<Recorder>) -> anyhow::Result<()> {
    let mut connections = Vec::new();
    for endpoint in options.endpoints.iter().cycle().take(options.connections) {
        connections.push(Connection::open(endpoint).await?);
    }
    if options.auth {
        auth::enable_auth(&mut connections).await.context("enable authentication")?;
    }
    if options.fill {
        fill(&connections, options.keys, options.value_size).await.context("write the keys")?;
    }
    match options.workload {
        Workload::Watch => streams::watch(options, &connections, recorder).await,
        Workload::LeaseKeepalive => {
            streams::lease_keepalive(options, options.in_flight, &connections, recorder).await
        }
        Workload::LeaseStream => {
            streams::lease_keepalive(options, connections.len(), &connections, recorder).await
        }
        _ => start_requests(options, &connections, recorder),
    }
}

fn start_requests(
    options: &LoadOptions,
    connections: &[Connection],
    recorder: &Rc<Recorder>,
) -> anyhow::Result<()> {
    for (slot, connection) in (0..options.in_flight).zip(connections.iter().cycle()) {
        let mut generator =
            RequestGenerator::new(options.workload, options.keys, slot, options.value_size);
        let mut method = connection.method(generator.path())?;
        let min_bytes = generator.min_response_bytes();
        recorder.spawn(async move |recorder| {
            loop {
                let request = generator.next();
                let sent = recorder.now();
                let length = method.call(request).await?;
                if length < min_bytes {
                    bail!(
                        "a response has {length} bytes instead of at least {min_bytes}; \
                         are the keys there?"
                    );
                }
                recorder.count(sent);
            }
        });
    }
    Ok(())
}

/// Records the latencies of all slots.
#[derive(Debug)]
pub(crate) struct Recorder {
    clock: RealClock,
    /// The number of responses that are still to be recorded. Nothing is recorded at zero.
    remaining: Cell<u64>,
    latencies: RefCell<Histogram<u64>>,
    failure: RefCell<Option<anyhow::Error>>,
    /// Notified when all responses are recorded or a slot has failed.
    finished: Notify,
}

impl Recorder {
    fn new() -> anyhow::Result<Recorder> {
        Ok(Recorder {
            clock: RealClock::new(),
            remaining: Cell::new(0),
            latencies: RefCell::new(Histogram::new_with_max(MAX_LATENCY_NS, 3)?),
            failure: RefCell::new(None),
            finished: Notify::new(),
        })
    }

    /// Starts a slot. It counts as failed when it returns.
    pub(crate) fn spawn<F>(self: &Rc<Self>, slot: F)
    where
        F: AsyncFnOnce(Rc<Recorder>) -> anyhow::Result<()> + 'static,
    {
        let recorder = Rc::clone(self);
        tokio::task::spawn_local(async move {
            let result = slot(Rc::clone(&recorder)).await;
            let error =
                result.err().unwrap_or_else(|| anyhow::anyhow!("the server ended a stream"));
            recorder.failure.borrow_mut().get_or_insert(error);
            recorder.finished.notify_one();
        });
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Records the response to a request sent at this time.
    pub(crate) fn count(&self, sent: Duration) {
        let remaining = self.remaining.get();
        if remaining == 0 {
            return;
        }
        self.remaining.set(remaining - 1);
        let waited = self.now().saturating_sub(sent).as_nanos();
        let waited = u64::try_from(waited).unwrap_or(MAX_LATENCY_NS);
        self.latencies.borrow_mut().saturating_record(waited);
        if remaining == 1 {
            self.finished.notify_one();
        }
    }

    fn start_counting(&self, total: u64) {
        self.remaining.set(total);
    }

    /// Lets the slots run for a time, or until all responses are recorded.
    async fn wait(&self, time: Duration) -> anyhow::Result<()> {
        let _ = tokio::time::timeout(time, self.finished.notified()).await;
        match self.failure.borrow_mut().take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    fn usage_snapshot(&self, options: &LoadOptions) -> anyhow::Result<UsageSnapshot> {
        let own = i32::try_from(std::process::id())?;
        let server = Usage::total_of(&options.pids)?;
        Ok(UsageSnapshot { now: self.now(), server, generator: Usage::of_process(own)? })
    }
}
