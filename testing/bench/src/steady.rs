//! Measures the latency of puts while a member does other work.

use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use hdrhistogram::Histogram;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, RangeRequest, SnapshotRequest, WatchCreateRequest,
};
use pintle_proto::rpc;
use tokio::task::LocalSet;

use crate::catch_up::{start_watchers, wait_until};
use crate::compare::alternate;
use crate::fill::fill;
use crate::grpc::{Connection, frame};
use crate::options::SteadyOptions;
use crate::paced::PacedLoad;
use crate::process::lower_priority;
use crate::requests::key;
use crate::server::{Server, ServerFeatures};
use crate::table::{format_number, median};

const CONNECTIONS: usize = 10;
/// The number of times that each key is written.
const VERSIONS: u64 = 4;
const WATCHERS: u64 = 1000;
const TIMEOUT: Duration = Duration::from_secs(900);

/// The work of the member beside the puts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    None,
    /// Watchers receive all versions of the keys but the first.
    Watchers,
    /// One request reads all keys.
    Listing,
    Snapshot,
    /// All versions of the keys but the last are deleted.
    Compaction,
    /// The db file shrinks after the compaction.
    Defragmentation,
}

/// In this order, because the later activities need a db with or without old revisions.
const ACTIVITIES: [Activity; 6] = [
    Activity::None,
    Activity::Watchers,
    Activity::Listing,
    Activity::Snapshot,
    Activity::Compaction,
    Activity::Defragmentation,
];

impl Activity {
    fn name(self) -> &'static str {
        match self {
            Activity::None => "none",
            Activity::Watchers => "1000 watchers of old revisions",
            Activity::Listing => "listing of all keys",
            Activity::Snapshot => "snapshot save",
            Activity::Compaction => "compaction",
            Activity::Defragmentation => "defragmentation",
        }
    }

    /// Returns whether the activity has the same work when it runs again.
    fn is_repeatable(self) -> bool {
        matches!(self, Activity::Watchers | Activity::Listing | Activity::Snapshot)
    }
}

/// The measurements during one activity.
#[derive(Debug)]
struct Outcome {
    /// The duration of the activity.
    duration: Duration,
    /// The latencies of the puts in nanoseconds.
    puts: Histogram<u64>,
}

/// Measures all servers alternately and returns the table.
pub(crate) fn steady(options: &SteadyOptions) -> anyhow::Result<String> {
    let measurements = alternate(&options.servers, options.rounds, |name, program, number| {
        measure_server(options, name, program, number)
    })?;
    Ok(render(options, &measurements))
}

/// Returns the outcome of each activity.
fn measure_server(
    options: &SteadyOptions,
    name: &str,
    program: &Path,
    number: usize,
) -> anyhow::Result<Vec<Outcome>> {
    let server = Server::start(program, &options.dir, number, 1, ServerFeatures::default())?;
    let member = FilledMember::fill(options, server.endpoint(0))?;
    server.settle()?;
    let SteadyOptions { keys, value_size, rate, .. } = *options;
    let load = PacedLoad { keys, value_size, rate };
    let mut outcomes = Vec::new();
    for activity in ACTIVITIES {
        let (duration, puts) =
            load.run_during(member.endpoint, || member.run(activity, options.time))?;
        eprintln!("{name}, {}: {duration:?}", activity.name());
        outcomes.push(Outcome { duration, puts });
    }
    Ok(outcomes)
}

/// A member with several versions of each key.
#[derive(Debug)]
struct FilledMember<'a> {
    endpoint: &'a str,
    keys: u64,
    /// The revision at which all keys had their first version.
    first_revision: i64,
    last_revision: i64,
}

impl FilledMember<'_> {
    fn fill<'a>(options: &SteadyOptions, endpoint: &'a str) -> anyhow::Result<FilledMember<'a>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let keys = options.keys;
        LocalSet::new().block_on(&runtime, async {
            let mut connections = Vec::new();
            for _ in 0..CONNECTIONS {
                connections.push(Connection::open(endpoint).await?);
            }
            let first_revision = fill(&connections, keys, options.value_size).await?;
            let mut last_revision = first_revision;
            for _ in 1..VERSIONS {
                last_revision = fill(&connections, keys, options.value_size).await?;
            }
            Ok(FilledMember { endpoint, keys, first_revision, last_revision })
        })
    }

    /// Runs an activity on the current thread, and repeats it for at least this time if possible.
    /// Returns the mean duration.
    fn run(&self, activity: Activity, time: Duration) -> anyhow::Result<Duration> {
        lower_priority();
        let clock = RealClock::new();
        let mut runs = 0;
        loop {
            // Dropping the runtime closes the connections.
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, async {
                tokio::time::timeout(TIMEOUT, self.run_once(activity, time)).await
            })??;
            runs += 1;
            if !activity.is_repeatable() || clock.now() >= time {
                return Ok(clock.now() / runs);
            }
        }
    }

    async fn run_once(&self, activity: Activity, time: Duration) -> anyhow::Result<()> {
        let connection = Connection::open(self.endpoint).await?;
        let (method, request) = match activity {
            Activity::None => {
                tokio::time::sleep(time).await;
                return Ok(());
            }
            Activity::Watchers => return self.run_watchers().await,
            Activity::Listing => {
                // This range has all keys.
                let (key, range_end) = (b"\0"[..].into(), b"\0"[..].into());
                (
                    rpc::RANGE.path,
                    frame(&RangeRequest { key, range_end, ..RangeRequest::default() }),
                )
            }
            Activity::Snapshot => (rpc::SNAPSHOT.path, frame(&SnapshotRequest {})),
            Activity::Compaction => {
                // The response to a physical compaction is sent after its end.
                let request = CompactionRequest { revision: self.last_revision, physical: true };
                (rpc::COMPACT.path, frame(&request))
            }
            Activity::Defragmentation => (rpc::DEFRAGMENT.path, frame(&DefragmentRequest {})),
        };
        connection.method(method)?.call(request).await?;
        Ok(())
    }

    /// Starts all watchers at once and waits until each has received its events.
    async fn run_watchers(&self) -> anyhow::Result<()> {
        let keys = self.keys / WATCHERS;
        let requests = (0..WATCHERS).map(|watcher| {
            let create = WatchCreateRequest {
                key: key(watcher * keys),
                range_end: key((watcher + 1) * keys),
                start_revision: self.first_revision + 1,
                ..WatchCreateRequest::default()
            };
            (create, keys * (VERSIONS - 1))
        });
        let progress = start_watchers(self.endpoint, requests);
        wait_until(&progress, |progress| progress.complete.get() as u64 == WATCHERS).await
    }
}

fn render(options: &SteadyOptions, measurements: &[(String, Vec<Vec<Outcome>>)]) -> String {
    let SteadyOptions { keys, value_size, rate, rounds, .. } = options;
    let mut out = format!(
        "Latencies of {rate} puts per second on a member with {keys} keys, each written {VERSIONS} \
         times with {value_size} bytes, while it does other work. Medians of {rounds} rounds in \
         one run; ratios to the same server without other work.\n\n\
         | other work | server | duration s | p50 us | p99 us | max us | p99 ratio |\n\
         |---|---|--:|--:|--:|--:|--:|\n"
    );
    for (at, activity) in ACTIVITIES.iter().enumerate() {
        for (name, rounds) in measurements {
            let median_at = |at: usize, figure: fn(&Outcome) -> f64| {
                median(rounds.iter().filter_map(|outcomes| outcomes.get(at)).map(figure))
            };
            let p99 = |outcome: &Outcome| outcome.puts.value_at_quantile(0.99) as f64 / 1e3;
            writeln!(
                out,
                "| {} | {name} | {:.2} | {} | {} | {} | {:.2} |",
                activity.name(),
                median_at(at, |outcome| outcome.duration.as_secs_f64()),
                format_number(median_at(at, |outcome| {
                    outcome.puts.value_at_quantile(0.5) as f64 / 1e3
                })),
                format_number(median_at(at, p99)),
                format_number(median_at(at, |outcome| outcome.puts.max() as f64 / 1e3)),
                median_at(at, p99) / median_at(0, p99),
            )
            .expect("writing to a String does not fail");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use hdrhistogram::Histogram;

    use super::{ACTIVITIES, Outcome, render};
    use crate::options::SteadyOptions;

    #[test]
    fn rows_have_ratios_to_the_same_server_without_other_work() {
        let options = SteadyOptions {
            servers: Vec::new(),
            keys: 10_000,
            value_size: 256,
            rate: 1000,
            time: Duration::ZERO,
            rounds: 1,
            dir: PathBuf::new(),
        };
        let outcomes = |unit: u64| {
            let outcome = |at: usize| {
                let mut puts = Histogram::new(3).expect("three digits are supported");
                puts.record(unit * (at as u64 + 1) * 1000).expect("the histogram grows");
                Outcome { duration: Duration::from_millis(1500), puts }
            };
            vec![(0..ACTIVITIES.len()).map(outcome).collect()]
        };
        let measurements = [("pintle".to_owned(), outcomes(2)), ("etcd".to_owned(), outcomes(20))];
        let text = render(&options, &measurements);
        for row in [
            "| none | pintle | 1.50 | 2.0 | 2.0 | 2.0 | 1.00 |\n",
            "| none | etcd | 1.50 | 20.0 | 20.0 | 20.0 | 1.00 |\n",
            "| defragmentation | pintle | 1.50 | 12.0 | 12.0 | 12.0 | 6.00 |\n",
        ] {
            assert!(text.contains(row), "{text}");
        }
    }
}
