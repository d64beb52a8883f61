//! Requests and watchers of the v2 API.

use std::time::Duration;

use pintle_proto::raftpb::Message;

use super::Cluster;
use super::clients::PendingRequest;
use super::event_queue::{Event, HostIndex};
use super::plan::ClusterBug;
use crate::check::{Timestamp, V2Answer, V2Operation, V2WatchRecord, check_v2_order};
use crate::member_clock::WALL_CLOCK_START;
use crate::model_reply::ModelReply;
use crate::v2_watcher::V2Watcher;
use crate::v2_workload::{V2Read, V2ReadResult};
use crate::violation::{CheckResult, Checker, ensure};

/// Maximum difference between the wall clocks of two hosts.
const MAX_WALL_CLOCK_DIFFERENCE: Duration = Duration::from_secs(3);

/// The number of steps of a member between two complete comparisons of its keys.
const STEPS_PER_COMPARISON: u64 = 125;

/// The observations of all clients.
#[derive(Debug, Default)]
pub(super) struct V2History {
    operations: Vec<V2Operation>,
    /// The ids of answered writes with their answers.
    writes: Vec<(u64, V2Answer)>,
    reads: Vec<V2ReadResult>,
    pub(super) watchers: Vec<ClusterV2Watcher>,
}

/// A watcher, and the host to which it was last connected.
#[derive(Debug)]
pub(super) struct ClusterV2Watcher {
    pub(super) watcher: V2Watcher,
    pub(super) at: Option<HostIndex>,
}

impl V2History {
    pub(super) fn new(watchers: Vec<V2Watcher>) -> Self {
        let watchers =
            watchers.into_iter().map(|watcher| ClusterV2Watcher { watcher, at: None }).collect();
        Self { watchers, ..Self::default() }
    }
}

impl Cluster {
    pub(super) fn record_v2_answer(
        &mut self,
        client: usize,
        called: Timestamp,
        id: Option<u64>,
        answer: V2Answer,
    ) {
        self.report.v2_writes += 1;
        if let Some(v2) = &mut self.clients[client].workload.v2 {
            v2.learn(&answer);
        }
        let index = answer.as_ref().map_or_else(|error| error.index, |event| event.index());
        self.v2.operations.push(V2Operation {
            called,
            returned: self.timestamp,
            index,
            is_change: answer.is_ok(),
            is_local: false,
        });
        self.v2.writes.extend(id.map(|id| (id, answer)));
    }

    /// Reads from a member at once.
    pub(super) fn read_v2(&mut self, client: usize, pending: &PendingRequest, read: V2Read) {
        self.timestamp += 1;
        let Some(member) = &self.hosts[pending.host].member else { return };
        let is_local = read.is_local;
        let result = read.run(&member.views().v2_tree);
        self.digest.record("v2 read", &[client as u64, result.index], &[]);
        self.report.v2_reads += 1;
        self.clients[client].answers += 1;
        self.v2.operations.push(V2Operation {
            called: pending.called,
            returned: self.timestamp,
            index: result.index,
            is_change: false,
            is_local,
        });
        self.v2.reads.push(result);
    }

    /// Connects a watcher to a random member. Sometimes it leaves a member that serves it well.
    pub(super) fn connect_v2_watcher(&mut self, watcher: usize) -> CheckResult {
        let members = if self.recovering { self.members() } else { Vec::new() };
        let at = match members.is_empty() {
            true => self.random.index(self.hosts.len()),
            false => members[self.random.index(members.len())],
        };
        let moves = self.random.chance(1, 3);
        let pause = Duration::from_millis(200 + self.random.below(3000));
        self.events.schedule_after(pause, Event::V2Watch { watcher });
        // Backups go on after the watchers were checked.
        let Some(watch) = self.v2.watchers.get_mut(watcher) else { return Ok(()) };
        if watch.watcher.is_connected() && !moves || !self.hosts[at].is_running() {
            return Ok(());
        }
        let Some(member) = &self.hosts[at].member else { return Ok(()) };
        watch.at = Some(at);
        watch.watcher.connect(&member.views().v2_tree)?;
        self.poll_v2_watchers(at)
    }

    pub(super) fn poll_v2_watchers(&mut self, host: HostIndex) -> CheckResult {
        let Some(member) = &self.hosts[host].member else { return Ok(()) };
        let tree = &member.views().v2_tree;
        for watch in self.v2.watchers.iter_mut().filter(|watch| watch.at == Some(host)) {
            let events = watch.watcher.poll(tree, self.timestamp)?;
            self.report.v2_events += events;
            let records = &mut watch.watcher.history.records;
            if events > 0 && self.report.v2_events > 50 {
                match self.plan.bug {
                    Some(ClusterBug::DroppedV2Event) => drop(records.pop()),
                    Some(ClusterBug::DuplicatedV2Event) => records.extend(records.last().cloned()),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Changes the wall clock of a host. It may go back.
    pub(super) fn change_wall_clock(&mut self, host: HostIndex) {
        if self.plan.uses_v2 {
            let ahead = self.events.now().as_micros() % MAX_WALL_CLOCK_DIFFERENCE.as_micros();
            let mut ahead = Duration::from_micros(ahead as u64);
            if self.plan.bug == Some(ClusterBug::WrongWallClock) && host == 0 {
                ahead += Duration::from_secs(3600);
            }
            self.hosts[host].clock.set_wall_clock(ahead);
        } else if self.plan.has_wrong_wall_clocks {
            let clock = &mut self.hosts[host].clock;
            match self.random.below(3) {
                0 => clock.set_wall_clock(Duration::ZERO),
                1 => clock.set_wall_clock(Duration::from_secs(30 * 24 * 3600)),
                _ => clock.reset_wall_clock(self.events.now()),
            }
        }
    }

    /// Alters a snapshot according to the planted bug.
    pub(super) fn apply_snapshot_bug(&self, mut message: Message) -> Message {
        if self.plan.bug == Some(ClusterBug::AlteredV2Snapshot)
            && let Some(data) = message.snapshot.as_mut().and_then(|it| it.data.as_mut())
        {
            // Values consist of a client and a number.
            let json = String::from_utf8_lossy(data).replace("\"Value\":\"1.", "\"Value\":\"2.");
            *data = json.into_bytes().into();
        }
        message
    }

    /// Compares the keys of a member after a step with those of a member that never crashed. Their
    /// indexes are compared after each step, everything else from time to time.
    pub(super) fn check_v2_keys(&mut self, host: HostIndex) -> CheckResult {
        if !self.plan.uses_v2 {
            return Ok(());
        }
        let latest = WALL_CLOCK_START + self.now() + MAX_WALL_CLOCK_DIFFERENCE;
        let expired_until = self.committed_state.v2_expired_until;
        ensure(expired_until <= latest.as_nanos() as i64, Checker::Lease, || {
            format!("keys of the v2 API have expired up to {expired_until}, it is {latest:?}")
        })?;
        let machine = &mut self.hosts[host];
        let Some(member) = &machine.member else { return Ok(()) };
        let is_complete = machine.steps_to_v2_comparison == 0;
        machine.steps_to_v2_comparison =
            machine.steps_to_v2_comparison.checked_sub(1).unwrap_or(STEPS_PER_COMPARISON);
        let tree = &member.views().v2_tree;
        self.committed_state.reference.check_v2_tree(member.applied().index, tree, is_complete)
    }

    /// Checks the observations of clients and watchers.
    pub(super) fn check_v2_history(&mut self, has_recovered: bool) -> CheckResult {
        let V2History { operations, writes, reads, watchers } = std::mem::take(&mut self.v2);
        let model = &self.committed_state.model.v2;
        for (id, answer) in writes {
            let expected = self.committed_state.expected_answer(id);
            let is_right = expected.is_some_and(
                |(reply, _)| matches!(reply, Ok(ModelReply::V2(reply)) if *reply == answer),
            );
            ensure(is_right, Checker::Acknowledged, || {
                format!("answered {answer:?}, the log has {expected:?}")
            })?;
        }
        reads.iter().try_for_each(|read| read.check(model))?;
        let records = || watchers.iter().flat_map(|watch| &watch.watcher.history.records);
        let seen = records().filter_map(|record| match record {
            V2WatchRecord::Event { at, event } => Some((*at, event.index())),
            V2WatchRecord::Cleared { .. } => None,
        });
        check_v2_order(&operations, seen)
            .map_err(|broken| (Checker::Linearizable, broken.to_string()))?;
        let is_cleared = |record: &&V2WatchRecord| matches!(record, V2WatchRecord::Cleared { .. });
        self.report.v2_cleared = records().filter(is_cleared).count() as u64;
        let is_expiry = |event: &str| event == "expire";
        let expired = model.changes.iter().filter(|change| is_expiry(change.event.action));
        self.report.v2_expired = expired.count() as u64;
        // Without a quorum, watchers may never get the last events.
        for watch in watchers.iter().filter(|_| has_recovered) {
            let checked = watch.watcher.history.check(&model.changes);
            checked.map_err(|broken| (Checker::Watch, broken.to_string()))?;
        }
        Ok(())
    }
}
