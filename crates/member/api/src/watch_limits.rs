//! The limits on watches: `--max-watches` or else the memory, and `--max-watches-per-client`.
//!
//! The guarantee: a new watch is refused exactly if the weight of its client's watches, or of all
//! on this member, would exceed the limit; existing watches are never affected.
//! [`MemoryPressure`] has the limit that follows from the memory.
//!
//! The weight stands for memory, so that long keys and idle streams cannot get around the limits.
//! An ordinary watch weighs 1.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::time::Instant;

use crate::client_id::ClientId;
use crate::limits::ClientLimits;
use crate::memory_pressure::MemoryPressure;
use crate::metrics::{register_counter, register_metric};
use crate::status::{Code, Status};

/// The weight of a stream, in addition to that of its watches.
const STREAM_WEIGHT: usize = 8;
/// A watch keeps its request in memory. It weighs 1 more for each this many bytes of that.
const BYTES_PER_WEIGHT: usize = 256;
/// The memory of an ordinary watch.
const WATCH_BYTES: usize = 512;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The watches of a member, counted by client.
pub(crate) struct WatchLimits {
    limits: ClientLimits,
    /// `None` if the memory does not bound the watches.
    pressure: Option<MemoryPressure>,
    counts: Mutex<Counts>,
    weight: IntGauge,
    refused: IntCounter,
}

#[derive(Default)]
struct Counts {
    total_weight: usize,
    /// Only clients that have a stream.
    clients: HashMap<ClientId, Usage>,
    logged_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    watches: usize,
    weight: usize,
}

/// The share of one stream in the limits. Dropping it releases the stream and all its watches.
pub(crate) struct CountedStream {
    limits: Arc<WatchLimits>,
    client: ClientId,
    usage: Usage,
}

/// The weight of a watch that was added to a [`CountedStream`].
pub(crate) struct WatchWeight(usize);

impl WatchLimits {
    pub(crate) fn new(limits: ClientLimits, registry: &Registry) -> Arc<Self> {
        let weight = IntGauge::new(
            "pintle_server_watch_weight",
            "The weight of all watches and their streams, which --max-watches limits.",
        );
        let refused = register_counter(
            registry,
            "pintle_server_watches_refused_total",
            "The total number of watches and watch streams that were refused by a limit.",
        );
        let weight = register_metric(registry, weight);
        let memory_limit = limits.member_bytes.filter(|_| limits.memory_bounds_watches);
        let pressure = memory_limit.map(MemoryPressure::new);
        Arc::new(Self { limits, pressure, counts: Mutex::default(), weight, refused })
    }

    /// Counts a new stream, or returns the reason why it is refused.
    pub(crate) fn open_stream(self: &Arc<Self>, client: ClientId) -> Result<CountedStream, Status> {
        let usage = Usage { watches: 0, weight: STREAM_WEIGHT };
        self.add(&client, usage)?;
        Ok(CountedStream { limits: Arc::clone(self), client, usage })
    }

    /// Counts a call that has one watch: of a lock, an election or the v2 API.
    pub(crate) fn single_watch(
        self: &Arc<Self>,
        client: ClientId,
        request_bytes: usize,
    ) -> Result<CountedStream, Status> {
        let mut stream = self.open_stream(client)?;
        stream.add_watch(request_bytes)?;
        Ok(stream)
    }

    /// Passes each client that has watches to `visit`, with their number.
    pub(crate) fn visit_clients(&self, mut visit: impl FnMut(&ClientId, usize)) {
        let counts = self.counts();
        for (client, usage) in counts.clients.iter().filter(|(_, usage)| usage.watches > 0) {
            visit(client, usage.watches);
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unpoisoned()
    }

    fn add(&self, client: &ClientId, added: Usage) -> Result<(), Status> {
        let mut counts = self.counts();
        let own = counts.clients.get(client).copied().unwrap_or_default();
        let own = Usage { watches: own.watches + added.watches, weight: own.weight + added.weight };
        let total_weight = counts.total_weight + added.weight;
        let reached = match self.limits {
            ClientLimits { watches_per_client: Some(limit), .. } if own.weight > limit => {
                format!("client {client} has reached --max-watches-per-client={limit}")
            }
            ClientLimits { watches: Some(limit), .. } if total_weight > limit => {
                format!("this member has reached --max-watches={limit}")
            }
            _ if let Some(pressure) = &self.pressure
                && pressure.stops_growth(total_weight * WATCH_BYTES, 0) =>
            {
                format!("this member is near its memory limit of {}", pressure.limit_text())
            }
            _ => {
                counts.clients.insert(client.clone(), own);
                counts.total_weight = total_weight;
                self.weight.set(total_weight as i64);
                return Ok(());
            }
        };
        self.refused.inc();
        if counts.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            counts.logged_at = Some(Instant::now());
            drop(counts);
            tracing::warn!(
                client = client.to_string(),
                reason = reached,
                "refused-total" = self.refused.get(),
                "refused a watch; \"pintle top --sort=watches\" shows who has them"
            );
        }
        let text =
            format!("etcdserver: too many watches: {reached}; cancel watches or raise the limit");
        Err(Status::new(Code::ResourceExhausted, text))
    }

    fn remove(&self, client: &ClientId, removed: Usage) {
        let mut counts = self.counts();
        counts.total_weight -= removed.weight;
        self.weight.set(counts.total_weight as i64);
        let own = counts.clients.get_mut(client).expect("the client has a stream");
        own.watches -= removed.watches;
        own.weight -= removed.weight;
        if own.weight == 0 {
            counts.clients.remove(client);
        }
    }
}

impl CountedStream {
    /// Counts a watch with a request of this size, or returns the reason why it is refused.
    pub(crate) fn add_watch(&mut self, request_bytes: usize) -> Result<WatchWeight, Status> {
        let weight = 1 + request_bytes / BYTES_PER_WEIGHT;
        self.limits.add(&self.client, Usage { watches: 1, weight })?;
        self.usage.watches += 1;
        self.usage.weight += weight;
        Ok(WatchWeight(weight))
    }

    /// Releases a watch of this stream.
    pub(crate) fn remove_watch(&mut self, WatchWeight(weight): WatchWeight) {
        self.limits.remove(&self.client, Usage { watches: 1, weight });
        self.usage.watches -= 1;
        self.usage.weight -= weight;
    }
}

impl Drop for CountedStream {
    fn drop(&mut self) {
        self.limits.remove(&self.client, self.usage);
    }
}

#[cfg(test)]
mod tests {
    use pintle_env::Random;

    use super::*;

    fn limits(watches: Option<usize>, watches_per_client: Option<usize>) -> Arc<WatchLimits> {
        let limits = ClientLimits { watches, watches_per_client, ..ClientLimits::default() };
        WatchLimits::new(limits, &Registry::new())
    }

    fn client(number: u64) -> ClientId {
        ClientId::User(number.to_string().into())
    }

    #[test]
    fn exactly_the_watches_beyond_a_limit_are_refused() {
        let (limits, mut random) = (limits(Some(100), Some(50)), Random::new(1));
        let mut streams: Vec<(u64, CountedStream, Vec<WatchWeight>)> = Vec::new();
        for _ in 0..20_000 {
            let weight_of = |owner: Option<u64>| -> usize {
                let own = streams.iter().filter(|it| owner.is_none_or(|owner| it.0 == owner));
                own.map(|it| STREAM_WEIGHT + it.2.iter().map(|it| it.0).sum::<usize>()).sum()
            };
            let fits =
                |owner, more| weight_of(Some(owner)) + more <= 50 && weight_of(None) + more <= 100;
            assert_eq!(limits.weight.get(), weight_of(None) as i64);
            let at = random.below(streams.len() as u64 + 1) as usize;
            match random.below(10) {
                _ if at == streams.len() => {
                    let owner = random.below(4);
                    let opened = limits.open_stream(client(owner));
                    assert_eq!(opened.is_ok(), fits(owner, STREAM_WEIGHT));
                    streams.extend(opened.map(|stream| (owner, stream, Vec::new())));
                }
                0 => drop(streams.swap_remove(at)),
                1 | 2 => {
                    let (_, stream, watches) = &mut streams[at];
                    watches.pop().into_iter().for_each(|watch| stream.remove_watch(watch));
                }
                _ => {
                    let bytes = random.below(1024) as usize;
                    let expected = fits(streams[at].0, 1 + bytes / 256);
                    let added = streams[at].1.add_watch(bytes);
                    assert_eq!(added.is_ok(), expected);
                    streams[at].2.extend(added);
                }
            }
        }
        assert!(limits.refused.get() > 1000);
        streams.clear();
        assert!(limits.counts().clients.is_empty() && limits.weight.get() == 0);
    }

    #[test]
    fn without_limits_nothing_is_refused() {
        let mut stream = limits(None, None).open_stream(client(0)).expect("there is no limit");
        assert!((0..1000).all(|_| stream.add_watch(2 << 20).is_ok()));
    }

    #[test]
    fn with_the_limits_of_the_manual_a_runaway_leaves_room_for_others() {
        let limits = limits(Some(1_000_000), Some(200_000));
        let mut runaway = limits.open_stream(client(0)).expect("there is room");
        while runaway.add_watch(64 << 10).is_ok() {}
        // API servers without a watch cache, for the 150,000 pods that Kubernetes supports.
        let mut other = limits.open_stream(client(1)).expect("there is room");
        assert!((0..150_000).all(|_| other.add_watch(200).is_ok()));
    }
}
