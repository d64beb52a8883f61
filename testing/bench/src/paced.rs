//! An open-loop load: puts are sent at a fixed rate, whether or not earlier ones are answered. So
//! while a server pauses, all requests of that time wait, and their latencies show the pause.

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use hdrhistogram::Histogram;
use pintle_env::{Clock, RealClock};
use pintle_proto::rpc;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Interval;

use crate::grpc::{Connection, GrpcMethod};
use crate::load::MAX_LATENCY_NS;
use crate::options::Workload;
use crate::requests::RequestGenerator;

const WARM_UP: Duration = Duration::from_secs(1);
/// A busy server rejects puts. They are sent again after this time, for at most `RETRY_TIMEOUT`.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// A load of puts with random keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PacedLoad {
    pub(crate) keys: u64,
    pub(crate) value_size: usize,
    /// Puts per second.
    pub(crate) rate: u32,
}

impl PacedLoad {
    /// Runs the load while `activity` runs on another thread. Returns the result of the activity
    /// and the latencies of the puts in nanoseconds.
    pub(crate) fn run_during<T: Send>(
        &self,
        endpoint: &str,
        activity: impl FnOnce() -> anyhow::Result<T> + Send,
    ) -> anyhow::Result<(T, Histogram<u64>)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::scope(|scope| {
            LocalSet::new().block_on(&runtime, async {
                let mut sender = Sender::connect(endpoint, self).await?;
                while sender.clock.now() < WARM_UP {
                    sender.send_next().await?;
                }
                sender.finish().await?;
                let activity = scope.spawn(activity);
                while !activity.is_finished() {
                    sender.send_next().await?;
                }
                let latencies = sender.finish().await?;
                let result = activity.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?;
                Ok((result?, latencies))
            })
        })
    }
}

/// Sends the puts and records their latencies.
struct Sender {
    clock: RealClock,
    /// Ticks that are missed while the thread is busy follow immediately.
    interval: Interval,
    put: GrpcMethod,
    generator: RequestGenerator,
    in_flight: JoinSet<anyhow::Result<Duration>>,
    latencies: Histogram<u64>,
}

impl Sender {
    async fn connect(endpoint: &str, load: &PacedLoad) -> anyhow::Result<Sender> {
        Ok(Sender {
            put: Connection::open(endpoint).await?.method(rpc::PUT.path)?,
            clock: RealClock::new(),
            interval: tokio::time::interval(Duration::from_secs(1) / load.rate),
            generator: RequestGenerator::new(Workload::Put, load.keys, 0, load.value_size),
            in_flight: JoinSet::new(),
            latencies: Histogram::new_with_max(MAX_LATENCY_NS, 3)?,
        })
    }

    /// Sends the next put when it is due, and records the responses that have arrived.
    async fn send_next(&mut self) -> anyhow::Result<()> {
        self.interval.tick().await;
        let put = put_until_accepted(self.put.clone(), self.generator.next(), self.clock.clone());
        self.in_flight.spawn_local(put);
        while let Some(latency) = self.in_flight.try_join_next() {
            self.record(latency??)?;
        }
        Ok(())
    }

    /// Waits for all responses. Returns the latencies since the last call.
    async fn finish(&mut self) -> anyhow::Result<Histogram<u64>> {
        while let Some(latency) = self.in_flight.join_next().await {
            self.record(latency??)?;
        }
        let latencies = self.latencies.clone();
        self.latencies.reset();
        Ok(latencies)
    }

    fn record(&mut self, latency: Duration) -> anyhow::Result<()> {
        self.latencies.saturating_record(u64::try_from(latency.as_nanos())?);
        Ok(())
    }
}

/// Returns the time until the put is acknowledged.
async fn put_until_accepted(
    mut put: GrpcMethod,
    request: Bytes,
    clock: RealClock,
) -> anyhow::Result<Duration> {
    let started_at = clock.now();
    loop {
        let result = put.call(request.clone()).await;
        let latency = clock.now().saturating_sub(started_at);
        match result {
            Ok(_) => return Ok(latency),
            Err(error) if latency > RETRY_TIMEOUT => return Err(error).context("put a key"),
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}
