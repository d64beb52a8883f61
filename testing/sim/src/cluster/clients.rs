//! Clients. Each sends one request at a time to a member, and waits for a limited time.

use std::time::Duration;

use pintle_env::Random;
use pintle_node::Error;
use pintle_state::RangeReply;

use super::Cluster;
use super::cases::Case;
use super::client_workload::{ClientRequest, ClientWorkload};
use super::event_queue::{Event, HostIndex};
use super::healer::Healer;
use super::plan::ClusterBug;
use super::renewals::Origin;
use super::serving_learners::Acknowledgement;
use crate::check::{Answer, LeaseRecord, LeaseResponse, Operation, Outcome, Request, Timestamp};
use crate::model_reply::ModelReply;
use crate::violation::{CheckResult, Checker, ensure};

/// The observations of all clients.
#[derive(Debug, Default)]
pub(super) struct ClientHistory {
    pub(super) operations: Vec<Operation>,
    /// The id of each operation in the log, for operations without an answer.
    pub(super) ids: Vec<Option<u64>>,
    pub(super) leases: Vec<LeaseRecord>,
    pub(super) acknowledgements: Vec<Acknowledgement>,
    /// The highest revision of all compaction requests.
    pub(super) compacted: i64,
}

pub(super) struct Client {
    random: Random,
    pub(super) workload: ClientWorkload,
    /// The host that it is connected to.
    at: HostIndex,
    /// The number of requests sent.
    count: u64,
    pending: Option<PendingRequest>,
    /// The number of answers received.
    pub(super) answers: u64,
}

/// A request without an answer yet.
pub(super) struct PendingRequest {
    request_number: u64,
    client_request: ClientRequest,
    pub(super) called: Timestamp,
    called_at: Duration,
    pub(super) host: HostIndex,
    incarnation: u64,
    /// The member's id of the proposal or of the read barrier.
    id: Option<u64>,
}

/// The result of a request.
enum RequestResult {
    Answered(ModelReply, i64),
    /// The read barrier of a linearizable read is done.
    ReadConfirmed,
    LeaseRenewed(Option<i64>),
    /// It was certainly not applied.
    Refused,
    Unknown,
}

impl Client {
    pub(super) fn new(mut random: Random, number: usize) -> Self {
        let workload = ClientWorkload::new(random.split(), number);
        Self { random, workload, at: number, count: 0, pending: None, answers: 0 }
    }
}

impl Cluster {
    pub(super) fn run_client(&mut self, client: usize) -> CheckResult {
        let hosts = self.hosts.len();
        let state = &mut self.clients[client];
        if state.pending.is_some() {
            return Ok(());
        }
        if state.random.chance(1, 12) {
            state.at = state.random.index(hosts);
        }
        state.at %= hosts;
        let host = state.at;
        if self.hosts[host].member.is_none() {
            // The connection is refused.
            state.at = state.random.index(hosts);
            let pause = Duration::from_millis(20 + state.random.below(100));
            self.events.schedule_after(pause, Event::Client { client });
            return Ok(());
        }
        let wall_clock = self.hosts[host].clock.wall_clock(self.events.now());
        let v2_request = state.workload.next_v2(wall_clock, self.recovering);
        let client_request =
            v2_request.unwrap_or_else(|| match (self.recovering, state.random.chance(1, 2)) {
                (false, _) => state.workload.next(),
                (true, true) => state.workload.read(),
                (true, false) => state.workload.write(),
            });
        self.check_data_age(host)?;
        self.send_request(client, host, client_request)
    }

    /// Sends a client's request to a member.
    fn send_request(
        &mut self,
        client: usize,
        host: HostIndex,
        client_request: ClientRequest,
    ) -> CheckResult {
        let state = &mut self.clients[client];
        state.count += 1;
        let request_number = state.count;
        let timeout = Duration::from_millis([300, 1500, 7000][state.random.index(3)]);
        let (called, called_at) = (self.timestamp, self.events.now());
        let incarnation = self.hosts[host].incarnation;
        let mut pending = PendingRequest {
            request_number,
            client_request,
            called,
            called_at,
            host,
            incarnation,
            id: None,
        };
        self.events.schedule_after(timeout, Event::ClientTimeout { client, request_number });
        let Some(member) = self.hosts[host].member.as_mut() else { return Ok(()) };
        match &pending.client_request {
            ClientRequest::Kv(Request::Range(range)) if range.serializable => {
                self.clients[client].pending = Some(pending);
                return self.end(client, RequestResult::ReadConfirmed);
            }
            ClientRequest::Kv(Request::Range(_))
                if self.plan.bug == Some(ClusterBug::NoReadBarrier)
                    || (self.plan.bug == Some(ClusterBug::CutOffLearnerReads)
                        && member.is_cut_off()) =>
            {
                self.clients[client].pending = Some(pending);
                return self.end(client, RequestResult::ReadConfirmed);
            }
            ClientRequest::V2Read(read)
                if read.is_local || self.plan.bug == Some(ClusterBug::NoV2ReadBarrier) =>
            {
                self.clients[client].pending = Some(pending);
                return self.end(client, RequestResult::ReadConfirmed);
            }
            ClientRequest::Kv(Request::Range(_)) | ClientRequest::V2Read(_) => {
                pending.id = Some(member.read());
            }
            ClientRequest::Renew { id } => {
                let lease = *id;
                self.clients[client].pending = Some(pending);
                return self.renew(host, lease, Origin::Client { client, request_number });
            }
            client_request => {
                let Some(request) = client_request.to_raft_request() else { return Ok(()) };
                let id = member.propose(request.clone());
                pending.id = Some(id);
                self.record_request(client_request.clone());
                self.committed_state.record_proposal(id, request)?;
            }
        }
        self.clients[client].pending = Some(pending);
        self.step(host)
    }

    /// Records requests that may take effect even without an answer.
    fn record_request(&mut self, client_request: ClientRequest) {
        match client_request {
            ClientRequest::Kv(Request::LeaseRevoke(id)) => {
                let called = self.now();
                self.history.leases.push(LeaseRecord::Revoked { id, called });
            }
            ClientRequest::Other(request) => {
                let revision = request.compaction.map_or(0, |compaction| compaction.revision);
                self.history.compacted = self.history.compacted.max(revision);
            }
            _ => {}
        }
    }

    /// Passes the answers of a member to the clients.
    pub(super) fn deliver_results(&mut self, host: HostIndex) -> CheckResult {
        let now = self.now();
        let Some(member) = self.hosts[host].member.as_mut() else { return Ok(()) };
        let mut ends = Vec::new();
        for (id, outcome) in member.outcomes() {
            self.steady.note_end((host, id), now, outcome.as_ref().err());
            let end = match outcome {
                Ok((reply, revision)) => RequestResult::Answered(ModelReply::from(reply), revision),
                Err(Error::Rejected(rejected)) => {
                    if let Some((expected_answer, _)) = self.committed_state.expected_answer(id) {
                        let right = *expected_answer == Err(rejected);
                        ensure(right, Checker::Answer, || {
                            format!("rejected with {rejected:?}, expected {expected_answer:?}")
                        })?;
                    }
                    RequestResult::Refused
                }
                // If it had an effect after all, the history would not be linearizable.
                Err(Error::NoLeader) if member.is_cut_off() => {
                    self.report.cases.record(Case::LearnerRefusal);
                    RequestResult::Refused
                }
                Err(_) => RequestResult::Unknown,
            };
            if let RequestResult::Answered(reply, revision) = &end
                && let Some(expected_answer) = self.committed_state.expected_answer(id)
            {
                let right =
                    expected_answer.0.as_ref() == Ok(reply) && expected_answer.1 == *revision;
                ensure(right, Checker::Answer, || {
                    format!("answered {reply:?} at {revision}, expected {expected_answer:?}")
                })?;
            }
            ends.push((id, end));
        }
        for (id, outcome) in member.finished_reads() {
            self.steady.note_end((host, id), now, outcome.as_ref().err());
            ends.push((
                id,
                if outcome.is_ok() { RequestResult::ReadConfirmed } else { RequestResult::Refused },
            ));
        }
        let incarnation = self.hosts[host].incarnation;
        for (id, end) in ends {
            let has_succeeded = match end {
                // The committed state does not follow a second history.
                RequestResult::Refused if self.is_forked => {
                    self.healers.get(host).is_some_and(Healer::waits_for_no_op)
                }
                RequestResult::Refused => self.committed_state.is_committed_no_op(id),
                RequestResult::Unknown => false,
                _ => true,
            };
            self.end_call(host, id, has_succeeded);
            let is_waiting = |client: &Client| {
                client.pending.as_ref().is_some_and(|pending| {
                    (pending.host, pending.incarnation, pending.id) == (host, incarnation, Some(id))
                })
            };
            if let Some(client) = self.clients.iter().position(is_waiting) {
                self.end(client, end)?;
            }
        }
        Ok(())
    }

    /// Completes a client's request.
    fn end(&mut self, client: usize, end: RequestResult) -> CheckResult {
        let Some(pending) = self.clients[client].pending.take() else { return Ok(()) };
        match (end, &pending.client_request) {
            (RequestResult::ReadConfirmed, ClientRequest::Kv(Request::Range(range))) => {
                let range = range.clone();
                self.read(client, pending, &range)?;
            }
            (RequestResult::ReadConfirmed, ClientRequest::V2Read(read)) => {
                let read = read.clone();
                self.read_v2(client, &pending, read);
            }
            (RequestResult::Answered(reply, revision), _) => {
                self.record_answer(client, pending, reply, revision)?
            }
            (RequestResult::LeaseRenewed(ttl), ClientRequest::Renew { id }) => {
                let id = *id;
                self.record_renewal(client, &pending, id, ttl);
            }
            (RequestResult::Unknown, ClientRequest::Kv(request))
                if !matches!(request, Request::Range(_)) =>
            {
                self.report.unanswered += 1;
                self.history.ids.push(pending.id);
                self.history.operations.push(Operation {
                    client: client as u64,
                    called: pending.called,
                    request: request.clone(),
                    outcome: Outcome::Unknown,
                });
            }
            _ => {}
        }
        let longest = if self.recovering { 200 } else { [20, 100, 600][client % 3] };
        let pause = Duration::from_millis(1 + self.clients[client].random.below(longest));
        self.events.schedule_after(pause, Event::Client { client });
        Ok(())
    }

    fn record_answer(
        &mut self,
        client: usize,
        pending: PendingRequest,
        reply: ModelReply,
        revision: i64,
    ) -> CheckResult {
        self.timestamp += 1;
        self.report.answers += 1;
        self.note_acknowledgement(pending.host, revision);
        let mut numbers = vec![client as u64, pending.request_number, revision.unsigned_abs()];
        numbers.push(self.now().as_micros() as u64);
        self.digest.record("answer", &numbers, &[]);
        let (called, returned) = (pending.called_at, self.now());
        let state = &mut self.clients[client];
        state.answers += 1;
        match (pending.client_request, reply) {
            (ClientRequest::V2Write(_), ModelReply::V2(answer)) => {
                self.record_v2_answer(client, pending.called, pending.id, answer);
            }
            (ClientRequest::Kv(request), reply) => {
                let answer = match reply {
                    ModelReply::Op(answer) => answer,
                    _ => Answer::Revoke { revision },
                };
                state.workload.learn(&answer);
                self.record_operation(client, pending.called, request, answer);
            }
            (ClientRequest::Grant { .. }, ModelReply::LeaseGrant { id, ttl }) => {
                state.workload.leases.push(id);
                let ttl = Duration::from_secs(ttl.unsigned_abs());
                let granted = LeaseResponse { id, called, returned, ttl };
                self.history.leases.push(LeaseRecord::Granted(granted));
            }
            _ => {}
        }
        Ok(())
    }

    fn record_operation(
        &mut self,
        client: usize,
        called: Timestamp,
        request: Request,
        mut answer: Answer,
    ) {
        if self.plan.bug == Some(ClusterBug::WrongRevision)
            && let Answer::Put { revision, .. } = &mut answer
        {
            *revision += 1;
        }
        self.history.ids.push(None);
        self.history.operations.push(Operation {
            client: client as u64,
            called,
            request,
            outcome: Outcome::Answered { returned: self.timestamp, answer },
        });
    }

    /// Reads from a member at once.
    fn read(
        &mut self,
        client: usize,
        pending: PendingRequest,
        range: &pintle_proto::etcdserverpb::RangeRequest,
    ) -> CheckResult {
        self.timestamp += 1;
        let host = &self.hosts[pending.host];
        let Some(member) = &host.member else { return Ok(()) };
        let Ok(ranged) = member.views().reader.range(&pintle_state::to_mvcc_range(range)) else {
            // The revision is compacted or in the future, so nothing was read.
            return Ok(());
        };
        let answer = Answer::from(RangeReply::from(ranged));
        self.digest.record("read", &[client as u64, answer.revision().unsigned_abs()], &[]);
        self.report.reads += u64::from(!range.serializable);
        self.report.answers += 1;
        self.clients[client].answers += 1;
        self.clients[client].workload.learn(&answer);
        self.record_operation(client, pending.called, Request::Range(range.clone()), answer);
        Ok(())
    }

    pub(super) fn time_out(&mut self, client: usize, request_number: u64) -> CheckResult {
        match self.clients.get(client).and_then(|client| client.pending.as_ref()) {
            Some(pending) if pending.request_number == request_number => {
                let hosts = self.hosts.len();
                let state = &mut self.clients[client];
                state.at = state.random.index(hosts);
                self.end(client, RequestResult::Unknown)
            }
            _ => Ok(()),
        }
    }

    /// Completes the requests to a crashed process, without an answer.
    pub(super) fn disconnect_clients(&mut self, host: HostIndex) -> CheckResult {
        for client in 0..self.clients.len() {
            if self.clients[client].pending.as_ref().is_some_and(|pending| pending.host == host) {
                self.end(client, RequestResult::Unknown)?;
            }
        }
        Ok(())
    }

    pub(super) fn complete_renewal(
        &mut self,
        client: usize,
        request_number: u64,
        ttl: Option<i64>,
    ) -> CheckResult {
        match self.clients.get(client).and_then(|client| client.pending.as_ref()) {
            Some(pending) if pending.request_number == request_number => {
                self.end(client, RequestResult::LeaseRenewed(ttl))
            }
            _ => Ok(()),
        }
    }

    fn record_renewal(
        &mut self,
        client: usize,
        pending: &PendingRequest,
        id: i64,
        ttl: Option<i64>,
    ) {
        let (called, returned) = (pending.called_at, self.now());
        self.clients[client].answers += 1;
        match ttl {
            Some(ttl) => {
                self.report.renewals += 1;
                let ttl = Duration::from_secs(ttl.unsigned_abs());
                let renewed = LeaseResponse { id, called, returned, ttl };
                self.history.leases.push(LeaseRecord::Renewed(renewed));
            }
            None => {
                self.clients[client].workload.leases.retain(|lease| *lease != id);
                self.history.leases.push(LeaseRecord::NotFound { id, at: returned });
            }
        }
    }

    /// Records the leases that have expired.
    pub(super) fn record_expired_leases(&mut self) -> CheckResult {
        for id in std::mem::take(&mut self.committed_state.ended) {
            self.report.expired += 1;
            self.record_lease_end(id)?;
        }
        Ok(())
    }
}
