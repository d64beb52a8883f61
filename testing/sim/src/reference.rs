//! A state machine that applies the same entries and never crashes.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::SimDisk;
use pintle_mvcc::{Backend, CompactionProgress};
use pintle_proto::Message as _;
use pintle_proto::raftpb::{ConfChange, ConfState, Entry, EntryType};
use pintle_state::{Effect, EntryId, EntryRequest, State, V2Tree};
use pintle_v2store::{Snapshot, UnixTime};

use crate::check::without_member;
use crate::violation::{CheckResult, Checker, ensure};

pub(crate) struct Reference {
    state: State,
    /// The keys of the v2 API after each entry, beginning with index 0.
    v2_snapshots: Vec<Snapshot>,
}

impl Reference {
    /// Creates the empty state of a member with these options.
    pub(crate) fn new(member: &pintle_node::Options) -> CheckResult<Self> {
        let disk = Arc::new(SimDisk::new(0));
        let backend = Backend::open(disk, Path::new("/db"), pintle_bolt::Options::default());
        let backend = backend.map_err(reference_error)?;
        let options = pintle_state::Options {
            min_lease_ttl: pintle_state::min_lease_ttl(member.raft.election_ticks, 100),
            quota: pintle_state::QuotaBytes::from_flag(-1),
            v2_history_len: member.v2_history_len,
            ..pintle_state::Options::default()
        };
        let state = State::open(backend, options).map_err(reference_error)?;
        let v2_snapshots = vec![state.views().v2_tree.snapshot()];
        Ok(Self { state, v2_snapshots })
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> CheckResult {
        self.apply_entry(entry)?;
        self.v2_snapshots.push(self.state.views().v2_tree.snapshot());
        Ok(())
    }

    fn apply_entry(&mut self, entry: &Entry) -> CheckResult {
        let at = EntryId { index: entry.index(), term: entry.term() };
        let data = Bytes::copy_from_slice(entry.data());
        if entry.r#type() == EntryType::EntryConfChange {
            let change = ConfChange::decode(data).map_err(reference_error)?;
            self.state.apply_conf_change(at, &change).map_err(reference_error)?;
            let voters = vec![change.node_id()];
            self.state.set_conf_state(ConfState { voters, ..ConfState::default() });
            return Ok(());
        }
        match EntryRequest::read(&data).map_err(reference_error)? {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => {
                let applied = self.state.apply(at, &request, false).map_err(reference_error)?;
                if let Effect::Compaction(mut job) = applied.effect {
                    while job.step(1000).map_err(reference_error)? != CompactionProgress::Done {}
                }
            }
            EntryRequest::V2(request) => {
                self.state.apply_v2(at, &request, UnixTime(request.time()));
            }
            EntryRequest::Empty => self.state.apply_empty(at),
        }
        Ok(())
    }

    /// Compares the keys of the v2 API of a member at an index of the log: only their index, or
    /// also all nodes, events and statistics.
    pub(crate) fn check_v2_tree(
        &self,
        log_index: u64,
        tree: &V2Tree,
        is_complete: bool,
    ) -> CheckResult {
        let (expected, found) = (&self.v2_snapshots[log_index as usize], tree.snapshot());
        ensure(expected.index() == found.index(), Checker::State, || {
            let (expected, found) = (expected.index(), found.index());
            format!("index {found} of the v2 API after entry {log_index}, expected {expected}")
        })?;
        if !is_complete {
            return Ok(());
        }
        let (expected, found) = (comparable(expected), comparable(&found));
        ensure(expected == found, Checker::State, || {
            format!("keys of the v2 API after entry {log_index}: {found}, expected {expected}")
        })
    }

    /// Commits everything to the db file.
    pub(crate) fn flush(&mut self) -> CheckResult {
        while self.state.seal() {
            self.state.views().backend.commit_sealed().map_err(reference_error)?;
        }
        Ok(())
    }
}

/// Returns the contents of a snapshot file without the numbers that differ between members: the TTL
/// in events, and the statistics of reads.
fn comparable(snapshot: &Snapshot) -> String {
    let json = String::from_utf8_lossy(&snapshot.encode()).into_owned();
    // The statistics are at the end.
    let (keys, stats) = json.split_at(json.rfind("\"Stats\":").unwrap_or(json.len()));
    let of_reads = ["\"getsSuccess\":", "\"getsFail\":", "\"watchers\":"];
    let stats = of_reads.into_iter().fold(stats.to_owned(), |it, name| without_member(&it, name));
    without_member(keys, ",\"ttl\":") + &stats
}

fn reference_error(error: impl std::fmt::Display) -> (Checker, String) {
    (Checker::Hash, format!("the reference cannot apply the log: {error}"))
}
