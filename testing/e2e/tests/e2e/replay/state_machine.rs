//! Applies log entries to pintle's state, without raft and in one thread.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Random, RealDisk};
use pintle_mvcc::{Backend, CompactJob, CompactionProgress, KeyRange, Range};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::HashKvResponse;
use pintle_proto::raftpb::{ConfChange, ConfState, Entry, EntryType};
use pintle_state::{ConfChangeResult, Effect, EntryId, EntryRequest, MemberChange, Options, State};
use pintle_v2store::UnixTime;

pub(super) struct StateMachine {
    state: State,
    voters: Vec<u64>,
    compactions: VecDeque<CompactJob>,
    random: Random,
}

impl StateMachine {
    pub(super) fn open(db: &Path, random: Random) -> Self {
        let options = pintle_bolt::Options { no_sync: true, ..pintle_bolt::Options::default() };
        let backend =
            Backend::open(Arc::new(RealDisk), db, options).expect("the db file is created");
        // The minimum TTL for a heartbeat of 10 ms and an election timeout of 100 ms.
        let options =
            Options { min_lease_ttl: pintle_state::min_lease_ttl(10, 10), ..Options::default() };
        let state = State::open(backend, options).expect("the state is created");
        Self { state, voters: Vec::new(), compactions: VecDeque::new(), random }
    }

    /// Applies an entry, and then sometimes continues a compaction or commits.
    pub(super) fn apply(&mut self, entry: &Entry) {
        let at = EntryId { index: entry.index(), term: entry.term() };
        let data = Bytes::copy_from_slice(entry.data());
        if entry.r#type() == EntryType::EntryConfChange {
            self.change(at, &data);
            return;
        }
        match EntryRequest::read(&data).expect("the request is valid") {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => {
                let answered = self.random.chance(1, 2);
                let applied =
                    self.state.apply(at, &request, answered).expect("the entry is applied");
                if let Effect::Compaction(job) = applied.effect {
                    self.compactions.push_back(job);
                }
                // The client waited for this compaction, so etcd finished it before the next entry.
                if request.compaction.is_some_and(|compaction| compaction.physical) {
                    while self.compact() {}
                }
            }
            EntryRequest::V2(request) => {
                self.state.apply_v2(at, &request, UnixTime(request.time()));
            }
            EntryRequest::Empty => self.state.apply_empty(at),
        }
        if self.random.chance(1, 4) {
            self.compact();
        }
        if self.random.chance(1, 10) {
            self.commit();
        }
    }

    /// Returns the hash like the HashKV call.
    pub(super) fn hash_kv(&self, revision: i64) -> HashKvResponse {
        let hash =
            self.state.views().reader.hash_kv(revision).expect("the revision is not compacted");
        HashKvResponse {
            header: None,
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.revision,
        }
    }

    /// Returns whether there are no live keys at a revision.
    pub(super) fn is_empty_at(&self, revision: i64) -> bool {
        let all = KeyRange::From(Bytes::new());
        let ranged = self.state.views().reader.range(&Range { revision, ..Range::of(all) });
        ranged.expect("the revision is not compacted").count == 0
    }

    /// Finishes all compactions and commits.
    pub(super) fn finish(mut self) {
        while self.compact() {}
        self.commit();
    }

    /// Continues the oldest compaction. Returns false if there is none.
    fn compact(&mut self) -> bool {
        let limit = 1 + self.random.index(20);
        let Some(job) = self.compactions.front_mut() else { return false };
        if job.step(limit).expect("the compaction succeeds") == CompactionProgress::Done {
            self.compactions.pop_front();
        }
        true
    }

    fn commit(&mut self) {
        while self.state.seal() {
            self.state.views().backend.commit_sealed().expect("the commit succeeds");
        }
    }

    fn change(&mut self, at: EntryId, data: &Bytes) {
        let change = ConfChange::decode(data.clone()).expect("the conf change is valid");
        let changed = self.state.apply_conf_change(at, &change).expect("the conf change is valid");
        let ConfChangeResult::Accepted(MemberChange::Add(member)) = changed else {
            panic!("unexpected membership change {changed:?}");
        };
        self.voters.push(member.id.0);
        let conf_state = ConfState { voters: self.voters.clone(), ..ConfState::default() };
        self.state.set_conf_state(conf_state);
    }
}
