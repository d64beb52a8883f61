//! Examines a running cluster, and reports each problem with a remedy.
//!
//! ```text
//!  endpoints --probe--> Cluster --members, hashes, storage, certificates, access--> findings
//! ```
//!
//! The guarantee: there is an error if a member cannot read or write within the time limit, has
//! lost its log, or has other keys than the rest. Writes and compactions of clients cause none.
//! A warning names the members that cannot be asked, because they have no client URL of their own.
//!
//! The rules depend only on a [`Cluster`], so their tests need no server. A rule is a function that
//! appends its findings; [`findings`] calls all of them.
//!
//! Files in reading order: this one, `probe`, `absence`, then the rules.

mod absence;
mod access;
mod availability;
mod backups;
mod certificates;
mod hashes;
mod key_usage;
mod members;
mod metrics;
mod overview;
mod overview_json;
mod peer_ports;
mod prefixes;
mod probe;
mod remedies;
mod restart;
mod settings;
mod speed;
mod storage;
pub mod takeover;
#[cfg(test)]
mod tests;
pub mod v2_keys;
mod versions;
mod way_back;

use std::collections::HashSet;

use pintle_net::CertificateInfo;
use pintle_print::finding::Finding;
use pintle_print::key_usage::KeyUsage;
use pintle_proto::etcdserverpb::{AlarmMember, Member, StatusResponse};

pub use absence::{Absence, Refusal, read_status};
use access::Access;
pub use backups::MAX_BACKUP_OVERDUE_SECONDS;
pub use certificates::certificates_in_use;
pub use metrics::Metrics;
pub use probe::{Checks, EndpointState, Error, examine, survey};
pub use restart::{Stop, UnknownMember};

/// Applies all rules. Among findings of one severity, the more important ones come first.
pub fn findings(cluster: &Cluster) -> Vec<Finding> {
    if let Some(finding) = availability::other_cluster(cluster) {
        return vec![finding];
    }
    let mut findings = availability::findings(cluster);
    findings.extend(hashes::finding(cluster));
    findings.extend(storage::findings(cluster));
    findings.extend(access::findings(cluster));
    findings.extend(backups::findings(cluster));
    findings.extend(backups::find_absence(cluster));
    findings.extend(certificates::findings(cluster));
    findings.extend(settings::findings(cluster));
    findings.extend(peer_ports::findings(cluster));
    findings.extend(members::findings(cluster));
    findings.extend(way_back::findings(cluster));
    findings.extend(speed::findings(cluster));
    findings
}

/// The replies of a cluster.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    /// The replies of each member, and endpoints without a known member.
    endpoints: Vec<EndpointState>,
    /// The active alarms.
    alarms: Vec<AlarmMember>,
    /// The number of leases, if they may be read.
    lease_count: Option<usize>,
    /// Users and roles, if they may be read.
    access: Option<Access>,
    /// The number of keys and the largest prefixes, unless they are left out or cannot be read.
    key_usage: Option<(u64, KeyUsage)>,
    prefixes: prefixes::Prefixes,
    /// The number of keys of the v2 API, if it is served and they may be read.
    v2_key_count: Option<usize>,
    /// The comparison of the members' keys, unless it is left out.
    comparison: Option<hashes::Comparison>,
    /// The certificates that the members show each other, with their URLs.
    peer_certificates: Vec<(String, CertificateInfo)>,
    /// The certificate of `--cert`.
    client_certificate: Option<CertificateInfo>,
    /// The time here, in seconds since 1970.
    now: i64,
    /// Whether the user has set `ETCDCTL_ENDPOINTS`, beside which the flag is an error.
    pub has_endpoints_variable: bool,
    /// The value of `--context` for printed commands, quoted for a shell.
    pub context: Option<String>,
}

impl Cluster {
    /// Creates a cluster from the replies of all endpoints. A member that has answered at one
    /// endpoint is not reported as missing at another.
    fn new(mut endpoints: Vec<EndpointState>, now: i64) -> Cluster {
        disown_other_clusters(&mut endpoints);
        let known = newest_members(&endpoints).to_vec();
        for state in endpoints.iter_mut().filter(|state| state.member_id.is_none()) {
            let is_its_url =
                |it: &&Member| probe::has_url(&probe::own_urls(it, &known), &state.endpoint);
            let member = known.iter().find(is_its_url);
            state.member_id = member.map(|member| member.id);
        }
        // Answers first, so that they are kept.
        endpoints.sort_by_cached_key(|state| (state.status.is_none(), state.endpoint.clone()));
        let mut seen = HashSet::new();
        endpoints.retain(|state| state.member_id.is_none_or(|id| seen.insert(id)));
        endpoints.sort_by_cached_key(|state| {
            let member = known.iter().find(|member| Some(member.id) == state.member_id);
            member.map(|member| member.name.clone())
        });
        Cluster { endpoints, now, ..Cluster::default() }
    }

    /// Returns the members, as the one knows them that has applied most.
    pub fn members(&self) -> &[Member] {
        newest_members(&self.endpoints)
    }

    /// Returns the members that answer, with their status.
    pub fn answering(&self) -> impl Iterator<Item = (&EndpointState, &StatusResponse)> {
        self.endpoints.iter().filter_map(|state| Some((state, state.status.as_ref()?)))
    }

    /// Returns an endpoint of each member that was asked, with that of one member first.
    pub fn endpoints_beginning_with(&self, first: &Member) -> Vec<String> {
        let mut states = Vec::from_iter(self.endpoints.iter().filter(|it| it.member_id.is_some()));
        states.sort_by_key(|state| state.member_id != Some(first.id));
        states.into_iter().map(|state| state.endpoint.clone()).collect()
    }

    /// Returns whether no member reports its status, and one refuses the caller.
    pub fn refuses_login(&self) -> bool {
        let mut absences = self.endpoints.iter().flat_map(|state| &state.absence);
        self.answering().next().is_none()
            && absences.any(|absence| matches!(absence, Absence::RefusesLogin { .. }))
    }

    fn state_of(&self, member: &Member) -> Option<&EndpointState> {
        self.endpoints.iter().find(|state| state.member_id == Some(member.id))
    }

    fn status_of(&self, member: &Member) -> Option<&StatusResponse> {
        self.state_of(member)?.status.as_ref()
    }

    fn absence_of(&self, member: &Member) -> Option<&Absence> {
        self.state_of(member)?.absence.as_ref()
    }

    /// Returns whether a member was left out, because all its client URLs are also those of others.
    fn was_not_asked(&self, member: &Member) -> bool {
        !member.client_urls.is_empty()
            && probe::own_urls(member, self.members()).is_empty()
            && self.state_of(member).is_none()
    }

    /// Returns the names of these members, with commas; `None` if there is none.
    fn names(&self, ids: impl Iterator<Item = u64>) -> Option<String> {
        let mut names: Vec<_> = ids.map(|id| self.name(id)).collect();
        names.sort();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns an endpoint with a quorum behind it.
    pub fn working_endpoint(&self) -> Option<&str> {
        let reading = self.endpoints.iter().filter(|state| matches!(state.read, Some(Ok(_))));
        let best = reading.min_by_key(|state| (!state.works(), state.has_lost_log()));
        best.map(|state| state.endpoint.as_str())
    }

    /// Returns the name of a member, or its id if it has none.
    pub fn name(&self, id: u64) -> String {
        let member = self.members().iter().find(|member| member.id == id);
        let name = member.map(|member| member.name.clone()).filter(|name| !name.is_empty());
        name.unwrap_or_else(|| format!("{id:x}"))
    }

    /// Returns the name of a member with its endpoint.
    fn title(&self, state: &EndpointState) -> String {
        match state.member_id {
            Some(id) => format!("{} ({})", self.name(id), state.endpoint),
            None => state.endpoint.clone(),
        }
    }

    /// Returns a command line for the cluster.
    fn command(&self, command: &str) -> String {
        let best = self.answering().min_by_key(|(_, status)| status.is_learner);
        let any = best.map(|(state, _)| state.endpoint.as_str());
        self.command_at(self.working_endpoint().or(any).unwrap_or("ENDPOINT"), command)
    }

    /// Returns a command line for an endpoint.
    fn command_at(&self, endpoint: &str, command: &str) -> String {
        let context =
            self.context.as_ref().map(|it| format!(" --context={it}")).unwrap_or_default();
        match self.has_endpoints_variable {
            true => format!("ETCDCTL_ENDPOINTS={endpoint} pintle{context} {command}"),
            false => format!("pintle{context} --endpoints={endpoint} {command}"),
        }
    }
}

/// Keeps the replies of the cluster of which most endpoints answer, or else of the largest one.
fn disown_other_clusters(endpoints: &mut [EndpointState]) {
    let rank = |state: &&EndpointState| {
        let same = endpoints.iter().filter(|other| other.cluster_id() == state.cluster_id());
        let applied = state.status.as_ref().map(|status| status.raft_applied_index);
        (same.count(), state.members.len(), applied)
    };
    let answering = endpoints.iter().filter(|state| state.status.is_some());
    let chosen = answering.max_by_key(rank).and_then(EndpointState::cluster_id);
    for state in endpoints {
        if let Some(id) = state.cluster_id().filter(|id| Some(*id) != chosen) {
            state.disown(Absence::InOtherCluster(id));
        }
    }
}

fn newest_members(endpoints: &[EndpointState]) -> &[Member] {
    let lists = endpoints.iter().filter(|state| !state.members.is_empty());
    let newest = lists
        .max_by_key(|state| state.status.as_ref().map_or(0, |status| status.raft_applied_index));
    newest.map_or(&[], |state| state.members.as_slice())
}
