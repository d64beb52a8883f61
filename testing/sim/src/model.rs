//! A simple model of a member's state, built on plain maps.

use std::collections::{BTreeMap, BTreeSet};

use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, InternalRaftRequest, LeaseCheckpoint, PutRequest,
    RangeRequest, TxnRequest,
};
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_state::Rejected;

use crate::check::{Answer, Change, KvStore, Request, Rows, V2Store, compare_holds, read};
use crate::model_reply::ModelReply;
use crate::proposals::decode_entry;
use crate::violation::{CheckResult, Checker};

/// The request of an entry and its reply.
pub(crate) type AppliedEntry = (InternalRaftRequest, Result<ModelReply, Rejected>);

/// All state that log entries can change. Nothing is deleted: compaction only sets a revision.
#[derive(Debug, Clone)]
pub(crate) struct Model {
    /// The keys and all changes in order.
    keys: KvStore,
    /// The rows at revision 1, 2, ...
    past: Vec<Rows>,
    pub(crate) compacted: i64,
    /// TTL and remaining TTL by lease id.
    pub(crate) leases: BTreeMap<i64, (i64, i64)>,
    pub(crate) alarms: BTreeSet<(i32, u64)>,
    /// Name and client URLs as published by each member.
    pub(crate) published: BTreeMap<u64, (String, Vec<String>)>,
    pub(crate) cluster_version: Option<String>,
    /// The keys of the v2 API.
    pub(crate) v2: V2Store,
    min_lease_ttl: i64,
}

impl Model {
    pub(crate) fn new(min_lease_ttl: i64) -> Self {
        Self {
            keys: KvStore::new(1, []),
            past: vec![Rows::new()],
            compacted: -1,
            leases: BTreeMap::new(),
            alarms: BTreeSet::new(),
            published: BTreeMap::new(),
            cluster_version: None,
            v2: V2Store::default(),
            min_lease_ttl,
        }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.keys.revision
    }

    /// Returns all changes in order.
    pub(crate) fn changes(&self) -> &[Change] {
        &self.keys.changes
    }

    /// Returns the rows at a revision, 0 for the current one, or `None` for a future revision.
    pub(crate) fn rows(&self, revision: i64) -> Option<&Rows> {
        match usize::try_from(revision).ok()? {
            0 => self.past.last(),
            revision => self.past.get(revision - 1),
        }
    }

    fn current(&self) -> &Rows {
        &self.keys.rows
    }

    /// Applies an entry. Returns its request with the reply, or `None` if it has none.
    pub(crate) fn apply_entry(&mut self, entry: &Entry) -> CheckResult<Option<AppliedEntry>> {
        if entry.r#type() != EntryType::EntryNormal {
            // A new member in the keys of the v2 API.
            self.v2.index += 1;
            return Ok(None);
        }
        if entry.data().is_empty() {
            return Ok(None);
        }
        let request = decode_entry(entry.data())
            .map_err(|error| (Checker::Log, format!("entry {}: {error}", entry.index())))?;
        let reply = self.apply(entry.index(), &request);
        Ok(Some((request, reply)))
    }

    /// Applies a request at an index of the log, and returns its reply.
    pub(crate) fn apply(
        &mut self,
        log_index: u64,
        request: &InternalRaftRequest,
    ) -> Result<ModelReply, Rejected> {
        self.check_alarms(request)?;
        if let Some(put) = &request.put {
            self.check_put(put)?;
            Ok(ModelReply::Op(self.change(&Request::Put(put.clone()))))
        } else if let Some(delete) = &request.delete_range {
            Ok(ModelReply::Op(self.change(&Request::DeleteRange(delete.clone()))))
        } else if let Some(txn) = &request.txn {
            self.check_txn(txn)?;
            Ok(ModelReply::Op(self.change(&Request::Txn(txn.clone()))))
        } else if let Some(compaction) = &request.compaction {
            self.compact(compaction.revision)
        } else if let Some(grant) = &request.lease_grant {
            self.grant(grant.id, grant.ttl)
        } else if let Some(revoke) = &request.lease_revoke {
            self.revoke(revoke.id)
        } else if let Some(checkpoint) = &request.lease_checkpoint {
            Ok(self.checkpoint(&checkpoint.checkpoints))
        } else if let Some(alarm) = &request.alarm {
            Ok(self.alarm(*alarm))
        } else if let Some(v2) = &request.v2 {
            // Since 3.6, members may have started without the common index.
            let raises_index = self.cluster_version.as_deref() == Some("3.7.0");
            let answer = self.v2.apply(log_index, raises_index, v2);
            Ok(answer.map_or(ModelReply::Nothing, ModelReply::V2))
        } else {
            self.apply_cluster_change(request);
            Ok(ModelReply::Nothing)
        }
    }

    fn check_alarms(&self, request: &InternalRaftRequest) -> Result<(), Rejected> {
        let is_active =
            |kind: AlarmType| self.alarms.iter().any(|(active, _)| *active == kind as i32);
        let keys = request.put.is_some()
            || request.range.is_some()
            || request.delete_range.is_some()
            || request.txn.is_some()
            || request.compaction.is_some()
            || request.lease_grant.is_some()
            || request.lease_revoke.is_some();
        if is_active(AlarmType::Corrupt) && keys {
            return Err(Rejected::Corrupt);
        }
        let contains_put = request.put.is_some()
            || request.lease_grant.is_some()
            || request.txn.as_ref().is_some_and(txn_contains_put);
        if is_active(AlarmType::Nospace) && contains_put {
            return Err(Rejected::NoSpace);
        }
        Ok(())
    }

    fn change(&mut self, request: &Request) -> Answer {
        let past = &self.past;
        let rows = |revision: i64| past.get(usize::try_from(revision).ok()?.checked_sub(1)?);
        let answer = self.keys.apply(request, &rows).expect("the request was checked");
        if self.keys.revision
            > i64::try_from(self.past.len()).expect("the number of revisions fits")
        {
            self.past.push(self.keys.rows.clone());
        }
        answer
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), Rejected> {
        if put.lease != 0 && !self.leases.contains_key(&put.lease) {
            return Err(Rejected::LeaseNotFound);
        }
        if (put.ignore_value || put.ignore_lease) && !self.current().contains_key(&put.key) {
            return Err(Rejected::KeyNotFound);
        }
        Ok(())
    }

    fn check_txn(&self, txn: &TxnRequest) -> Result<(), Rejected> {
        let compare_holds =
            txn.compare.iter().all(|compare| compare_holds(self.current(), compare));
        for op in if compare_holds { &txn.success } else { &txn.failure } {
            match &op.request {
                Some(Op::RequestRange(range)) if range.revision > self.revision() => {
                    return Err(Rejected::FutureRevision);
                }
                Some(Op::RequestRange(range))
                    if range.revision != 0 && range.revision < self.compacted =>
                {
                    return Err(Rejected::Compacted);
                }
                Some(Op::RequestPut(put)) => self.check_put(put)?,
                Some(Op::RequestTxn(nested)) => self.check_txn(nested)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether a change may be missing for watchers because of a compaction. A watcher may
    /// start at the compacted revision, of which only the latest record of each key is kept, as in
    /// etcd.
    pub(crate) fn is_compacted_away(&self, at: usize) -> bool {
        let revision = |change: &Change| change.kv.mod_revision;
        let change = &self.changes()[at];
        revision(change) <= self.compacted
            && self.changes()[at + 1..]
                .iter()
                .take_while(|other| revision(other) == revision(change))
                .any(|other| other.kv.key == change.kv.key)
    }

    fn compact(&mut self, revision: i64) -> Result<ModelReply, Rejected> {
        if revision <= self.compacted {
            return Err(Rejected::Compacted);
        }
        if revision > self.revision() {
            return Err(Rejected::FutureRevision);
        }
        self.compacted = revision;
        Ok(ModelReply::Compaction)
    }

    fn grant(&mut self, id: i64, ttl: i64) -> Result<ModelReply, Rejected> {
        if id == 0 {
            return Err(Rejected::LeaseNotFound);
        }
        if ttl > 9_000_000_000 {
            return Err(Rejected::LeaseTtlTooLarge);
        }
        if self.leases.contains_key(&id) {
            return Err(Rejected::LeaseExists);
        }
        let ttl = ttl.max(self.min_lease_ttl);
        self.leases.insert(id, (ttl, 0));
        Ok(ModelReply::LeaseGrant { id, ttl })
    }

    fn revoke(&mut self, id: i64) -> Result<ModelReply, Rejected> {
        if self.leases.remove(&id).is_none() {
            return Err(Rejected::LeaseNotFound);
        }
        self.change(&Request::LeaseRevoke(id));
        Ok(ModelReply::LeaseRevoke)
    }

    fn checkpoint(&mut self, checkpoints: &[LeaseCheckpoint]) -> ModelReply {
        for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
            if let Some(lease) = self.leases.get_mut(id) {
                lease.1 = *remaining_ttl;
            }
        }
        ModelReply::LeaseCheckpoint
    }

    fn alarm(&mut self, request: AlarmRequest) -> ModelReply {
        let alarm = (request.alarm, request.member_id);
        let alarm_member = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => ModelReply::Alarm(self.alarms_of(request.alarm)),
            Ok(AlarmAction::Activate) if request.alarm != AlarmType::None as i32 => {
                self.alarms.insert(alarm);
                ModelReply::Alarm(vec![alarm_member])
            }
            Ok(AlarmAction::Deactivate) if self.alarms.remove(&alarm) => {
                ModelReply::Alarm(vec![alarm_member])
            }
            _ => ModelReply::Alarm(Vec::new()),
        }
    }

    /// Returns the alarms of a kind, 0 for all.
    pub(crate) fn alarms_of(&self, kind: i32) -> Vec<AlarmMember> {
        let active =
            self.alarms.iter().filter(|(active_kind, _)| kind == 0 || *active_kind == kind);
        active.map(|&(alarm, member_id)| AlarmMember { member_id, alarm }).collect()
    }

    fn apply_cluster_change(&mut self, request: &InternalRaftRequest) {
        // The keys of the v2 API include a copy, with an event for each change.
        self.v2.index += 1;
        if let Some(set) = &request.cluster_version_set {
            self.cluster_version = Some(set.ver.clone());
        } else if let Some(set) = &request.cluster_member_attr_set {
            let attributes = set.member_attributes.clone().unwrap_or_default();
            self.published.insert(set.member_id, (attributes.name, attributes.client_urls));
        }
    }

    /// Returns the expected answer to a range request, at the revision that the received answer
    /// names, or `None` if that revision does not exist.
    pub(crate) fn range_as_of(&self, range: &RangeRequest, reply: &Answer) -> Option<Answer> {
        let Answer::Range { revision, .. } = reply else { return None };
        let at = if range.revision == 0 { *revision } else { range.revision };
        self.rows(at).map(|rows| read(rows, range, *revision))
    }

    /// Returns an empty model with the same options.
    pub(crate) fn new_empty(&self) -> Self {
        Self::new(self.min_lease_ttl)
    }
}

/// Returns whether a txn may increase the size of the db file.
fn txn_contains_put(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(Op::RequestPut(_)) => true,
        Some(Op::RequestTxn(nested)) => txn_contains_put(nested),
        _ => false,
    })
}
