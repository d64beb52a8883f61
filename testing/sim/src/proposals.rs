//! The proposals of a run and their results.

use std::collections::BTreeMap;

use pintle_proto::etcdserverpb::{InternalRaftRequest, Request, RequestHeader};
use pintle_proto::{DecodeError, Message as _};
use pintle_state::Rejected;

use crate::model_reply::ModelReply;
use crate::violation::{CheckResult, Checker, ensure};

/// The state of a proposal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ProposalStatus {
    /// There is no answer. It may have been applied or not.
    Pending,
    /// It was applied, or rejected in the same way by every member.
    Answered { outcome: Result<ModelReply, Rejected>, revision: i64 },
    /// It was not appended to the log.
    Dropped,
}

/// A proposal.
#[derive(Debug, Clone)]
pub(crate) struct Proposal {
    pub(crate) request: InternalRaftRequest,
    pub(crate) status: ProposalStatus,
}

/// All proposals of a run.
#[derive(Debug, Default)]
pub(crate) struct ProposalList {
    list: Vec<Proposal>,
    by_id: BTreeMap<u64, usize>,
    /// The first proposal that was not found in the log yet.
    next: usize,
}

impl ProposalList {
    pub(crate) fn push(&mut self, id: u64, request: InternalRaftRequest) -> CheckResult {
        let before = self.by_id.insert(id, self.list.len());
        self.list.push(Proposal { request, status: ProposalStatus::Pending });
        ensure(before.is_none(), Checker::Log, || format!("the id {id:x} was used twice"))
    }

    pub(crate) fn set_status(&mut self, id: u64, status: ProposalStatus) {
        if let Some(at) = self.by_id.get(&id) {
            self.list[*at].status = status;
        }
    }

    /// Returns the proposals since the last recovery.
    pub(crate) fn recent(&self) -> impl Iterator<Item = &Proposal> {
        self.list[self.next..].iter()
    }

    /// Finds the proposal of the next log entry. Earlier proposals that are not in the log must
    /// have been dropped. Returns `None` if the entry was not proposed by the workload.
    pub(crate) fn expect_next(&mut self, id: u64) -> CheckResult<Option<&Proposal>> {
        let Some(&at) = self.by_id.get(&id) else { return Ok(None) };
        ensure(at >= self.next, Checker::Log, || {
            format!("request {at} is in the log after request {}", self.next)
        })?;
        for (skipped, proposal) in self.list[self.next..at].iter().enumerate() {
            let skipped = self.next + skipped;
            let dropped = proposal.status == ProposalStatus::Dropped;
            ensure(dropped, missing_entry_checker(proposal), || {
                format!("request {skipped} is missing before request {at}: {proposal:?}")
            })?;
        }
        let proposal = &self.list[at];
        ensure(proposal.status != ProposalStatus::Dropped, Checker::Log, || {
            format!("request {at} was dropped but is in the log")
        })?;
        self.next = at + 1;
        Ok(Some(&self.list[at]))
    }

    /// Checks at the end of the log that no acknowledged proposal is missing.
    pub(crate) fn check_all_logged(&mut self) -> CheckResult {
        for proposal in self.recent() {
            let lost = matches!(proposal.status, ProposalStatus::Answered { .. });
            ensure(!lost, Checker::Acknowledged, || format!("not in the log: {proposal:?}"))?;
        }
        self.next = self.list.len();
        Ok(())
    }
}

/// Decodes the data of a log entry. As in etcd, everything else is a request of the v2 API.
pub(crate) fn decode_entry(data: &[u8]) -> Result<InternalRaftRequest, DecodeError> {
    InternalRaftRequest::decode(data).or_else(|_| {
        let v2 = Request::decode(data)?;
        let header = RequestHeader { id: v2.id(), ..RequestHeader::default() };
        Ok(InternalRaftRequest {
            header: Some(header),
            v2: Some(Box::new(Request { id: Some(0), ..v2 })),
            ..InternalRaftRequest::default()
        })
    })
}

fn missing_entry_checker(proposal: &Proposal) -> Checker {
    match proposal.status {
        ProposalStatus::Answered { .. } => Checker::Acknowledged,
        ProposalStatus::Pending | ProposalStatus::Dropped => Checker::Log,
    }
}
