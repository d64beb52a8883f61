//! The commands with their options.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;

use crate::features::FeaturesOptions;
use crate::large::LargeOptions;
use crate::limits::LimitsOptions;
use crate::page::PageOptions;
use crate::requests::{KEYS, MANY_KEYS, PAGE_SIZE};
use crate::runaway::RunawayOptions;
use crate::server::ServerFeatures;

/// The output of `--help`.
pub(crate) const HELP: &str = "\
bench run [options]          run a load on a running server, print one JSON line
  --endpoint URL,...         client URLs of its members (http://127.0.0.1:2379)
  --pid PID,...              its processes, to measure CPU time and memory (none)
  --workload NAME            one of the workloads below (put)
  --connections N            number of connections (10, fewer for some workloads)
  --in-flight N              total number of requests in flight (100, depends on the workload)
  --seconds S                duration of the measurement (5)
  --total N                  measure this number of requests instead of a duration
  --warm-up S                duration of the load before the measurement (1)
  --value-size BYTES         size of values (256)
  --keys N                   number of keys (depends on the workload)
  --no-fill                  do not write the keys, they exist already
  --auth                     enable authentication and run the load as a user with one role

bench compare [options]      run loads on servers alternately and print a table
  --pintle PATH              a server that is called pintle in the table
  --etcd PATH                a server; ratios are to the first one that is not called pintle
  --baseline PATH            another build, which runs twice in each round; a second table has the
                             ratios to it, and the spread between its two runs
  --members N                members per cluster (1)
  --tls                      use TLS for clients and members, with self-signed certificates
  --delay TIME               round-trip time between members, such as 10ms or 500us (0)
  --target A,B               members that get the load: all, leader or follower (all)
  --summary                  print only ratios, in one row per workload
  --rounds N                 number of rounds; the table has their medians (3)
  --workloads A,B            workloads (all)
  --neighbours N             run N CPU-bound processes in sessions of their own beside it (0)
  --dir PATH                 parent of the data directories (the temporary directory)
  --log PATH                 append each run's JSON line to this file
  --connections, --in-flight, --seconds, --warm-up, --value-size, --keys, --auth as above

bench features [options]     time each feature through each interface, on two sizes of input; print
                             the CPU time of all programs, its growth, and the peak memory. Needs
                             openssl
  --pintle PATH, --dir as above
  --etcd PATH                an etcd with etcdctl and etcdutl beside it; a further one of version
                             3.4 or 3.5 serves for the v2 API
  --features A,B             single-calls, json, tls, auth, locks, leases, ranges, db-file, watches,
                             proxies, v2, commands or own-commands (all)

bench failover [options]     lose the leader while the followers get writes and reads; print how
                             many fail, and the longest wait
  --pintle PATH, --etcd PATH, --members (3), --rounds (20), --dir as above
  --loss kill|hang|drop      kill (SIGKILL) or suspend (SIGSTOP) its process, or drop all its
                             packets in a network namespace (kill)

bench leases [options]       renew leases on one stream as etcd's Go client does, for one TTL before
                             and two after a leader change; print how many are lost
  --pintle PATH, --etcd PATH, --members (3), --rounds (1), --delay, --tls, --dir as above
  --leases N                 number of leases (10000)
  --ttl S                    their TTL (10)
  --change A,B               transfer, kill (SIGKILL) or hang (SIGSTOP) (all three)
  --target A,B               the member of the client: leader or follower (both). A client of a
                             leader that hangs is left out: no server can answer it

bench bounded [options]      kill a follower, write, restart it; print memory and disk usage of the
                             other members, and check that all data is equal in the end
  --pintle PATH or --etcd PATH, --members (3), --dir, --value-size as above
  --seconds S                duration of the writes (300)
  --every S                  interval of the printed rows (10)

bench resume [options]       resume watches of one key per client after a restart of the server
bench replay [options]       start watches at an old revision
  --pintle PATH, --etcd PATH, --rounds (1), --dir, --value-size (64) as above
  --clients N                number of clients, each with its own connection (1000)
  --writes N                 number of missed writes (resume: 500000, replay: 300000)
  --groups N                 replay: number of groups into which the writes are divided; each
                             client watches one group (100)

bench steady [options]       measure the latency of puts while a member does other work: watchers of
                             old revisions, listing of all keys, snapshot, compaction and
                             defragmentation
  --pintle PATH, --etcd PATH, --rounds (3), --dir, --value-size as above
  --keys N                   number of keys, each written several times (300000)
  --rate N                   puts per second, sent whether or not earlier ones are answered (1000)
  --seconds S                duration of the puts without other work; watchers, listing and snapshot
                             are repeated for as long (5)

bench backups [options]      measure puts without and with backups to a directory, and a restore
  --pintle PATH, --rounds, --dir, --value-size, --keys, --rate, --seconds as for steady

bench learners [options]     measure the leader of three voters with watchers at a learner, and with
                             16 learners that run, are stalled, or are off
  --pintle PATH, --rounds, --dir, --value-size, --rate, --seconds as for steady

bench day [options]          measure three members at rest, and with 15 and 300 updates a second
  --pintle PATH, --etcd PATH, --baseline PATH, --tls, --rounds, --dir as for compare
  --seconds S                duration of each load, which has at least 600 updates if any (20)

bench console [options]      time the tree and searches of the web console, and puts beside them
  --pintle PATH, --rounds, --dir, --value-size, --keys, --rate, --seconds as for steady

bench return [options]       kill a follower, write to the others, restart it; print the time until
                             it has all writes
  --pintle PATH, --etcd PATH, --members (3), --rounds (3), --dir as above
  --value-size BYTES         size of values (10000)
  --total N                  number of puts (20000)

bench scale [options]        fill a member with many keys, restart it; print its memory, the size of
                             its db file, the time to start, and the rate of puts
  --pintle PATH, --etcd PATH, --rounds (1), --dir, --value-size as above
  --keys N                   number of keys (3000000)
  --connections, --in-flight, --seconds, --warm-up as above, for the puts

bench large [options]        fill a cluster with large objects, and measure the parts below on it
  --pintle PATH, --etcd PATH, --members (3) as above
  --dir PATH                 as above; a cold cache needs a disk, not tmpfs
  --parts A,B                parts; they run in the order below (all)
  --objects N                number of objects (100000)
  --value-size BYTES         their size (20000)
  --versions N               old versions to compact, at most one per object (6000)
  --rate N                   guarded updates per second (300)
  --seconds S                their duration (30)
  --writes N                 small writes that a returning member has missed. As many follow the
                             fill, so that the objects leave the raft log (20000)
  --small-keys N             keys to delete (1500000)

bench runaway [options]      run each runaway on 32 MiB of keys, beside a client that puts, lists
                             and holds leases; print what that client and the members suffer
  --pintle PATH, --etcd PATH, --members (1), --dir as above
  --runaways A,B             runaways (all)
  --in-flight N              calls that a runaway has in flight (32)
  --seconds S                duration of each runaway (10)
  --max-growth MIB           end a row when the memory of a member has grown by more (1024)
  --target NAME              members that get the load: all, leader or follower (all)
  --same-address             connect both clients from 127.0.0.1; by default the runaway is at
                             127.0.0.2, as if it ran on another machine

bench limits [options]       print the peak memory of members in simulated containers, through load,
                             restarts, snapshots and a backup; fail if it exceeds a limit. Needs cc,
                             unshare, and a pintle that is linked dynamically
  --pintle PATH, --members (1 and 3), --dir as above
  --etcd PATH                also fail if an idle member needs more memory than this etcd
  --limits A,B               limits of memory in MiB, with 625 keys for each MiB (128,512,2048)
  --cores A,B                cores of the host (2,64,192)

bench page [options]         run the commands above the tables of a page, and fill in the figures;
                             draw the chart into an SVG file of the same name. If the page names
                             another build or machine, all of its tables are emptied first
  --pintle PATH, --etcd PATH the programs for $PINTLE and $ETCD in these commands
  --file PATH                the page (docs/reference/benchmarks.md)
  --sections A,B             sections to measure, such as one-member (all tables that lack figures)

parts of large
  compaction                 compact old versions physically
  load                       send guarded updates, beside three watches with prev_kv and ten
                             progress requests per second each, and list 500 objects per second
  compacting-load            send this load while the history of the earlier parts is compacted
  restart                    kill a member, and restart it with a cold cache
  return                     the same with missed writes, beside 100 puts per second; needs three
                             members
  join                       add a learner under 5 MB of writes per second
  deletion                   delete the small keys with one request, beside lease renewals

runaways
  none                       do nothing, for comparison
  sorted                     read all keys, sorted by revision
  txn                        read all keys in a transaction
  txn-put                    the same with a put in the transaction
  json                       read all keys through the JSON gateway
  large-puts                 put values of 1 MiB
  watches                    create watches on --in-flight streams, and cancel none
  long-watches               the same with keys of 64 KiB
  watch-streams              the same with a new stream for each watch
  not-reading                ask for all keys (sorted, in a transaction, plain), and read no reply
  unread-watches             put keys that 64 times --in-flight streams watch, and read no event
  connections                put, or read 1000 keys, on 32 times --in-flight connections

workloads
  put                        put one of 10000 keys
  put-one                    the same with one request in flight
  get                        linearizable read of one of 10000 keys
  get-serializable           the same with serializable reads
  range-1000                 read 1000 of 10000 keys
  range-limited              read 300000 keys in pages of 1000
  txn                        compare a version and put
  watch                      put a key that --in-flight streams watch (1000); counts events
  lease-keepalive            send keepalives on --in-flight streams (100)
  lease-stream               send keepalives for --in-flight leases (1000) on one stream

workloads of the v2 API, with one connection per request in flight; compare runs them if named
  v2-set                     set one of 10000 keys
  v2-get                     read one of 10000 keys
  v2-cas                     compare-and-swap by index, each connection with its own key
  v2-wait                    set a key that --in-flight clients wait for (1000); counts events
";

/// The command to run.
#[derive(Debug)]
pub(crate) enum Command {
    Help,
    /// Use CPU time, beside the servers of a comparison.
    Neighbour,
    Run(LoadOptions),
    Compare(CompareOptions),
    Failover(FailoverOptions),
    Leases(LeasesOptions),
    Bounded(BoundedOptions),
    CatchUp(CatchUpOptions),
    Steady(SteadyOptions),
    Backups(SteadyOptions),
    Console(SteadyOptions),
    Scale(ScaleOptions),
    Return(ReturnOptions),
    Limits(LimitsOptions),
    Large(LargeOptions),
    Day(DayOptions),
    Features(FeaturesOptions),
    Learners(SteadyOptions),
    Runaway(RunawayOptions),
    Page(PageOptions),
}

/// The options of `bench day`.
#[derive(Debug, Clone)]
pub(crate) struct DayOptions {
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) tls: bool,
    pub(crate) time: Duration,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
}

/// The type of requests in a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    Put,
    PutOne,
    Get,
    GetSerializable,
    Range,
    RangeLimited,
    Txn,
    Watch,
    LeaseKeepalive,
    LeaseStream,
    V2(V2Workload),
}

/// The type of requests in a load on the v2 API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum V2Workload {
    Set,
    Get,
    CompareAndSwap,
    Wait,
}

impl Workload {
    /// The workloads of the v3 API, which all servers support.
    pub(crate) const ALL_V3: [Workload; 10] = [
        Workload::Put,
        Workload::PutOne,
        Workload::Get,
        Workload::GetSerializable,
        Workload::Range,
        Workload::RangeLimited,
        Workload::Txn,
        Workload::Watch,
        Workload::LeaseKeepalive,
        Workload::LeaseStream,
    ];
    pub(crate) const ALL_V2: [Workload; 4] = [
        Workload::V2(V2Workload::Set),
        Workload::V2(V2Workload::Get),
        Workload::V2(V2Workload::CompareAndSwap),
        Workload::V2(V2Workload::Wait),
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Put => "put",
            Workload::PutOne => "put-one",
            Workload::Get => "get",
            Workload::GetSerializable => "get-serializable",
            Workload::Range => "range-1000",
            Workload::RangeLimited => "range-limited",
            Workload::Txn => "txn",
            Workload::Watch => "watch",
            Workload::LeaseKeepalive => "lease-keepalive",
            Workload::LeaseStream => "lease-stream",
            Workload::V2(V2Workload::Set) => "v2-set",
            Workload::V2(V2Workload::Get) => "v2-get",
            Workload::V2(V2Workload::CompareAndSwap) => "v2-cas",
            Workload::V2(V2Workload::Wait) => "v2-wait",
        }
    }

    pub(crate) fn parse(name: &str) -> anyhow::Result<Workload> {
        let mut all = Workload::ALL_V3.into_iter().chain(Workload::ALL_V2);
        let found = all.find(|workload| workload.name() == name);
        found.with_context(|| format!("unknown workload {name}"))
    }

    /// Returns the number of keys that the workload reads or writes.
    fn default_keys(self) -> u64 {
        match self {
            Workload::RangeLimited => MANY_KEYS,
            Workload::Watch | Workload::LeaseKeepalive | Workload::LeaseStream => 0,
            _ => KEYS,
        }
    }

    /// Returns the smallest number of keys with which the workload can run.
    pub(crate) fn min_keys(self) -> u64 {
        match self {
            Workload::Range | Workload::RangeLimited => PAGE_SIZE,
            _ => self.default_keys().min(1),
        }
    }

    /// Returns the default number of connections and of requests in flight.
    fn default_concurrency(self) -> (usize, usize) {
        match self {
            Workload::PutOne => (1, 1),
            Workload::LeaseStream => (1, 1000),
            // A range of 1000 keys costs about a hundred times as much as a get.
            Workload::Range | Workload::RangeLimited => (10, 20),
            Workload::Watch => (10, 1000),
            Workload::V2(V2Workload::Wait) => (1000, 1000),
            Workload::V2(_) => (100, 100),
            _ => (10, 100),
        }
    }
}

/// The condition that ends a measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum StopCondition {
    Time(Duration),
    Requests(u64),
}

/// Options of a single load.
#[derive(Debug, Clone)]
pub(crate) struct LoadOptions {
    /// The servers to load. Connections are distributed round-robin.
    pub(crate) endpoints: Vec<String>,
    pub(crate) pids: Vec<i32>,
    pub(crate) workload: Workload,
    /// The number of keys that the requests read or write.
    pub(crate) keys: u64,
    pub(crate) connections: usize,
    pub(crate) in_flight: usize,
    pub(crate) until: StopCondition,
    pub(crate) warm_up: Duration,
    pub(crate) value_size: usize,
    pub(crate) fill: bool,
    /// Enable authentication and run the load as a user.
    pub(crate) auth: bool,
}

/// Options of a comparison under load.
#[derive(Debug)]
pub(crate) struct CompareOptions {
    /// The name in the table (`None` for the version that the program reports) and the path of each
    /// server.
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) features: ServerFeatures,
    pub(crate) targets: Vec<Target>,
    /// Print one table of ratios instead of all figures for each target.
    pub(crate) summary: bool,
    /// The number of CPU-bound processes beside the servers.
    pub(crate) neighbours: usize,
    pub(crate) rounds: usize,
    pub(crate) workloads: Vec<Workload>,
    pub(crate) dir: PathBuf,
    pub(crate) log: Option<PathBuf>,
    pub(crate) arguments: LoadArguments,
}

impl CompareOptions {
    /// Returns the options of the load for one workload and server.
    pub(crate) fn load_options(
        &self,
        workload: Workload,
        endpoints: Vec<String>,
        pids: Vec<i32>,
    ) -> LoadOptions {
        LoadOptions { endpoints, pids, ..self.arguments.load_options(workload) }
    }
}

/// The members to which clients connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    All,
    Leader,
    /// One of the followers.
    Follower,
}

impl Target {
    pub(crate) const ALL: [Target; 3] = [Target::All, Target::Leader, Target::Follower];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Target::All => "all",
            Target::Leader => "leader",
            Target::Follower => "follower",
        }
    }

    /// Selects from the endpoints of all members, of which the leader's is the first.
    pub(crate) fn select(self, endpoints: &[String]) -> &[String] {
        match self {
            Target::All => endpoints,
            Target::Leader => &endpoints[..1],
            Target::Follower => &endpoints[1..2],
        }
    }
}

/// The cause of a leader change: a transfer, or a [`LeaderFailure`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderChange {
    Transfer,
    Kill,
    Hang,
}

impl LeaderChange {
    pub(crate) const ALL: [Self; 3] = [Self::Transfer, Self::Kill, Self::Hang];

    pub(crate) fn name(self) -> &'static str {
        match self {
            LeaderChange::Transfer => "transfer",
            LeaderChange::Kill => "kill",
            LeaderChange::Hang => "hang",
        }
    }
}

/// Options of a comparison of leases during leader changes.
#[derive(Debug)]
pub(crate) struct LeasesOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) features: ServerFeatures,
    pub(crate) leases: usize,
    pub(crate) ttl: Duration,
    pub(crate) cases: Vec<(LeaderChange, Target)>,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
}

/// The way in which the leader fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderFailure {
    /// The process is killed, so its connections are closed.
    Kill,
    /// The process is suspended, so its connections stay open.
    Hang,
    /// The process runs, but all packets of its machine are dropped.
    Drop,
}

/// Options of a failover comparison.
#[derive(Debug)]
pub(crate) struct FailoverOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) rounds: usize,
    pub(crate) failure: LeaderFailure,
    pub(crate) dir: PathBuf,
}

/// Options of a measurement with one member down.
#[derive(Debug)]
pub(crate) struct BoundedOptions {
    /// Exactly one name and path, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) time: Duration,
    pub(crate) every: Duration,
    pub(crate) value_size: usize,
    pub(crate) dir: PathBuf,
}

/// The reason why watchers start in the past.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CatchUpCase {
    /// They resume after a restart of the server. Their keys have not changed.
    Resume,
    /// They start at an old revision, and their keys have changed often since.
    Replay,
}

/// Options of a comparison of watchers that start in the past.
#[derive(Debug)]
pub(crate) struct CatchUpOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) case: CatchUpCase,
    pub(crate) clients: usize,
    pub(crate) writes: usize,
    pub(crate) groups: usize,
    pub(crate) value_size: usize,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
}

/// Options of a measurement of puts while a member does other work.
#[derive(Debug)]
pub(crate) struct SteadyOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) keys: u64,
    pub(crate) value_size: usize,
    /// Puts per second.
    pub(crate) rate: u32,
    /// The duration of the puts without other work.
    pub(crate) time: Duration,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
}

/// Options of a measurement of a member with many keys.
#[derive(Debug)]
pub(crate) struct ScaleOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) keys: u64,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
    /// The puts on the full and on the almost empty db.
    pub(crate) load: LoadOptions,
}

/// Options of a measurement of a member that returns to its cluster.
#[derive(Debug)]
pub(crate) struct ReturnOptions {
    /// Names and paths, as in [`CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) rounds: usize,
    pub(crate) dir: PathBuf,
    /// The puts while the member is down.
    pub(crate) load: LoadOptions,
}

/// The load options given on the command line.
#[derive(Debug, Default)]
pub(crate) struct LoadArguments {
    pub(crate) connections: Option<usize>,
    pub(crate) in_flight: Option<usize>,
    pub(crate) seconds: Option<f64>,
    pub(crate) total: Option<u64>,
    pub(crate) warm_up: Option<f64>,
    pub(crate) value_size: Option<usize>,
    pub(crate) keys: Option<u64>,
    pub(crate) auth: bool,
}

impl LoadArguments {
    pub(crate) fn load_options(&self, workload: Workload) -> LoadOptions {
        let (connections, in_flight) = workload.default_concurrency();
        let in_flight = self.in_flight.unwrap_or(in_flight).max(1);
        let connections = match workload {
            // HTTP/1 has one request in flight per connection.
            Workload::V2(_) => in_flight,
            _ => self.connections.unwrap_or(connections).clamp(1, in_flight),
        };
        let seconds = Duration::from_secs_f64(self.seconds.unwrap_or(5.0));
        LoadOptions {
            endpoints: vec!["http://127.0.0.1:2379".to_owned()],
            pids: Vec::new(),
            workload,
            keys: self.keys.unwrap_or(workload.default_keys()),
            connections,
            in_flight,
            until: self.total.map_or(StopCondition::Time(seconds), StopCondition::Requests),
            warm_up: Duration::from_secs_f64(self.warm_up.unwrap_or(1.0)),
            value_size: self.value_size.unwrap_or(256),
            fill: true,
            auth: self.auth,
        }
    }
}
