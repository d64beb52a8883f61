//! The committed entries of a cluster and the expected state.

use std::collections::{BTreeMap, HashMap};

use pintle_node::{Member, MemberId};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use pintle_proto::raftpb::{Entry, EntryType, Message, MessageType};
use pintle_raft::StateRole;
use pintle_state::Rejected;

use super::host::Host;
use crate::check::{EntryDigest, RaftChecker, RaftStatus, RuleViolation};
use crate::model::Model;
use crate::model_reply::ModelReply;
use crate::reference::Reference;
use crate::violation::{CheckResult, Checker, ensure};

/// The expected answer to a request, and the revision after it.
pub(super) type ExpectedAnswer = (Result<ModelReply, Rejected>, i64);

pub(super) struct CommittedState {
    pub(super) raft: RaftChecker,
    /// Uncommitted entries seen in any log, by index and term.
    seen: BTreeMap<(u64, u64), Entry>,
    /// The committed entries, from index 1 on.
    pub(super) log: Vec<Entry>,
    pub(super) model: Model,
    pub(super) reference: Reference,
    /// The proposals of all clients by id.
    proposals: HashMap<u64, InternalRaftRequest>,
    expected_answer: HashMap<u64, ExpectedAnswer>,
    /// Leases that have expired since the last call of `record_expired_leases`.
    pub(super) ended: Vec<i64>,
    pub(super) compactions: u64,
    pub(super) changes: u64,
    /// The index of the last entry that has disarmed a `CORRUPT` alarm, by the id of the member.
    pub(super) disarmed_at: BTreeMap<u64, u64>,
    /// The latest time up to which expired keys of the v2 API were removed, in nanoseconds.
    pub(super) v2_expired_until: i64,
}

impl CommittedState {
    pub(super) fn new(options: &pintle_node::Options) -> CheckResult<Self> {
        Ok(Self {
            raft: RaftChecker::new(),
            seen: BTreeMap::new(),
            log: Vec::new(),
            model: Model::new(pintle_state::min_lease_ttl(options.raft.election_ticks, 100)),
            reference: Reference::new(options)?,
            proposals: HashMap::new(),
            expected_answer: HashMap::new(),
            ended: Vec::new(),
            compactions: 0,
            changes: 0,
            disarmed_at: BTreeMap::new(),
            v2_expired_until: 0,
        })
    }

    pub(super) fn record_proposal(&mut self, id: u64, request: InternalRaftRequest) -> CheckResult {
        let before = self.proposals.insert(id, request);
        ensure(before.is_none(), Checker::Log, || format!("the id {id:x} was used twice"))
    }

    /// Returns the expected answer to a committed request.
    pub(super) fn expected_answer(&self, id: u64) -> Option<&ExpectedAnswer> {
        self.expected_answer.get(&id)
    }

    /// Returns the index of the last committed entry.
    pub(super) fn committed(&self) -> u64 {
        self.log.len() as u64
    }

    pub(super) fn members(&self) -> Vec<Member> {
        self.reference.state().views().members.list()
    }

    pub(super) fn is_removed(&self, id: u64) -> bool {
        self.reference.state().views().members.is_removed(MemberId(id))
    }

    /// Returns the ids that `CORRUPT` alarms name.
    pub(super) fn corrupt_ids(&self) -> Vec<u64> {
        let alarms = self.model.alarms_of(AlarmType::Corrupt as i32);
        alarms.iter().map(|alarm| alarm.member_id).collect()
    }

    /// Updates the state from a member after a step, and checks the member.
    pub(super) fn update(&mut self, host: &Host) -> CheckResult {
        let Some(member) = &host.member else { return Ok(()) };
        let status = member.raft();
        let status = RaftStatus {
            member: host.id,
            term: status.hard_state.term.0,
            vote: status.hard_state.vote.map_or(0, pintle_raft::NodeId::get),
            leads: status.soft_state.role == StateRole::Leader,
            commit: status.hard_state.commit.0,
            applied: member.applied().index,
            first_index: status.first_index.0,
            last_index: status.last_index.0,
            entry: &|index| member.entry(index).map(|entry| entry_digest(&entry)),
        };
        let from = self.raft.check_status(&status).map_err(raft_violation)?;
        for index in from.max(self.committed() + 1)..=status.last_index {
            if let Some(entry) = member.entry(index) {
                self.seen.insert((index, entry.term()), entry);
            }
        }
        if status.commit > self.committed() && !self.has_seen_up_to(status.commit) {
            // Many entries were committed at once, and some are no longer in memory.
            let entries = host.read_log().unwrap_or_default().into_iter();
            for entry in entries.filter(|entry| entry.index() <= status.commit) {
                self.seen.entry((entry.index(), entry.term())).or_insert_with(|| entry.clone());
                let found = self.raft.record_committed_on_disk(
                    host.id,
                    entry.index(),
                    entry_digest(&entry),
                );
                found.map_err(raft_violation)?;
            }
        }
        while self.committed() < status.commit {
            let index = self.committed() + 1;
            // The entry's term is known from this member or from one that committed it earlier.
            let known = self.raft.committed(index);
            let entry = known.and_then(|id| self.seen.get(&(index, id.term)).cloned());
            let Some(entry) = entry else {
                let description = format!("{status:?} has committed {index}, which is in no log");
                return Err((Checker::Raft, description));
            };
            self.commit(entry)?;
        }
        Ok(())
    }

    fn has_seen_up_to(&self, commit: u64) -> bool {
        let mut new = self.committed() + 1..=commit;
        new.all(|index| {
            let known = self.raft.committed(index);
            known.is_some_and(|id| self.seen.contains_key(&(index, id.term)))
        })
    }

    fn commit(&mut self, entry: Entry) -> CheckResult {
        let index = entry.index();
        self.seen.retain(|(at, _), _| *at > index);
        self.reference.apply(&entry)?;
        if entry.r#type() != EntryType::EntryNormal {
            self.changes += 1;
            // Only accepted changes have events in the v2 API, and a removal has two.
            self.model.v2.index = self.reference.state().views().v2_tree.reader().index();
        } else if let Some((request, reply)) = self.model.apply_entry(&entry)? {
            let publisher = request.cluster_member_attr_set.as_ref().map(|set| set.member_id);
            // The URLs of a member that was removed are not published, and have no event.
            self.model.v2.index -= u64::from(publisher.is_some_and(|id| self.is_removed(id)));
            self.commit_request(index, request, reply)?;
        }
        self.log.push(entry);
        Ok(())
    }

    fn commit_request(
        &mut self,
        index: u64,
        request: InternalRaftRequest,
        reply: Result<ModelReply, Rejected>,
    ) -> CheckResult {
        let id = request.header.as_ref().map_or(0, |header| header.id);
        self.compactions += u64::from(reply == Ok(ModelReply::Compaction));
        let is_corrupt = |it: &&AlarmRequest| it.alarm() == AlarmType::Corrupt;
        if let Some(alarm) = request.alarm.as_ref().filter(is_corrupt)
            && alarm.action() == AlarmAction::Deactivate
        {
            self.disarmed_at.insert(alarm.member_id, index);
        }
        let plain = InternalRaftRequest { header: None, ..request };
        match self.proposals.get(&id) {
            Some(proposed) => ensure(*proposed == plain, Checker::Log, || {
                format!("entry {index} is {plain:?}, proposed was {proposed:?}")
            })?,
            // The leader itself proposes the revocation of expired leases, what is left of others,
            // and the removal of expired keys of the v2 API. Members revoke lease 0 as a probe.
            None => {
                let revoke = plain.lease_revoke.as_ref();
                let lease = revoke.is_some() || plain.lease_checkpoint.is_some();
                let sync = plain.v2.as_ref().filter(|v2| v2.method() == "SYNC");
                let until = sync.map_or(0, |sync| sync.time());
                self.v2_expired_until = self.v2_expired_until.max(until);
                ensure(lease || sync.is_some(), Checker::Log, || {
                    format!("entry {index} was never proposed: {plain:?}")
                })?;
                if reply.is_ok() {
                    self.ended.extend(revoke.map(|revoke| revoke.id));
                }
            }
        }
        let revision = self.model.revision();
        let before = self.expected_answer.insert(id, (reply, revision));
        ensure(before.is_none(), Checker::Log, || {
            format!("entry {index} was committed twice: {plain:?}")
        })
    }

    /// Returns whether a request is in the log, and is one whose rejection counts as a success.
    pub(super) fn is_committed_no_op(&self, id: u64) -> bool {
        self.expected_answer.contains_key(&id)
            && self.proposals.get(&id) == Some(&pintle_node::no_op_request())
    }

    /// Checks the votes in a message.
    pub(super) fn check_vote(&mut self, message: &Message) -> CheckResult {
        let (member, term, to) = (message.from(), message.term(), message.to());
        let voted = match message.r#type() {
            MessageType::MsgVoteResp if !message.reject() => self.raft.voted(member, term, to),
            // A candidate has voted for itself.
            MessageType::MsgVote => self.raft.voted(member, term, member),
            _ => Ok(()),
        };
        voted.map_err(raft_violation)
    }
}

fn entry_digest(entry: &Entry) -> EntryDigest {
    let checksum = crc32c::crc32c(&entry.r#type.unwrap_or_default().to_le_bytes());
    EntryDigest { term: entry.term(), checksum: crc32c::crc32c_append(checksum, entry.data()) }
}

fn raft_violation(broken: RuleViolation) -> (Checker, String) {
    (Checker::Raft, broken.to_string())
}
