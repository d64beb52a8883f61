use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::RealDisk;
use pintle_mvcc::{Backend, CompactionProgress, KvFields};
use pintle_proto::Message;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::raftpb::{ConfChange, ConfState, Entry, EntryType};
use pintle_state::{
    ApplyResult, ConfChangeResult, Effect, EntryId, EntryRequest, MemberChange, Options, Outcome,
    State,
};
use pintle_testkit::TempDir;
use pintle_v2store::UnixTime;

pub(crate) fn open_backend(db: &Path) -> Backend {
    Backend::open(Arc::new(RealDisk), db, pintle_bolt::Options::default()).expect("a db file")
}

/// A state machine without raft. It applies the given entries one after the other.
pub(crate) struct Machine {
    pub(crate) state: State,
    next: u64,
    voters: Vec<u64>,
    /// The directory of the db file, if this machine owns it.
    dir: Option<TempDir>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        Self::with(Options::default())
    }

    pub(crate) fn with(options: Options) -> Self {
        let dir = TempDir::new("state");
        let machine = Self::open(&dir.join("db"), options);
        Self { dir: Some(dir), ..machine }
    }

    pub(crate) fn open(db: &Path, options: Options) -> Self {
        let state = State::open(open_backend(db), options).expect("a readable state");
        let next = state.applied().index + 1;
        Self { state, next, voters: Vec::new(), dir: None }
    }

    /// Commits everything and opens the db file again.
    pub(crate) fn restart(mut self, options: Options) -> Self {
        self.commit();
        let dir = self.dir.take().expect("a machine with its own directory");
        drop(self);
        let machine = Self::open(&dir.join("db"), options);
        Self { dir: Some(dir), ..machine }
    }

    pub(crate) fn next_id(&mut self) -> EntryId {
        let at = EntryId { index: self.next, term: 2 };
        self.next += 1;
        at
    }

    /// Applies a request as the next entry, with a waiting client.
    pub(crate) fn apply(&mut self, request: &InternalRaftRequest) -> ApplyResult {
        let at = self.next_id();
        self.state.apply(at, request, true).expect("an entry that can be applied")
    }

    pub(crate) fn outcome(&mut self, request: &InternalRaftRequest) -> Outcome {
        self.apply(request).outcome
    }

    /// Applies a conf change as the next entry.
    pub(crate) fn apply_change(&mut self, change: &ConfChange) -> ConfChangeResult {
        let at = self.next_id();
        self.state.apply_conf_change(at, change).expect("a change that can be applied")
    }

    /// Returns the id of a log entry and makes it the next entry.
    pub(crate) fn id_of(&mut self, entry: &Entry) -> EntryId {
        self.next = entry.index() + 1;
        EntryId { index: entry.index(), term: entry.term() }
    }

    /// Applies a log entry and runs the compaction that it may start.
    pub(crate) fn apply_entry(&mut self, entry: &Entry) {
        let at = self.id_of(entry);
        let data = Bytes::copy_from_slice(entry.data());
        if entry.r#type() == EntryType::EntryConfChange {
            return self.apply_conf_change(at, &data);
        }
        match EntryRequest::read(&data).expect("a request") {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => {
                let applied = self.state.apply(at, &request, false).expect("an entry");
                run_compaction(applied.effect);
            }
            EntryRequest::V2(request) => {
                self.state.apply_v2(at, &request, UnixTime(request.time()));
            }
            EntryRequest::Empty => self.state.apply_empty(at),
        }
    }

    fn apply_conf_change(&mut self, at: EntryId, data: &Bytes) {
        let change = ConfChange::decode(data.clone()).expect("a conf change");
        match self.state.apply_conf_change(at, &change).expect("a conf change") {
            ConfChangeResult::Accepted(MemberChange::Add(member)) if !member.is_learner => {
                self.voters.push(member.id.0);
            }
            ConfChangeResult::Accepted(MemberChange::Remove(id)) => {
                self.voters.retain(|voter| *voter != id.0);
            }
            ConfChangeResult::Accepted(_) => {}
            ConfChangeResult::Rejected(_) | ConfChangeResult::AlreadyApplied => return,
        }
        let members = self.state.views().members.membership();
        self.state.set_conf_state(ConfState {
            voters: self.voters.clone(),
            learners: members.learners().map(|member| member.id.0).collect(),
            ..ConfState::default()
        });
    }

    /// Commits everything to the db file.
    pub(crate) fn commit(&mut self) {
        let backend = self.state.views().backend.clone();
        while self.state.seal() {
            backend.commit_sealed().expect("a commit");
        }
    }

    /// Returns all keys, formatted by [`row`].
    pub(crate) fn rows(&self) -> Vec<String> {
        let all = pintle_mvcc::Range::of(pintle_mvcc::KeyRange::all());
        let ranged = self.state.views().reader.range(&all).expect("all rows");
        ranged.kvs.iter().map(row).collect()
    }

    pub(crate) fn revision(&self) -> i64 {
        self.state.views().reader.current_revision()
    }
}

/// Formats an encoded `KeyValue` as `key=value create_revision/mod_revision/version/lease`.
pub(crate) fn row(kv: &Bytes) -> String {
    let kv = KvFields::parse(kv).expect("a row");
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    let KvFields { create_revision, mod_revision, version, lease, .. } = kv;
    format!(
        "{}={} {create_revision}/{mod_revision}/{version}/{lease}",
        text(kv.key),
        text(kv.value)
    )
}

/// Runs a compaction to its end, if the entry started one.
pub(crate) fn run_compaction(effect: Effect) {
    if let Effect::Compaction(mut job) = effect {
        while job.step(1000).expect("a step") != CompactionProgress::Done {}
    }
}

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() }
}

pub(crate) fn put_op(key: &str, value: &str) -> RequestOp {
    op(Request::RequestPut(put(key, value)))
}

pub(crate) fn range_op(key: &str, end: &str) -> RequestOp {
    op(Request::RequestRange(range(key, end)))
}

pub(crate) fn delete_op(key: &str, end: &str) -> RequestOp {
    op(Request::RequestDeleteRange(delete(key, end)))
}

pub(crate) fn txn_op(txn: TxnRequest) -> RequestOp {
    op(Request::RequestTxn(txn))
}

pub(crate) fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

pub(crate) fn range(key: &str, end: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), range_end: bytes(end), ..RangeRequest::default() }
}

pub(crate) fn delete(key: &str, end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv: true }
}

pub(crate) fn put_request(put: PutRequest) -> InternalRaftRequest {
    InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }
}

pub(crate) fn delete_request(delete: DeleteRangeRequest) -> InternalRaftRequest {
    InternalRaftRequest { delete_range: Some(delete), ..InternalRaftRequest::default() }
}

pub(crate) fn txn_request(txn: TxnRequest) -> InternalRaftRequest {
    InternalRaftRequest { txn: Some(txn), ..InternalRaftRequest::default() }
}

pub(crate) fn grant_request(id: i64, ttl: i64) -> InternalRaftRequest {
    let grant = LeaseGrantRequest { ttl, id };
    InternalRaftRequest { lease_grant: Some(grant), ..InternalRaftRequest::default() }
}

pub(crate) fn revoke_request(id: i64) -> InternalRaftRequest {
    let revoke = LeaseRevokeRequest { id };
    InternalRaftRequest { lease_revoke: Some(revoke), ..InternalRaftRequest::default() }
}

pub(crate) fn compact_request(revision: i64) -> InternalRaftRequest {
    let compaction = pintle_proto::etcdserverpb::CompactionRequest { revision, physical: false };
    InternalRaftRequest { compaction: Some(compaction), ..InternalRaftRequest::default() }
}
