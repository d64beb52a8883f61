//! Parses the command line.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use lexopt::prelude::{Long, Short, Value, ValueExt};

use crate::baseline;
use crate::features::{self, FeaturesOptions};
use crate::large::{LargeOptions, Part};
use crate::limits::LimitsOptions;
use crate::options::{
    BoundedOptions, CatchUpCase, CatchUpOptions, Command, CompareOptions, DayOptions,
    FailoverOptions, LeaderChange, LeaderFailure, LeasesOptions, LoadArguments, ReturnOptions,
    ScaleOptions, SteadyOptions, StopCondition, Target, Workload,
};
use crate::page::PageOptions;
use crate::requests::{KEYS, MANY_KEYS};
use crate::runaway::{Runaway, RunawayOptions};
use crate::server::ServerFeatures;

/// The limit of things that each need a process, and of those that each need memory or a timer.
const MAX_PROCESSES: u64 = 1000;
const MAX_COUNT: u64 = 10_000_000;
/// Each call of a runaway needs up to 1 MiB or 32 connections.
const MAX_RUNAWAY_CALLS: usize = 1000;
/// Servers accept requests of up to 1.5 MiB.
const MAX_OBJECT_BYTES: usize = 1_500_000;
/// The names of keys have nine digits.
const MAX_KEYS: u64 = 999_999_999;

const LOAD_OPTIONS: [&str; 7] =
    ["connections", "in-flight", "seconds", "total", "warm-up", "value-size", "auth"];

/// All options of a command line. Each command accepts some of them.
#[derive(Debug, Default)]
struct Arguments {
    /// Names and paths, as in [`CompareOptions`].
    servers: Vec<(Option<String>, PathBuf)>,
    members: Option<usize>,
    rounds: Option<usize>,
    dir: Option<PathBuf>,
    load: LoadArguments,
    endpoints: Option<Vec<String>>,
    pids: Vec<i32>,
    workloads: Option<Vec<Workload>>,
    no_fill: bool,
    features: ServerFeatures,
    targets: Option<Vec<Target>>,
    summary: bool,
    changes: Option<Vec<LeaderChange>>,
    leases: Option<usize>,
    ttl_seconds: Option<u64>,
    neighbours: usize,
    log: Option<PathBuf>,
    failure: Option<LeaderFailure>,
    every: Option<f64>,
    clients: Option<usize>,
    writes: Option<usize>,
    groups: Option<usize>,
    rate: Option<u32>,
    runaways: Option<Vec<Runaway>>,
    max_growth_mib: Option<u64>,
    same_address: bool,
    parts: Option<Vec<Part>>,
    feature_parts: Option<Vec<features::Part>>,
    objects: Option<usize>,
    versions: Option<usize>,
    small_keys: Option<usize>,
    limits_mib: Option<Vec<usize>>,
    cores: Option<Vec<usize>>,
    file: Option<PathBuf>,
    sections: Option<Vec<String>>,
}

/// The options that a command accepts, and the function that creates it from them.
type CommandSpec = (&'static [&'static str], fn(Arguments) -> anyhow::Result<Command>);

/// Parses the command line.
pub(crate) fn parse(mut parser: lexopt::Parser) -> anyhow::Result<Command> {
    let command = match parser.next()? {
        Some(Value(word)) => word.string()?,
        Some(Long("help") | Short('h')) | None => return Ok(Command::Help),
        Some(other) => return Err(other.unexpected().into()),
    };
    let (accepted, create) = command_spec(&command)?;
    let takes_load = matches!(command.as_str(), "run" | "compare" | "scale");
    let takes_servers = !matches!(command.as_str(), "run" | "neighbour");
    let is_accepted = |name: &str| {
        accepted.contains(&name)
            || takes_load && LOAD_OPTIONS.contains(&name)
            || takes_servers && ["pintle", "etcd"].contains(&name)
    };
    let mut arguments = Arguments::default();
    while let Some(argument) = parser.next()? {
        match argument {
            Long("help") | Short('h') => return Ok(Command::Help),
            Long(name) if is_accepted(name) => {
                let name = name.to_owned();
                arguments.parse_option(&name, &mut parser)?;
            }
            other => return Err(other.unexpected().into()),
        }
    }
    if takes_servers && arguments.servers.is_empty() {
        bail!("name at least one server with --pintle or --etcd");
    }
    create(arguments)
}

fn command_spec(name: &str) -> anyhow::Result<CommandSpec> {
    Ok(match name {
        "run" => (&["endpoint", "pid", "workload", "no-fill", "keys"], run),
        "compare" => (&COMPARE_OPTIONS, compare),
        "leases" => (&LEASES_OPTIONS, leases),
        "neighbour" => (&[], |_| Ok(Command::Neighbour)),
        "failover" => (&["members", "rounds", "dir", "loss"], failover),
        "bounded" => (&["members", "dir", "value-size", "seconds", "every"], bounded),
        "resume" => (&CATCH_UP_OPTIONS, |arguments| catch_up(arguments, CatchUpCase::Resume)),
        "replay" => (&CATCH_UP_OPTIONS, |arguments| catch_up(arguments, CatchUpCase::Replay)),
        "steady" => (&STEADY_OPTIONS, |arguments| steady(arguments).map(Command::Steady)),
        "console" => (&STEADY_OPTIONS, |arguments| steady(arguments).map(Command::Console)),
        "learners" => (&LEARNERS_OPTIONS, |arguments| steady(arguments).map(Command::Learners)),
        "backups" => (&STEADY_OPTIONS, |arguments| steady(arguments).map(Command::Backups)),
        "day" => (&["baseline", "tls", "seconds", "rounds", "dir"], day),
        "features" => (&["features", "dir"], features),
        "scale" => (&["rounds", "dir", "keys"], scale),
        "return" => (&["members", "rounds", "dir", "value-size", "total"], return_to_cluster),
        "limits" => (&["members", "limits", "cores", "dir"], limits),
        "large" => (&LARGE_OPTIONS, large),
        "runaway" => (&RUNAWAY_OPTIONS, runaway),
        "page" => (&["file", "sections"], page),
        _ => bail!("unknown command {name}"),
    })
}

const COMPARE_OPTIONS: [&str; 12] = [
    "baseline",
    "keys",
    "members",
    "tls",
    "delay",
    "target",
    "summary",
    "neighbours",
    "rounds",
    "workloads",
    "dir",
    "log",
];
const LEASES_OPTIONS: [&str; 9] =
    ["members", "tls", "delay", "target", "change", "leases", "ttl", "rounds", "dir"];
const LEARNERS_OPTIONS: [&str; 5] = ["rounds", "dir", "value-size", "rate", "seconds"];
const LARGE_OPTIONS: [&str; 10] = [
    "members",
    "parts",
    "objects",
    "value-size",
    "versions",
    "rate",
    "seconds",
    "writes",
    "small-keys",
    "dir",
];
const STEADY_OPTIONS: [&str; 6] = ["rounds", "dir", "keys", "value-size", "rate", "seconds"];
const RUNAWAY_OPTIONS: [&str; 8] =
    ["members", "target", "runaways", "in-flight", "seconds", "max-growth", "same-address", "dir"];
const CATCH_UP_OPTIONS: [&str; 6] = ["clients", "writes", "groups", "value-size", "rounds", "dir"];

impl Arguments {
    fn parse_option(&mut self, name: &str, parser: &mut lexopt::Parser) -> anyhow::Result<()> {
        match name {
            // These have no value.
            "auth" => self.load.auth = true,
            "no-fill" => self.no_fill = true,
            "tls" => self.features.tls = true,
            "summary" => self.summary = true,
            "same-address" => self.same_address = true,
            _ => {
                let value = parser.value()?;
                self.parse_value(name, &value).with_context(|| format!("--{name}"))?;
            }
        }
        Ok(())
    }

    fn parse_value(&mut self, name: &str, value: &OsString) -> anyhow::Result<()> {
        match name {
            "pintle" => self.servers.push((Some("pintle".to_owned()), value.into())),
            "etcd" => self.servers.push((None, value.into())),
            "baseline" => {
                let runs = baseline::NAMES.map(|name| (Some(name.to_owned()), value.into()));
                self.servers.extend(runs);
            }
            "dir" => self.dir = Some(value.into()),
            "file" => self.file = Some(value.into()),
            "sections" => self.sections = Some(words(value)?),
            "log" => self.log = Some(value.into()),
            "members" => self.members = Some(number(value, 1..=MAX_PROCESSES)?),
            "rounds" => self.rounds = Some(number(value, 1..=MAX_COUNT)?),
            "neighbours" => self.neighbours = number(value, 0..=MAX_PROCESSES)?,
            "clients" => self.clients = Some(number(value, 1..=MAX_COUNT)?),
            "writes" => self.writes = Some(number(value, 1..=MAX_KEYS)?),
            "objects" => self.objects = Some(number(value, 1..=MAX_KEYS)?),
            "versions" => self.versions = Some(number(value, 1..=MAX_KEYS)?),
            "small-keys" => self.small_keys = Some(number(value, 1..=MAX_KEYS)?),
            "limits" => self.limits_mib = Some(numbers(value, 32..=1 << 20)?),
            "cores" => self.cores = Some(numbers(value, 1..=1024)?),
            "parts" => self.parts = Some(choices(value, &Part::ALL, Part::name)?),
            "features" => self.feature_parts = Some(choices(value, features::PARTS, |it| it.name)?),
            "groups" => self.groups = Some(number(value, 1..=MAX_COUNT)?),
            "rate" => self.rate = Some(number(value, 1..=MAX_COUNT)?),
            "every" => self.every = Some(seconds(value)?),
            "connections" => self.load.connections = Some(number(value, 0..=MAX_COUNT)?),
            "in-flight" => self.load.in_flight = Some(number(value, 0..=MAX_COUNT)?),
            "seconds" => self.load.seconds = Some(seconds(value)?),
            "warm-up" => self.load.warm_up = Some(seconds(value)?),
            "total" => self.load.total = Some(number(value, 1..=u64::MAX)?),
            "keys" => self.load.keys = Some(number(value, 0..=MAX_KEYS)?),
            "value-size" => self.load.value_size = Some(number(value, 0..=1 << 30)?),
            "leases" => self.leases = Some(number(value, 1..=MAX_COUNT)?),
            "ttl" => self.ttl_seconds = Some(number(value, 2..=86_400)?),
            "delay" => self.features.delay = delay(value)?,
            "target" => self.targets = Some(choices(value, &Target::ALL, Target::name)?),
            "runaways" => self.runaways = Some(choices(value, &Runaway::ALL, Runaway::name)?),
            "max-growth" => self.max_growth_mib = Some(number(value, 1..=MAX_COUNT)?),
            "change" => {
                self.changes = Some(choices(value, &LeaderChange::ALL, LeaderChange::name)?)
            }
            "endpoint" => self.endpoints = Some(words(value)?),
            "pid" => {
                let list = value.clone().string()?;
                self.pids = list.split(',').map(str::parse).collect::<Result<_, _>>()?;
            }
            "workload" | "workloads" => {
                let names = value.clone().string()?;
                let workloads = names.split(',').map(Workload::parse).collect::<Result<_, _>>()?;
                self.workloads = Some(workloads);
            }
            "loss" => {
                self.failure = Some(match value.clone().string()?.as_str() {
                    "kill" => LeaderFailure::Kill,
                    "hang" => LeaderFailure::Hang,
                    "drop" => LeaderFailure::Drop,
                    other => bail!("must be kill, hang or drop, not {other}"),
                });
            }
            _ => unreachable!("no command accepts --{name}"),
        }
        Ok(())
    }

    fn rounds_or(&self, default: usize) -> usize {
        self.rounds.unwrap_or(default)
    }

    fn directory(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    /// Returns the number of members of a cluster that loses one of them.
    fn members_with_one_lost(&self) -> anyhow::Result<usize> {
        match self.members.unwrap_or(3) {
            0..3 => bail!(
                "--members must be 3 or more: a smaller cluster has no quorum without one of them"
            ),
            members => Ok(members),
        }
    }

    fn keys_or(&self, default: u64) -> anyhow::Result<u64> {
        match self.load.keys.unwrap_or(default) {
            0..KEYS => bail!("--keys must be {KEYS} or more"),
            keys => Ok(keys),
        }
    }

    fn time_or(&self, default: f64) -> Duration {
        Duration::from_secs_f64(self.load.seconds.unwrap_or(default))
    }
}

fn run(arguments: Arguments) -> anyhow::Result<Command> {
    let workload = match arguments.workloads.as_deref() {
        None => Workload::Put,
        Some([workload]) => *workload,
        Some(_) => bail!("--workload must be one workload"),
    };
    let mut load = arguments.load.load_options(workload);
    check_keys(workload, load.keys)?;
    load.endpoints = arguments.endpoints.unwrap_or(load.endpoints);
    (load.pids, load.fill) = (arguments.pids, !arguments.no_fill);
    Ok(Command::Run(load))
}

fn check_keys(workload: Workload, keys: u64) -> anyhow::Result<()> {
    let (name, min_keys) = (workload.name(), workload.min_keys());
    if keys < min_keys {
        bail!("--keys must be {min_keys} or more for {name}, not {keys}");
    }
    Ok(())
}

fn compare(arguments: Arguments) -> anyhow::Result<Command> {
    let members = arguments.members.unwrap_or(1);
    let targets = arguments.targets.clone().unwrap_or_else(|| vec![Target::All]);
    if members == 1 && (targets.contains(&Target::Follower) || !arguments.features.delay.is_zero())
    {
        bail!("--delay and --target follower need several members; add --members 3");
    }
    if arguments.summary && arguments.servers.len() < 2 {
        bail!("--summary prints ratios; name at least two servers");
    }
    let workloads = arguments.workloads.clone().unwrap_or_else(|| Workload::ALL_V3.to_vec());
    for &workload in &workloads {
        check_keys(workload, arguments.load.load_options(workload).keys)?;
    }
    Ok(Command::Compare(CompareOptions {
        members,
        features: arguments.features,
        targets,
        summary: arguments.summary,
        neighbours: arguments.neighbours,
        rounds: arguments.rounds_or(3),
        dir: arguments.directory(),
        log: arguments.log,
        workloads,
        arguments: arguments.load,
        servers: arguments.servers,
    }))
}

fn failover(arguments: Arguments) -> anyhow::Result<Command> {
    Ok(Command::Failover(FailoverOptions {
        members: arguments.members_with_one_lost()?,
        rounds: arguments.rounds_or(20),
        failure: arguments.failure.unwrap_or(LeaderFailure::Kill),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn leases(arguments: Arguments) -> anyhow::Result<Command> {
    let targets = match arguments.targets.as_deref() {
        Some(targets) if !targets.contains(&Target::All) => targets,
        _ => &[Target::Leader, Target::Follower],
    };
    let changes = arguments.changes.as_deref().unwrap_or(&LeaderChange::ALL);
    let cases = changes.iter().flat_map(|change| targets.iter().map(|target| (*change, *target)));
    let cases: Vec<_> =
        cases.filter(|case| *case != (LeaderChange::Hang, Target::Leader)).collect();
    if cases.is_empty() {
        bail!("a leader that hangs cannot answer its client; use --target follower");
    }
    Ok(Command::Leases(LeasesOptions {
        members: arguments.members_with_one_lost()?,
        features: arguments.features,
        leases: arguments.leases.unwrap_or(10_000),
        ttl: Duration::from_secs(arguments.ttl_seconds.unwrap_or(10)),
        cases,
        rounds: arguments.rounds_or(1),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn bounded(arguments: Arguments) -> anyhow::Result<Command> {
    if arguments.servers.len() != 1 {
        bail!("name one server with --pintle or --etcd");
    }
    Ok(Command::Bounded(BoundedOptions {
        members: arguments.members_with_one_lost()?,
        time: arguments.time_or(300.0),
        every: Duration::from_secs_f64(arguments.every.unwrap_or(10.0)),
        value_size: arguments.load.value_size.unwrap_or(256),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn catch_up(arguments: Arguments, case: CatchUpCase) -> anyhow::Result<Command> {
    let default_writes = if case == CatchUpCase::Resume { 500_000 } else { 300_000 };
    let writes = arguments.writes.unwrap_or(default_writes);
    let (clients, groups) = (arguments.clients.unwrap_or(1000), arguments.groups.unwrap_or(100));
    if groups > writes {
        bail!("--groups must be at most --writes ({writes}), not {groups}");
    }
    Ok(Command::CatchUp(CatchUpOptions {
        case,
        clients,
        writes,
        groups,
        value_size: arguments.load.value_size.unwrap_or(64),
        rounds: arguments.rounds_or(1),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn steady(arguments: Arguments) -> anyhow::Result<SteadyOptions> {
    Ok(SteadyOptions {
        keys: arguments.keys_or(MANY_KEYS)?,
        value_size: arguments.load.value_size.unwrap_or(256),
        rate: arguments.rate.unwrap_or(1000),
        time: arguments.time_or(5.0),
        rounds: arguments.rounds_or(3),
        dir: arguments.directory(),
        servers: arguments.servers,
    })
}

fn day(arguments: Arguments) -> anyhow::Result<Command> {
    Ok(Command::Day(DayOptions {
        tls: arguments.features.tls,
        time: arguments.time_or(20.0),
        rounds: arguments.rounds_or(3),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn scale(arguments: Arguments) -> anyhow::Result<Command> {
    Ok(Command::Scale(ScaleOptions {
        keys: arguments.keys_or(3_000_000)?,
        rounds: arguments.rounds_or(1),
        dir: arguments.directory(),
        load: arguments.load.load_options(Workload::Put),
        servers: arguments.servers,
    }))
}

fn return_to_cluster(arguments: Arguments) -> anyhow::Result<Command> {
    let mut load = arguments.load.load_options(Workload::Put);
    load.value_size = arguments.load.value_size.unwrap_or(10_000);
    load.until = StopCondition::Requests(arguments.load.total.unwrap_or(20_000));
    load.warm_up = Duration::ZERO;
    Ok(Command::Return(ReturnOptions {
        members: arguments.members_with_one_lost()?,
        rounds: arguments.rounds_or(3),
        dir: arguments.directory(),
        load,
        servers: arguments.servers,
    }))
}

fn features(arguments: Arguments) -> anyhow::Result<Command> {
    let dir = arguments.directory();
    let (pintle, etcds): (Vec<_>, Vec<_>) =
        arguments.servers.into_iter().partition(|it| it.0.is_some());
    let Ok([(_, pintle)]) = <[_; 1]>::try_from(pintle) else { bail!("name one --pintle") };
    let etcds = etcds.into_iter().map(|(_, program)| program).collect();
    let parts = arguments.feature_parts.unwrap_or_else(|| features::PARTS.to_vec());
    Ok(Command::Features(FeaturesOptions { pintle, etcds, parts, dir }))
}

fn large(arguments: Arguments) -> anyhow::Result<Command> {
    let members = arguments.members.unwrap_or(3);
    let is_possible = |part: &Part| *part != Part::Return || members >= 3;
    let possible_parts = Part::ALL.into_iter().filter(is_possible).collect();
    let parts = arguments.parts.clone().unwrap_or(possible_parts);
    if !parts.iter().all(is_possible) {
        bail!("--parts return needs a quorum without one member; use --members 3");
    }
    let objects = arguments.objects.unwrap_or(100_000);
    let versions = arguments.versions.unwrap_or(objects.min(6000));
    if versions > objects {
        bail!("--versions must be at most --objects ({objects}), not {versions}");
    }
    let value_size = arguments.load.value_size.unwrap_or(20_000);
    if value_size > MAX_OBJECT_BYTES {
        bail!("--value-size must be at most {MAX_OBJECT_BYTES}, not {value_size}");
    }
    Ok(Command::Large(LargeOptions {
        members,
        parts,
        objects,
        value_size,
        versions,
        writes: arguments.writes.unwrap_or(20_000),
        small_keys: arguments.small_keys.unwrap_or(1_500_000),
        rate: arguments.rate.unwrap_or(300),
        time: arguments.time_or(30.0),
        dir: arguments.directory(),
        servers: arguments.servers,
    }))
}

fn limits(arguments: Arguments) -> anyhow::Result<Command> {
    let (pintle, etcd) = match &arguments.servers[..] {
        [(Some(_), pintle)] => (pintle, None),
        [(Some(_), pintle), (None, etcd)] | [(None, etcd), (Some(_), pintle)] => {
            (pintle, Some(etcd))
        }
        _ => bail!("name one server with --pintle, and at most one with --etcd"),
    };
    Ok(Command::Limits(LimitsOptions {
        pintle: pintle.clone(),
        etcd: etcd.cloned(),
        dir: arguments.directory(),
        members: arguments.members.map_or_else(|| vec![1, 3], |members| vec![members]),
        limits_mib: arguments.limits_mib.unwrap_or_else(|| vec![128, 512, 2048]),
        cores: arguments.cores.unwrap_or_else(|| vec![2, 64, 192]),
    }))
}

fn runaway(arguments: Arguments) -> anyhow::Result<Command> {
    let members = arguments.members.unwrap_or(1);
    let target = match arguments.targets.as_deref() {
        None => Target::All,
        Some([Target::Follower]) if members == 1 => {
            bail!("--target follower needs several members; add --members 3")
        }
        Some([target]) => *target,
        Some(_) => bail!("--target must be one of all, leader and follower"),
    };
    let in_flight = arguments.load.in_flight.unwrap_or(32);
    if !(1..=MAX_RUNAWAY_CALLS).contains(&in_flight) {
        bail!("--in-flight must be between 1 and {MAX_RUNAWAY_CALLS}, not {in_flight}");
    }
    Ok(Command::Runaway(RunawayOptions {
        members,
        target,
        in_flight,
        time: arguments.time_or(10.0),
        max_growth_mib: arguments.max_growth_mib.unwrap_or(1024),
        same_address: arguments.same_address,
        dir: arguments.directory(),
        runaways: arguments.runaways.unwrap_or_else(|| Runaway::ALL.to_vec()),
        servers: arguments.servers,
    }))
}

fn page(arguments: Arguments) -> anyhow::Result<Command> {
    let ([(Some(_), pintle), (None, etcd)] | [(None, etcd), (Some(_), pintle)]) =
        &arguments.servers[..]
    else {
        bail!("name one server with --pintle, and one with --etcd");
    };
    Ok(Command::Page(PageOptions {
        file: arguments.file.unwrap_or_else(|| "docs/reference/benchmarks.md".into()),
        pintle: pintle.clone(),
        etcd: etcd.clone(),
        sections: arguments.sections,
    }))
}

/// Parses a comma-separated list.
fn words(value: &OsString) -> anyhow::Result<Vec<String>> {
    Ok(value.clone().string()?.split(',').map(str::to_owned).collect())
}

fn seconds(value: &OsString) -> anyhow::Result<f64> {
    let seconds: f64 = value.parse()?;
    if !(0.0..=86_400.0).contains(&seconds) {
        bail!("a time must be between 0 and 86400 seconds, not {seconds}");
    }
    Ok(seconds)
}

fn number<T: TryFrom<u64>>(value: &OsString, range: RangeInclusive<u64>) -> anyhow::Result<T> {
    let number: u64 = value.parse()?;
    let valid = T::try_from(number).ok().filter(|_| range.contains(&number));
    let (min, max) = range.into_inner();
    valid.with_context(|| format!("must be between {min} and {max}, not {number}"))
}

/// Parses a comma-separated list of numbers.
fn numbers(value: &OsString, range: RangeInclusive<u64>) -> anyhow::Result<Vec<usize>> {
    value.to_string_lossy().split(',').map(|word| number(&word.into(), range.clone())).collect()
}

fn delay(value: &OsString) -> anyhow::Result<Duration> {
    let text = value.to_string_lossy();
    let in_unit = |(unit, per_second): (&str, f64)| {
        Some(text.strip_suffix(unit)?.parse::<f64>().ok()? / per_second)
    };
    match [("us", 1e6), ("ms", 1e3), ("s", 1.0)].into_iter().find_map(in_unit) {
        Some(seconds @ 0.0..=0.5) => Ok(Duration::from_secs_f64(seconds)),
        None if text == "0" => Ok(Duration::ZERO),
        _ => bail!("must be a time with a unit, between 0ms and 500ms, not {text}"),
    }
}

/// Parses a comma-separated list of names.
fn choices<T: Copy>(
    value: &OsString,
    all: &[T],
    name: fn(T) -> &'static str,
) -> anyhow::Result<Vec<T>> {
    let names: Vec<_> = all.iter().copied().map(name).collect();
    let find = |word: &str| match names.iter().position(|name| *name == word) {
        Some(at) => Ok(all[at]),
        None => bail!("must be one of {}, not {word}", names.join(", ")),
    };
    value.to_string_lossy().split(',').map(find).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::options::{Command, Target};

    fn parse(line: &str) -> anyhow::Result<Command> {
        super::parse(lexopt::Parser::from_args(line.split(' ')))
    }

    #[test]
    fn unusable_values_are_refused_with_the_name_of_their_option() {
        for line in [
            "run --keys 0",
            "run --workload range-1000 --keys 200",
            "run --workload range-limited --keys 999",
            "run --total 0",
            "run --seconds NaN",
            "run --value-size 18446744073709551615",
            "steady --etcd e --rate 0",
            "steady --etcd e --rate 2000000000",
            "replay --etcd e --groups 0",
            "compare --etcd e --members 0",
            "compare --etcd e --target follower",
            "compare --etcd e --members 3 --delay 10",
            "compare --etcd e --members 3 --delay -1ms",
            "leases --etcd e --ttl 0",
            "limits --pintle p --cores 2,0",
            "page --pintle p",
            "large --etcd e --objects 0",
            "large --etcd e --objects 10 --versions 11",
            "large --etcd e --value-size 2000000",
            "large --etcd e --members 1 --parts return",
            "runaway --etcd e --in-flight 0",
            "runaway --etcd e --runaways sorted,nosuch",
            "runaway --etcd e --target follower",
            "leases --etcd e --change hang --target leader",
        ] {
            let error = format!("{:#}", parse(line).expect_err(line));
            let option = line.rsplit(' ').nth(1).expect("the line ends with an option");
            assert!(error.contains(option), "{line}: {error}");
        }
    }

    #[test]
    fn a_comparison_takes_a_delay_and_targets() {
        let command = parse("compare --etcd e --members 3 --delay 10ms --target leader,follower");
        let Ok(Command::Compare(options)) = command else { panic!("{command:?}") };
        assert_eq!(options.features.delay, Duration::from_millis(10));
        assert_eq!(options.targets, [Target::Leader, Target::Follower]);
    }
}
