//! Collects the replies of all members. No request changes any data.
//!
//! All members are asked at once, so one that hangs hides nothing about the others. To test writes,
//! each voter is asked twice for the alarms, because that request goes through the log.
//!
//! After a start, etcd answers nothing until it has a quorum, so it counts as down. It may log the
//! check of its certificate as a rejected connection. A stalled db file shows only once the member
//! has written to that file.

use std::collections::HashSet;
use std::time::Duration;

use pintle_client::{
    ClusterClient, ConnectionProblems, Connector, DialOptions, Error as CallError, HttpClient,
    HttpOptions,
};
use pintle_env::{Clock as _, RealClock};
use pintle_net::CertificateInfo;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, LeaseLeasesRequest, Member, MemberListRequest, RangeRequest, StatusRequest,
    StatusResponse,
};
use pintle_proto::pintlepb::{QuotasResponse, ReportRequest, ReportResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::absence::{self, Absence, Refusal};
use crate::metrics::Metrics;
use crate::{Cluster, access, hashes, key_usage, peer_ports, v2_keys};

/// The gRPC status codes for a read without a user or permission. The member has a leader then.
pub(crate) const NOT_ALLOWED: [Code; 2] = [Code::InvalidArgument, Code::PermissionDenied];
/// The time between two looks at a member's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time in which members connect to one that has just started.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// A slower response does not tell when the member has read its clock.
const MAX_CLOCK_DELAY: Duration = Duration::from_secs(1);

/// The parts of an examination that take long in a large store.
#[derive(Debug, Clone, Copy, Default)]
pub struct Checks {
    /// Look for the largest prefixes.
    pub keys: bool,
    /// Compare the data of the members.
    pub hashes: bool,
}

/// The reason why there is no examination.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No member answers, and one has rejected the user name or the password.
    #[error("{0}")]
    Login(String),
    /// An endpoint or the token is not valid.
    #[error(transparent)]
    Client(#[from] CallError),
}

/// The replies of an endpoint.
#[derive(Debug, Clone, Default)]
pub struct EndpointState {
    /// The endpoint: one of `--endpoints`, or a client URL from the member list.
    pub endpoint: String,
    /// The member, if it is known.
    pub member_id: Option<u64>,
    /// The reason why there is no status.
    pub(crate) absence: Option<Absence>,
    /// The time for connecting, with the TLS handshake.
    pub(crate) connect_time: Duration,
    /// The certificate of the server, even if it is not accepted.
    pub(crate) certificate: Option<CertificateInfo>,
    /// The status.
    pub status: Option<StatusResponse>,
    /// The members that this one knows; empty for a learner that does not serve clients.
    pub(crate) members: Vec<Member>,
    /// The time of a linearizable read, or the reason why it failed.
    pub(crate) read: Option<Result<Duration, String>>,
    /// The reason why a new log entry was not applied.
    pub(crate) write_error: Option<String>,
    /// The age of a sync that has not returned within the time limit.
    pub(crate) stalled_sync: Option<Duration>,
    /// The client of a member that answers.
    pub(crate) client: Option<ClusterClient>,
    /// The metrics; empty if they are not available.
    pub metrics: Metrics,
    /// Its settings and the certificates of its clients, which pintle reports to root.
    pub(crate) report: Option<ReportResponse>,
    /// The reason why a member of pintle has sent no such report.
    pub(crate) report_error: Option<String>,
    /// Its quotas of prefixes, if it takes writes and any member has such quotas.
    pub(crate) quotas: Option<QuotasResponse>,
    /// The member's clock, in seconds since 1970.
    pub(crate) clock: Option<i64>,
    /// The member's clock minus the one of this host, in seconds.
    pub(crate) clock_offset: Option<i64>,
}

impl EndpointState {
    pub(crate) fn cluster_id(&self) -> Option<u64> {
        Some(self.status.as_ref()?.header?.cluster_id)
    }

    /// Drops the replies, which are not those of the member that was looked for.
    pub(crate) fn disown(&mut self, absence: Absence) {
        let endpoint = std::mem::take(&mut self.endpoint);
        *self = Self { endpoint, absence: Some(absence), ..Self::default() };
    }

    /// Returns whether the member is a voter that reads with a quorum, and does not fail to write.
    pub(crate) fn works(&self) -> bool {
        matches!(self.read, Some(Ok(_)))
            && self.write_error.is_none()
            && self.stalled_sync.is_none()
    }

    /// Returns whether the member reports that it lacks entries which it has acknowledged.
    pub(crate) fn has_lost_log(&self) -> bool {
        let mut errors = self.status.iter().flat_map(|status| &status.errors);
        errors.any(|error| error.starts_with("etcdserver: raft log lost"))
    }

    /// Returns whether the member is a learner with `--learner-serves-clients`.
    pub(crate) fn is_serving_learner(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.is_learner) && !self.members.is_empty()
    }

    /// Returns the time since the member's start, in seconds.
    pub(crate) fn uptime(&self) -> Option<f64> {
        Some(self.clock? as f64 - self.metrics.value("process_start_time_seconds")?)
    }
}

/// The options for all endpoints.
#[derive(Debug, Clone)]
struct Prober {
    tls: DialOptions,
    dial_timeout: Duration,
    command_timeout: Duration,
    clock: RealClock,
}

/// Asks all members for their status, their member list and their metrics. Except for logins, this
/// adds nothing to their logs.
pub async fn survey(connector: &Connector, command_timeout: Duration) -> Result<Cluster, Error> {
    // The state of each endpoint tells more than the errors of its connections.
    let mut connector = connector.clone();
    connector.options.problems = ConnectionProblems::default();
    let (prober, endpoints) =
        (Prober::new(&connector, command_timeout), &connector.options.endpoints);
    let target = |endpoint: &str| {
        let client = connector.client_at(endpoint)?.with_deadline(Instant::now() + command_timeout);
        Ok::<_, CallError>((endpoint.to_owned(), client))
    };
    let mut probes = JoinSet::new();
    for endpoint in endpoints {
        let targets = vec![target(endpoint)?];
        probes.spawn(prober.clone().probe(None, targets));
    }
    let (mut states, mut known) = (Vec::new(), HashSet::new());
    while let Some(state) = probes.join_next().await {
        let state: EndpointState = state.expect("a probe does not panic");
        known.extend(state.member_id);
        let cluster_id = state.cluster_id().unwrap_or_default();
        for member in &state.members {
            let urls = own_urls(member, &state.members);
            let is_given = endpoints.iter().any(|endpoint| has_url(&urls, endpoint));
            if is_given || urls.is_empty() || !known.insert(member.id) {
                continue;
            }
            let mut targets = Vec::new();
            for url in &urls {
                targets.push(target(url)?);
            }
            probes.spawn(prober.clone().probe(Some((cluster_id, member.id)), targets));
        }
        states.push(state);
    }
    if states.iter().all(|state| state.status.is_none()) {
        for absence in states.iter().flat_map(|state| &state.absence) {
            if let Absence::RefusesLogin { refusal: Refusal::User, reason } = absence {
                return Err(Error::Login(reason.clone()));
            }
        }
    }
    Ok(Cluster::new(states, unix_seconds(&prober.clock)))
}

/// Asks all members for all that the rules need. Those that do not answer delay each step by the
/// time limits at most.
pub async fn examine(
    connector: &Connector,
    command_timeout: Duration,
    checks: Checks,
) -> Result<Cluster, Error> {
    let mut cluster = survey(connector, command_timeout).await?;
    let prober = Prober::new(connector, command_timeout);
    let deadline = || Instant::now() + command_timeout;
    cluster.peer_certificates = prober.peer_certificates(cluster.members()).await;
    cluster.client_certificate = prober.tls.client.as_ref().and_then(|tls| tls.certificate());
    prober.wait_for_peer_connections(&mut cluster).await;
    probe_writes(&mut cluster, command_timeout).await;
    prober.probe_syncs(&mut cluster).await;
    if let Some(endpoint) = cluster.working_endpoint().map(str::to_owned) {
        let client = connector.client_at(&endpoint)?.with_deadline(deadline());
        add_shared_state(&mut cluster, &client, checks.keys).await;
        let has_login = connector.user.is_some() || connector.token.is_some();
        if let Some(access) = &mut cluster.access
            && access.users.is_some()
            && !has_login
            && cluster.client_certificate.is_none()
            && cluster.alarms.is_empty()
        {
            // With authentication, only root gets the users, except during an alarm.
            access.is_enabled.get_or_insert(false);
        }
        if checks.keys {
            cluster.v2_key_count =
                v2_keys::count(&endpoint, prober.tls, prober.command_timeout).await;
        }
    }
    add_reports(&mut cluster, deadline()).await;
    crate::prefixes::add_quotas(&mut cluster, deadline()).await;
    cluster.prefixes = crate::prefixes::examine(&cluster, deadline()).await;
    if checks.hashes {
        cluster.comparison = hashes::examine(&cluster, deadline()).await;
    }
    Ok(cluster)
}

/// Runs tasks at the same time, and returns their results in their order.
async fn join_in_order<T: Send + 'static>(
    tasks: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Vec<T> {
    let tasks = tasks.enumerate().map(|(at, task)| async move { (at, task.await) });
    let mut results = tasks.collect::<JoinSet<_>>().join_all().await;
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Asks members that have answered before at the same time. The replies are in their order.
pub(crate) async fn ask_each<T: Send + 'static, Reply: Future<Output = T> + Send + 'static>(
    members: &[&EndpointState],
    deadline: Instant,
    ask: impl Fn(ClusterClient) -> Reply,
) -> Vec<T> {
    let clients = members.iter().map(|it| it.client.clone().expect("the member has answered"));
    join_in_order(clients.map(|client| ask(client.with_deadline(deadline)))).await
}

/// Asks each voter for the alarms. This request goes through the log like a write, so it finds a
/// stalled disk in an idle cluster, where reads still work.
async fn probe_writes(cluster: &mut Cluster, time_limit: Duration) {
    let voters: Vec<_> = cluster.endpoints.iter().filter(|state| state.works()).collect();
    let ask = |client: ClusterClient| async move {
        let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
        // Twice, since etcd may apply an entry that others have synced before its own sync.
        client.read(&request).await?;
        client.read(&request).await
    };
    let replies = ask_each(&voters, Instant::now() + time_limit, ask).await;
    let has_written = replies.iter().any(Result::is_ok);
    for (state, reply) in cluster.endpoints.iter_mut().filter(|it| it.works()).zip(replies) {
        match reply {
            Ok(reply) if cluster.alarms.is_empty() => cluster.alarms = reply.alarms,
            Ok(_) | Err(CallError::Status { code: Code::ResourceExhausted, .. }) => {}
            Err(CallError::Status { code, .. }) if NOT_ALLOWED.contains(&code) => {}
            Err(error) => state.write_error = Some(reason(error)),
        }
    }
    // A learner may refuse the request, but must apply those of the voters.
    for state in &mut cluster.endpoints {
        if let (Some(status), Some(client)) = (&state.status, &state.client)
            && status.is_learner
            && has_written
        {
            let client = client.clone().with_deadline(Instant::now() + time_limit);
            let progress = wait_for_entry_after(&client, status.raft_applied_index);
            state.write_error = progress.await.err().map(reason);
        }
    }
}

async fn wait_for_entry_after(client: &ClusterClient, index: u64) -> Result<(), CallError> {
    while client.read(&StatusRequest {}).await?.raft_applied_index <= index {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn add_reports(cluster: &mut Cluster, deadline: Instant) {
    let is_asked = |state: &EndpointState| state.status.is_some() && state.may_be_pintle();
    let members = Vec::from_iter(cluster.endpoints.iter().filter(|state| is_asked(state)));
    let ask = |client: ClusterClient| async move { client.read(&ReportRequest {}).await };
    let reports = ask_each(&members, deadline, ask).await;
    for (state, report) in cluster.endpoints.iter_mut().filter(|it| is_asked(it)).zip(reports) {
        match report {
            Ok(report) => state.report = Some(report),
            Err(error) => state.report_error = state.metrics.is_pintle().then(|| reason(error)),
        }
    }
}

/// Adds the replies that are the same from all members.
async fn add_shared_state(cluster: &mut Cluster, client: &ClusterClient, with_keys: bool) {
    let has_pintle = cluster.endpoints.iter().any(|state| state.metrics.is_pintle());
    let lease_request = LeaseLeasesRequest {};
    let leases = client.read(&lease_request);
    let keys =
        async { if with_keys { key_usage::examine(client, has_pintle).await } else { None } };
    let access = access::examine(client, cluster.version());
    let (leases, access, keys) = tokio::join!(leases, access, keys);
    cluster.lease_count = leases.ok().map(|reply| reply.leases.len());
    cluster.access = access;
    cluster.key_usage = keys;
}

/// Returns the client URLs that only this member advertises. A URL that several members have, such
/// as one on loopback or that of a balancer, can lead to any of them.
pub(crate) fn own_urls(member: &Member, members: &[Member]) -> Vec<String> {
    let others = || members.iter().filter(|other| other.id != member.id);
    let is_own = |url: &&String| others().all(|other| !has_url(&other.client_urls, url));
    member.client_urls.iter().filter(is_own).cloned().collect()
}

/// Returns whether an endpoint is one of the URLs, with or without the scheme.
pub(crate) fn has_url(urls: &[String], endpoint: &str) -> bool {
    let address = |url: &str| pintle_client::endpoint_url(url).map(|url| url.address());
    urls.iter().any(|url| address(url) == address(endpoint))
}

fn unix_seconds(clock: &RealClock) -> i64 {
    i64::try_from(clock.unix().as_secs()).unwrap_or(i64::MAX)
}

impl Prober {
    fn new(connector: &Connector, command_timeout: Duration) -> Self {
        Self {
            tls: connector.http_tls.for_probes(),
            dial_timeout: connector.options.dial_timeout,
            command_timeout,
            clock: RealClock::new(),
        }
    }

    /// Returns the replies of the first of several endpoints of a member that works, or else the
    /// error of the first one. `ids` are those of the cluster and of the member, if they are known.
    async fn probe(
        self,
        ids: Option<(u64, u64)>,
        targets: Vec<(String, ClusterClient)>,
    ) -> EndpointState {
        let mut failed = None;
        for (endpoint, client) in targets {
            let mut state = self.probe_endpoint(endpoint, &client).await;
            match ids.zip(state.cluster_id().zip(state.member_id)) {
                Some(((expected, _), (found, _))) if expected != found => {
                    state.disown(Absence::InOtherCluster(found));
                }
                Some(((_, expected), (_, found))) if expected != found => {
                    state.disown(Absence::down(format!("this URL leads to the member {found:x}")));
                }
                _ => {}
            }
            if state.status.is_some() {
                return state;
            }
            failed.get_or_insert(EndpointState { member_id: ids.map(|(_, id)| id), ..state });
        }
        failed.unwrap_or_default()
    }

    async fn probe_endpoint(&self, endpoint: String, client: &ClusterClient) -> EndpointState {
        let mut state = EndpointState { endpoint, ..EndpointState::default() };
        let status = match self.connect(&mut state).await {
            Ok(()) => absence::read_status(client, &state.endpoint, &self.tls).await,
            Err(absence) => Err(absence),
        };
        let status = match status {
            Ok(status) => status,
            Err(absence) => return EndpointState { absence: Some(absence), ..state },
        };
        state.member_id = status.header.map(|header| header.member_id);
        // Only the reads of voters show a quorum, and without a leader a read would only wait.
        let (is_voter, has_leader) = (!status.is_learner, status.leader != 0);
        let members = read_members(client);
        let read = async {
            match (is_voter, has_leader) {
                (false, _) => None,
                (true, false) => Some(Err("there is no leader".to_owned())),
                (true, true) => Some(measure_read(client).await),
            }
        };
        state.status = Some(status);
        state.client = Some(client.clone());
        let (members, read, ()) = tokio::join!(members, read, self.add_metrics(&mut state));
        EndpointState { members, read, ..state }
    }

    async fn add_metrics(&self, state: &mut EndpointState) {
        let start = Instant::now();
        let Some((metrics, clock)) = self.metrics(&state.endpoint).await else { return };
        (state.metrics, state.clock) = (metrics, clock);
        let clock = clock.filter(|_| start.elapsed() < MAX_CLOCK_DELAY);
        state.clock_offset = clock.map(|clock| clock - unix_seconds(&self.clock));
    }

    /// Reads the metrics again while they lack a connection between members.
    async fn wait_for_peer_connections(&self, cluster: &mut Cluster) {
        let deadline = Instant::now() + RECONNECT_TIME;
        while !peer_ports::closed(cluster).is_empty() && Instant::now() < deadline {
            sleep(RECONNECT_TIME / 4).await;
            for state in cluster.endpoints.iter_mut().filter(|state| state.metrics.is_pintle()) {
                self.add_metrics(state).await;
            }
        }
    }

    /// Finds syncs that hang in members of pintle, whose requests do not wait for the db file.
    async fn probe_syncs(&self, cluster: &mut Cluster) {
        let members = cluster.endpoints.iter_mut().filter(|state| state.metrics.is_pintle());
        let members: Vec<_> = members.collect();
        let probes = members.iter().map(|it| self.clone().stalled_sync(it.endpoint.clone()));
        let ages = join_in_order(probes).await;
        for (state, age) in members.into_iter().zip(ages) {
            state.stalled_sync = age;
        }
    }

    /// Follows a member's oldest pending sync. Returns its age if it outlasts the time limit.
    async fn stalled_sync(self, endpoint: String) -> Option<Duration> {
        let mut least_age = Duration::from_millis(1);
        loop {
            let (metrics, _) = self.metrics(&endpoint).await?;
            let age_ms = metrics.value("pintle_disk_pending_sync_milliseconds")?;
            let age = Duration::from_millis(age_ms as u64);
            if age < least_age {
                return None;
            }
            if age >= self.command_timeout {
                return Some(age);
            }
            // Half, because the member has another clock.
            least_age = age + POLL_INTERVAL / 2;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Connects, and adds time and certificate.
    async fn connect(&self, state: &mut EndpointState) -> Result<(), Absence> {
        let start = Instant::now();
        let result = absence::connect(&state.endpoint, &self.tls, self.dial_timeout).await;
        state.connect_time = start.elapsed();
        state.certificate = match &result {
            Ok(stream) => stream.peer_certificate(),
            Err(Absence::RefusesLogin { .. }) => self.certificate(&state.endpoint).await,
            Err(_) => None,
        };
        result.map(drop)
    }

    /// Returns the certificate of a server, whether it is valid or not.
    async fn certificate(&self, endpoint: &str) -> Option<CertificateInfo> {
        let connecting = pintle_client::presented_certificate(endpoint, &self.tls);
        timeout(self.dial_timeout, connecting).await.ok()?
    }

    /// Returns the certificates that the members show each other, with their URLs.
    async fn peer_certificates(&self, members: &[Member]) -> Vec<(String, CertificateInfo)> {
        let mut tasks = JoinSet::new();
        for url in members.iter().flat_map(|member| &member.peer_urls) {
            if url.starts_with("https:") {
                let (prober, url) = (self.clone(), url.clone());
                tasks.spawn(async move { Some((prober.certificate(&url).await?, url)) });
            }
        }
        let found = tasks.join_all().await.into_iter().flatten();
        let mut found: Vec<_> = found.map(|(certificate, url)| (url, certificate)).collect();
        found.sort_by(|(a, _), (b, _)| a.cmp(b));
        found
    }

    /// Returns the metrics and the clock of a member.
    async fn metrics(&self, endpoint: &str) -> Option<(Metrics, Option<i64>)> {
        let options = HttpOptions { tls: self.tls.clone(), ..HttpOptions::default() };
        let client = HttpClient::new(vec![endpoint.to_owned()], options).ok()?;
        Metrics::read(&client.with_response_timeout(self.command_timeout)).await
    }
}

/// Returns the reason why an endpoint does not answer.
pub(crate) fn reason(error: CallError) -> String {
    match error {
        CallError::Unreachable { reason, .. } => reason,
        CallError::Timeout => "there is no reply in time".to_owned(),
        error => error.to_string(),
    }
}

async fn read_members(client: &ClusterClient) -> Vec<Member> {
    let request = MemberListRequest { linearizable: false };
    let reply = client.read(&request);
    reply.await.map(|reply| reply.members).unwrap_or_default()
}

/// Returns the time of a linearizable read, for which the member needs a quorum.
async fn measure_read(client: &ClusterClient) -> Result<Duration, String> {
    let start = Instant::now();
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    match client.read(&request).await {
        Ok(_) => Ok(start.elapsed()),
        Err(CallError::Status { code, .. }) if NOT_ALLOWED.contains(&code) => Ok(start.elapsed()),
        Err(error) => Err(reason(error)),
    }
}
