//! Options and statistics of cluster simulations.

use std::time::Duration;

use pintle_env::Random;

use super::backups::BackupReport;
use super::cases::CaseCounts;
use super::host::options;
use crate::check::LeaseTolerance;

/// The options of a run.
#[derive(Debug, Clone, Copy)]
pub struct ClusterPlan {
    /// The simulated time with faults.
    pub time: Duration,
    /// The initial number of members. `None`: a random number.
    pub members: Option<usize>,
    /// The kind of faults.
    pub scenario: Scenario,
    /// Whether there are also clients and watchers of the v2 API.
    pub uses_v2: bool,
    /// Whether bits of the db files flip, too.
    pub flips_bits: bool,
    /// Whether the members have `--data-checksums`.
    pub has_checksums: bool,
    /// Whether the members make backups, from which random points are restored at the end.
    pub makes_backups: bool,
    /// Whether the members have different values of `--leader-priority`.
    pub has_priorities: bool,
    /// Whether the members have `--move-clients`.
    pub moves_clients: bool,
    /// Whether wall clocks are 30 days ahead, or start at the same time again. Not with the v2 API,
    /// whose keys expire by these clocks.
    pub has_wrong_wall_clocks: bool,
    /// The way in which members find their cluster, and the data that they lose.
    pub healing: Healing,
    /// Whether members that heal have `--auto-rejoin`. Without it, no data is destroyed.
    pub auto_rejoin: bool,
    /// Whether the members use the mechanisms for large stores.
    pub has_large_store: bool,
    /// Whether the cluster keeps two learners, which serve a part of the clients.
    pub has_serving_learners: bool,
    /// Whether members that heal have the options of the Helm chart.
    pub has_chart_options: bool,
    /// Whether they have `--max-voters`, so that later machines stay learners.
    pub limits_voters: bool,
    /// The last action of the operator, if the members have `--auto-rejoin`.
    pub ending: Option<Ending>,
    /// A planted bug, to test the checkers.
    pub bug: Option<ClusterBug>,
}

impl Default for ClusterPlan {
    fn default() -> Self {
        Self {
            time: Duration::from_secs(25),
            members: None,
            scenario: Scenario::RandomFaults,
            uses_v2: false,
            flips_bits: false,
            has_checksums: true,
            makes_backups: false,
            has_priorities: false,
            moves_clients: false,
            has_wrong_wall_clocks: false,
            healing: Healing::Off,
            auto_rejoin: false,
            has_large_store: false,
            has_serving_learners: false,
            has_chart_options: false,
            limits_voters: false,
            ending: None,
            bug: None,
        }
    }
}

impl ClusterPlan {
    /// Returns the plan with random faults in which a seed chooses all options.
    pub fn mixed(seed: u64) -> Self {
        let mut random = Random::new(seed.rotate_left(32));
        let healing = match random.below(10) {
            0..3 => Healing::Off,
            3..9 => Healing::MinorityLoss,
            _ => Healing::MajorityLoss,
        };
        let (heals, has_checksums) = (healing != Healing::Off, random.chance(3, 4));
        Self {
            members: heals.then(|| [3, 3, 5][random.index(3)]),
            uses_v2: random.chance(1, 2),
            // In runs with healing, `data_loss` flips the bits instead.
            flips_bits: !heals && has_checksums && random.chance(1, 4),
            has_checksums,
            makes_backups: random.chance(1, 3),
            has_priorities: random.chance(1, 2),
            has_wrong_wall_clocks: random.chance(1, 2),
            healing,
            auto_rejoin: heals && random.chance(7, 8),
            moves_clients: random.chance(1, 2),
            has_large_store: random.chance(1, 2),
            has_serving_learners: random.chance(1, 4),
            has_chart_options: random.chance(1, 2),
            limits_voters: random.chance(1, 3),
            ending: Some(Ending::ALL[random.index(Ending::ALL.len())]),
            ..Self::default()
        }
    }

    /// Returns the options that all members have in common.
    pub(super) fn options(&self, random: &mut Random, members: usize) -> pintle_node::Options {
        let mut common = options(random, members);
        common.protections.scrub_interval = Some(Duration::from_secs(3));
        common.protections.data_checksums = self.has_checksums;
        common.protections.move_clients = self.moves_clients;
        common.protections.slow_leader_transfer = self.bug != Some(ClusterBug::SlowLeaderStays);
        if self.uses_v2 {
            common.enable_v2 = true;
            common.v2_history_len = [15, 60, 250][random.index(3)];
        }
        if self.healing != Healing::Off {
            (common.rejoin.is_automatic, common.max_learners) =
                (self.auto_rejoin, 1 + random.index(2));
            common.max_learners += if self.limits_voters { 3 } else { 0 };
        }
        if self.auto_rejoin && self.has_chart_options {
            (common.rejoin.if_removed, common.rejoin.strict_membership) = (true, true);
            // The chart's five minutes would outlast the run.
            common.rejoin.delay = Duration::from_secs(3);
        }
        if self.has_serving_learners {
            common.learner_serves_clients = true;
            common.max_learners += super::serving_learners::LEARNERS;
        }
        if self.has_large_store {
            super::large_store::set_options(&mut common, random);
        }
        common
    }

    /// Returns the `--leader-priority` of a member.
    pub(super) fn priority(&self, random: &mut Random) -> i64 {
        if self.has_priorities { [0, 0, 1, 5][random.index(4)] } else { 0 }
    }
}

/// The way in which members find their cluster, and the data that they lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Healing {
    /// An operator adds, promotes and removes members. No data is lost.
    Off,
    /// Members form, join and heal by themselves. A quorum always keeps its data.
    MinorityLoss,
    /// The same, but only one member is sure to keep its data. The others may wait for ever.
    MajorityLoss,
}

/// An action of the operator after the checks of the clients' histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// A voter that has missed writes starts with `--force-new-cluster`.
    Force,
    /// All founders but one are restored from a snapshot, and that one returns.
    Restore,
    /// All founders are wiped, while later members run.
    Reinstall,
    /// The founders form a cluster without their volumes. One heals in it, and its volume returns.
    NoVolumes,
    /// An older copy of a voter's machine starts beside it.
    Copy,
    /// A voter starts with an older copy of its volume.
    Rollback,
    /// All learners are removed, `--max-learners` is lowered, and a voter is wiped.
    FewerLearners,
}

impl Ending {
    const ALL: [Self; 7] = [
        Self::Force,
        Self::Restore,
        Self::Reinstall,
        Self::NoVolumes,
        Self::Copy,
        Self::Rollback,
        Self::FewerLearners,
    ];
}

/// The faults of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Random faults.
    RandomFaults,
    /// No faults.
    NoFaults,
    /// The link between the leader and one follower breaks repeatedly, and is restored at once. The
    /// leader must not change.
    FlappingLink,
    /// The leader and `others` other members crash together, and restart long after the next
    /// election. Links and disks have random speeds.
    LeaderCrashes { others: usize },
    /// One leader after the other is frozen, stalled, cut off, killed or replaced, while a client
    /// holds many leases.
    LeaderFaults,
    /// The disk of the leader is slow or stalled, or all disks are slow.
    SlowDisks,
    /// The power fails while a member has applied entries that it has not synced.
    ApplyAhead,
}

impl Scenario {
    /// Returns whether the leader must not change.
    pub(super) fn is_stable(self) -> bool {
        matches!(self, Self::NoFaults | Self::FlappingLink)
    }
}

/// Bugs that can be planted to test the checkers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterBug {
    /// Disks do not sync logs but report success.
    UnsyncedLog,
    /// Refused votes arrive as granted ones.
    RefusalsAsVotes,
    /// Responses to appends arrive with an index that is too high.
    TooHighAppendResponse,
    /// A follower acknowledges entries before it has synced them.
    EarlyAcknowledgement,
    /// The db file is committed although the log has not synced its entries.
    CommitBeforeSync,
    /// The same, but only if the log has synced other entries with those indexes.
    CommitTrustsReplacedEntries,
    /// Members take a proposal in any term, although they promise otherwise.
    NoFence,
    /// One member receives altered entries.
    AlteredEntries,
    /// Linearizable reads are answered without a read barrier.
    NoReadBarrier,
    /// The same, but only at a learner that is cut off.
    CutOffLearnerReads,
    /// A learner that is cut off reports its data as current.
    FalseDataAge,
    /// Answers contain a wrong revision.
    WrongRevision,
    /// A watcher misses an event.
    DroppedEvent,
    /// A watcher receives an event twice.
    DuplicatedEvent,
    /// Clocks run four times as fast as expected.
    FastClock,
    /// Leases never expire.
    EndlessLease,
    /// The leader acknowledges a renewal while a checkpoint of its lease is not applied yet.
    IgnoresProposedCheckpoint,
    /// A forwarded renewal waits for the response of a leader that has been replaced.
    WaitsForOldLeader,
    /// One member skips an entry.
    SkippedApply,
    /// No messages are delivered after the last fault.
    NoMessagesDelivered,
    /// Snapshots for other members contain a wrong value of the v2 API.
    AlteredV2Snapshot,
    /// A watcher of the v2 API misses an event.
    DroppedV2Event,
    /// A watcher of the v2 API receives an event twice.
    DuplicatedV2Event,
    /// Linearizable reads of the v2 API are answered without a read barrier.
    NoV2ReadBarrier,
    /// The wall clock of one member is an hour ahead, so keys of the v2 API expire too early.
    WrongWallClock,
    /// A leader with a slow disk does not transfer its leadership.
    SlowLeaderStays,
    /// The others look quick to the leader although all disks are slow.
    OnlyLeaderIsSlow,
    /// Backups contain puts with other values.
    AlteredBackup,
    /// An uploader reports entries as restorable that it has not uploaded.
    FalseBackupHealth,
    /// A member that does not answer counts as empty.
    SilenceMeansEmpty,
    /// The member list shows no member as started, so one without data takes its old id.
    OldIdAgain,
    /// A member without data does not learn of `CORRUPT` alarms.
    HiddenAlarms,
    /// A clone believes that the requests for its original arrive at itself.
    CloneSeemsReached,
    /// A member that was removed does not learn of the id that has replaced it.
    HiddenReplacement,
    /// A forced member says that a quorum has removed the others.
    HiddenForce,
    /// A cluster that was formed again cannot be told from the first one.
    HiddenFounding,
    /// A restart of a container counts as the start of a new pod.
    EveryStartIsWanted,
    /// A founder without data does not notice the calls of later members.
    UnheardCalls,
    /// A restore gives the former ids again.
    RepeatedIds,
    /// A learner decides anew at each start whether it takes a vote.
    ForgottenRole,
}

/// The statistics of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClusterReport {
    /// A checksum over all messages, disk calls and answers.
    pub digest: u64,
    /// Steps of members.
    pub steps: u64,
    /// Steps after which a member delays new proposals.
    pub delays: u64,
    /// Committed entries.
    pub entries: u64,
    /// Terms with a leader.
    pub elections: u64,
    /// Delivered messages.
    pub messages: u64,
    /// Lost messages.
    pub lost_messages: u64,
    /// Answered requests.
    pub answers: u64,
    /// Unanswered requests.
    pub unanswered: u64,
    /// Unanswered requests that were applied.
    pub unanswered_done: u64,
    /// Answered linearizable reads.
    pub reads: u64,
    /// Answered lease renewals.
    pub renewals: u64,
    /// Expired leases.
    pub expired: u64,
    /// Received watch events.
    pub events: u64,
    /// Reconnected watchers.
    pub resumed: u64,
    /// Committed compactions.
    pub compactions: u64,
    /// Power cuts.
    pub power_cuts: u64,
    /// Crashes of processes only.
    pub kills: u64,
    /// Orderly stops.
    pub stops: u64,
    /// Pauses of processes.
    pub pauses: u64,
    /// Disk failures that ended a process.
    pub failures: u64,
    /// Stalled disks.
    pub stalls: u64,
    /// Network partitions.
    pub partitions: u64,
    /// Broken and restored links.
    pub flaps: u64,
    /// Changes of clocks.
    pub clocks: u64,
    /// Requested leader transfers.
    pub transfers: u64,
    /// Committed member changes.
    pub changes: u64,
    /// Installed snapshots.
    pub snapshots: u64,
    /// Answered writes of the v2 API.
    pub v2_writes: u64,
    /// Reads of the v2 API.
    pub v2_reads: u64,
    /// Events received by watchers of the v2 API.
    pub v2_events: u64,
    /// Requests of the v2 API for events that were cleared from the history.
    pub v2_cleared: u64,
    /// Expired keys of the v2 API.
    pub v2_expired: u64,
    /// The statistics of the backups.
    pub backups: BackupReport,
    /// Rare situations.
    pub cases: CaseCounts,
}

impl ClusterReport {
    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Self) {
        self.digest = self.digest.rotate_left(1) ^ other.digest;
        self.backups.add(&other.backups);
        self.cases.add(&other.cases);
        let own_counts = self.counts_mut();
        for (own_count, (_, other_count)) in own_counts.into_iter().zip(other.counts()) {
            *own_count += other_count;
        }
    }

    /// Returns all counters with their names.
    pub fn counts(&self) -> [(&'static str, u64); 32] {
        [
            ("steps", self.steps),
            ("delays of proposals", self.delays),
            ("entries", self.entries),
            ("elections", self.elections),
            ("messages", self.messages),
            ("lost messages", self.lost_messages),
            ("answers", self.answers),
            ("unanswered requests", self.unanswered),
            ("unanswered requests that were done", self.unanswered_done),
            ("reads", self.reads),
            ("renewals", self.renewals),
            ("expired leases", self.expired),
            ("events", self.events),
            ("resumed watchers", self.resumed),
            ("compactions", self.compactions),
            ("power cuts", self.power_cuts),
            ("kills", self.kills),
            ("stops", self.stops),
            ("pauses", self.pauses),
            ("failures", self.failures),
            ("stalls", self.stalls),
            ("partitions", self.partitions),
            ("flaps", self.flaps),
            ("changed clocks", self.clocks),
            ("transfers", self.transfers),
            ("changes", self.changes),
            ("snapshots", self.snapshots),
            ("writes of the v2 API", self.v2_writes),
            ("reads of the v2 API", self.v2_reads),
            ("events of the v2 API", self.v2_events),
            ("cleared events of the v2 API", self.v2_cleared),
            ("expired keys of the v2 API", self.v2_expired),
        ]
    }

    fn counts_mut(&mut self) -> [&mut u64; 32] {
        [
            &mut self.steps,
            &mut self.delays,
            &mut self.entries,
            &mut self.elections,
            &mut self.messages,
            &mut self.lost_messages,
            &mut self.answers,
            &mut self.unanswered,
            &mut self.unanswered_done,
            &mut self.reads,
            &mut self.renewals,
            &mut self.expired,
            &mut self.events,
            &mut self.resumed,
            &mut self.compactions,
            &mut self.power_cuts,
            &mut self.kills,
            &mut self.stops,
            &mut self.pauses,
            &mut self.failures,
            &mut self.stalls,
            &mut self.partitions,
            &mut self.flaps,
            &mut self.clocks,
            &mut self.transfers,
            &mut self.changes,
            &mut self.snapshots,
            &mut self.v2_writes,
            &mut self.v2_reads,
            &mut self.v2_events,
            &mut self.v2_cleared,
            &mut self.v2_expired,
        ]
    }
}

/// The mix of faults in a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct FaultMix {
    /// Weights in the order of [`Fault::ALL`].
    weights: [u64; Fault::ALL.len()],
    /// Average time between two faults.
    pub(super) pause_ms: u64,
    pub(super) clocks: ClockFaults,
    pub(super) changes_members: bool,
    /// Members change their options at restarts.
    pub(super) changes_options: bool,
}

/// The faults of clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClockFaults {
    Exact,
    Skewed,
    /// Clocks may also jump, which may expire any lease.
    Jumping,
}

/// The kinds of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Crash,
    Stop,
    Pause,
    Partition,
    Flap,
    LinkQuality,
    SlowDisk,
    FailingDisk,
    FullDisk,
    Clock,
    Transfer,
}

impl Fault {
    pub(super) const ALL: [Self; 11] = [
        Self::Crash,
        Self::Stop,
        Self::Pause,
        Self::Partition,
        Self::Flap,
        Self::LinkQuality,
        Self::SlowDisk,
        Self::FailingDisk,
        Self::FullDisk,
        Self::Clock,
        Self::Transfer,
    ];
}

impl FaultMix {
    /// Draws a random mix, which may omit some kinds.
    pub(super) fn random(random: &mut Random) -> Self {
        let weights = [(); Fault::ALL.len()].map(|()| [0, 1, 2, 6][random.index(4)]);
        let clocks =
            [ClockFaults::Exact, ClockFaults::Exact, ClockFaults::Skewed, ClockFaults::Jumping];
        Self {
            weights,
            pause_ms: [200, 700, 2500][random.index(3)],
            clocks: clocks[random.index(4)],
            changes_members: random.chance(1, 2),
            changes_options: random.chance(1, 4),
        }
    }

    pub(super) fn none() -> Self {
        Self {
            weights: [0; Fault::ALL.len()],
            pause_ms: 1000,
            clocks: ClockFaults::Exact,
            changes_members: false,
            changes_options: false,
        }
    }

    pub(super) fn choose(&self, random: &mut Random) -> Option<Fault> {
        let mut at = random.below(self.weights.iter().sum());
        Fault::ALL.into_iter().zip(self.weights).find_map(|(fault, weight)| {
            let hit = at < weight;
            at = at.saturating_sub(weight);
            hit.then_some(fault)
        })
    }

    pub(super) fn lease_tolerance(&self) -> LeaseTolerance {
        let (max_clock_speed, min_clock_speed) = match self.clocks {
            ClockFaults::Exact => (1.0, 1.0),
            ClockFaults::Skewed => (2.0, 0.5),
            ClockFaults::Jumping => (1e6, 0.5),
        };
        LeaseTolerance { max_clock_speed, min_clock_speed, max_overrun: Duration::from_secs(3600) }
    }
}
