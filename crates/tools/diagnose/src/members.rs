//! Problems of single members that answer, and of the member list.

use std::collections::BTreeSet;
use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::{Member, StatusResponse};

use crate::peer_ports::is_disconnected;
use crate::remedies::{self, or_remove};
use crate::speed::rounded;
use crate::{Cluster, EndpointState};

/// A member that is more entries behind has trouble.
const MAX_LAG: u64 = 5000;
/// The age in seconds from which the data of a serving learner is a problem.
pub(crate) const MAX_DATA_AGE: f64 = 30.0;
/// The largest difference between two clocks, in seconds. The times of replies are only exact to a
/// second.
const MAX_CLOCK_DIFFERENCE: i64 = 2;
/// More elections per hour are a problem, if there were several.
const MAX_ELECTIONS_PER_HOUR: f64 = 1.0;
const MIN_ELECTIONS: f64 = 5.0;

/// Returns the findings about all members.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    member_list(cluster, &mut findings);
    findings.extend(not_asked(cluster));
    findings.extend(not_connected(cluster));
    different_lists(cluster, &mut findings);
    versions(cluster, &mut findings);
    for state in &cluster.endpoints {
        findings.extend(lost_log(cluster, state));
        findings.extend(no_rejoin(cluster, state));
        findings.extend(no_progress(cluster, state));
        findings.extend(data_age(cluster, state));
        replication(cluster, state, &mut findings);
    }
    clocks(cluster, &mut findings);
    findings
}

fn lost_log(cluster: &Cluster, state: &EndpointState) -> Option<Finding> {
    let id = state.member_id.filter(|_| state.has_lost_log())?;
    let text = format!("{} has lost a part of its log, and does not vote", cluster.title(state));
    let remedy = match remedies::remove_command(cluster, id) {
        Some(remove) => format!("{remove}, then add it again with another data directory"),
        None => "remove no member until `pintle diagnose` finds that the others work and have the \
                 same keys"
            .to_owned(),
    };
    Some(Finding::error(text, format!("{remedy}. A restart only hides the loss")))
}

/// Finds a member with `--auto-rejoin` that would wait after a loss of its data.
fn no_rejoin(cluster: &Cluster, state: &EndpointState) -> Option<Finding> {
    state.metrics.value("pintle_member_rejoin_ready").filter(|is_ready| *is_ready == 0.0)?;
    // A missing voter is the reason, and has a finding of its own.
    let answers =
        |member: &Member| cluster.answering().any(|(it, _)| it.member_id == Some(member.id));
    if cluster.members().iter().any(|member| !member.is_learner && !answers(member)) {
        return None;
    }
    let text = format!("{} could not replace itself after a loss of data", cluster.title(state));
    let is_other_learner =
        |member: &&Member| member.is_learner && Some(member.id) != state.member_id;
    Some(match cluster.members().iter().find(is_other_learner) {
        Some(learner) => Finding::warning(
            format!(
                "{text}: the learner {} may have the place that it needs",
                cluster.name(learner.id)
            ),
            "promote or remove the learner, or raise --max-learners on all members. After 30 s, the \
             member's log has the reason",
        ),
        None => Finding::warning(
            text,
            "if this lasts for 30 s, its log has the reason. It needs three voters, their URLs in \
             --join or --initial-cluster, advertised URLs at which the members reach each other, \
             and with auth the role root for its certificate or for --join-user",
        ),
    })
}

/// Finds a member that answers, but is cut off or waits for its disk.
fn no_progress(cluster: &Cluster, state: &EndpointState) -> Option<Finding> {
    let (status, title) = (state.status.as_ref()?, cluster.title(state));
    if let Some(age) = state.stalled_sync {
        let text =
            format!("{title} has a stalled disk: an operation has taken {} so far", rounded(age));
        return Some(Finding::error(text, "check its volume, and the kernel's log on its host"));
    }
    // Without a quorum, one finding covers all members.
    cluster.working_endpoint()?;
    let network = "whether it and the leader reach each other at their peer URLs";
    if status.leader == 0 {
        let text = format!("{title} is cut off from the leader");
        return Some(Finding::error(text, format!("check {network}")));
    }
    let text = match (&state.read, &state.write_error) {
        (Some(Err(reason)), _) => format!("{title} cannot serve linearizable reads: {reason}"),
        (_, Some(reason)) => format!("{title} does not apply new log entries: {reason}"),
        _ => return None,
    };
    Some(Finding::error(text, format!("check its disk and the leader's, and {network}")))
}

/// Tells how old the data of a serving learner may be.
fn data_age(cluster: &Cluster, state: &EndpointState) -> Option<Finding> {
    let (seconds, title) = (state.metrics.data_age()?, cluster.title(state));
    let age = match Duration::try_from_secs_f64(seconds.ceil()) {
        Ok(age) => format!("is at most {} old", GoDuration::from_std(age)),
        Err(_) => "has not been confirmed by a leader since its start".to_owned(),
    };
    let text = format!("the data of the serving learner {title} {age}");
    Some(match seconds < MAX_DATA_AGE && state.status.as_ref()?.leader != 0 {
        true => Finding::info(text),
        false => Finding::warning(text, "check its disk, and its connection to the voters"),
    })
}

/// Finds members that have not joined yet, and those that clients cannot find.
fn member_list(cluster: &Cluster, findings: &mut Vec<Finding>) {
    for member in cluster.members().iter().filter(|member| !cluster.was_not_asked(member)) {
        let (id, urls) = (member.id, member.peer_urls.join(","));
        if member.name.is_empty() {
            let text = format!("the member {id:x} ({urls}) was added but never started");
            let start = "start it with --initial-cluster-state=existing";
            let remedy = or_remove(cluster, start, "If it is not needed", id);
            findings.push(Finding::warning(text, remedy));
        } else if cluster.endpoints.iter().all(|state| state.member_id != Some(id)) {
            let (name, urls) = (&member.name, member.client_urls.join(","));
            let text = format!("{name} cannot be examined: its client URL is \"{urls}\"");
            let remedy = "set --advertise-client-urls to a URL at which clients reach this member";
            findings.push(Finding::error(text, remedy));
        } else if member.is_learner && !stays_learner(cluster, id) {
            let text = format!("{} is a learner, which does not vote", member.name);
            let remedy = cluster.command(&format!("member promote {id:x}"));
            findings.push(Finding::warning(text, remedy));
        }
    }
}

fn not_asked(cluster: &Cluster) -> Option<Finding> {
    let members = cluster.members().iter().filter(|member| cluster.was_not_asked(member));
    let names = cluster.names(members.map(|member| member.id))?;
    let text = format!("members without a client URL of their own were not examined: {names}");
    let remedy = "run this command on their hosts too, or add their addresses to --endpoints";
    Some(Finding::warning(text, remedy))
}

/// Finds members that cannot be asked, and seem to be down.
fn not_connected(cluster: &Cluster) -> Option<Finding> {
    let members = cluster.members().iter().filter(|member| cluster.was_not_asked(member));
    let names = cluster.names(members.filter(|it| is_disconnected(cluster, it)).map(|it| it.id))?;
    let text = format!("the members that answer have no connection to {names}");
    Some(Finding::error(text, "start them, or repair the network, before you stop another member"))
}

/// Returns whether a member is meant to be a learner.
fn stays_learner(cluster: &Cluster, id: u64) -> bool {
    let mut own = cluster.endpoints.iter().filter(|state| state.member_id == Some(id));
    own.any(|state| {
        state.is_serving_learner() || state.metrics.value("pintle_member_stays_learner").is_some()
    })
}

/// Compares the member lists. Members that are behind can have an older one.
fn different_lists(cluster: &Cluster, findings: &mut Vec<Finding>) {
    // A learner that is cut off has a finding of its own.
    let is_cut_off = |it: &StatusResponse| it.is_learner && it.leader == 0;
    let current = cluster.answering().filter(|(_, status)| !is_cut_off(status));
    for (state, _) in current.filter(|(state, _)| has_other_list(cluster, state)) {
        let title = cluster.title(state);
        let text = format!("{title} has another member list than the other members");
        let list = cluster.command_at(&state.endpoint, "member list --consistency=s");
        let remedy = format!("see `{list}`. If it stays different, {}", remedies::RECONCILE);
        findings.push(Finding::error(text, remedy));
    }
}

pub(crate) fn has_other_list(cluster: &Cluster, state: &EndpointState) -> bool {
    !state.members.is_empty() && different(&state.members, cluster.members())
}

/// Returns whether members, peer URLs or learners differ. The order has no meaning.
fn different(a: &[Member], b: &[Member]) -> bool {
    let sorted = |members: &[Member]| {
        let mut rows: Vec<_> = members
            .iter()
            .map(|member| {
                let mut urls = member.peer_urls.clone();
                urls.sort();
                (member.id, member.is_learner, urls)
            })
            .collect();
        rows.sort();
        rows
    };
    sorted(a) != sorted(b)
}

fn versions(cluster: &Cluster, findings: &mut Vec<Finding>) {
    // In a trial, pintle runs beside an older etcd on purpose. `way_back.rs` has the advice.
    let compared = cluster.answering().filter(|(state, _)| !state.metrics.is_pintle());
    let versions = compared.map(|(state, status)| {
        let name = state.member_id.map(|id| cluster.name(id)).unwrap_or_default();
        (status.version.as_str(), name)
    });
    let versions: Vec<_> = versions.collect();
    if versions.iter().any(|(version, _)| Some(*version) != versions.first().map(|first| first.0)) {
        let list = versions.iter().map(|(version, name)| format!("{name} {version}"));
        let text =
            format!("the members have different versions: {}", list.collect::<Vec<_>>().join(", "));
        findings.push(Finding::warning(text, "install the same version on all members"));
    }
    let builds = cluster.answering().map(|(state, _)| &state.metrics).filter(|it| it.is_pintle());
    let builds = builds.map(|it| it.pintle_build().unwrap_or_else(|| "an older pintle".to_owned()));
    let builds: BTreeSet<_> = builds.collect();
    if builds.len() > 1 {
        let text = format!("the members run {}", Vec::from_iter(builds).join(" and "));
        findings.push(Finding::warning(text, "finish the upgrade: install one on all members"));
    }
    let downgrades = cluster.answering().filter_map(|(_, status)| status.downgrade_info.as_ref());
    if let Some(downgrade) = downgrades.into_iter().find(|downgrade| downgrade.enabled) {
        let text = format!("a downgrade to {} is in progress", downgrade.target_version);
        let cancel = cluster.command("downgrade cancel");
        let remedy = format!("install that version on all members, or: {cancel}");
        findings.push(Finding::warning(text, remedy));
    }
}

/// Finds members that are behind, or without a stable leader.
fn replication(cluster: &Cluster, state: &EndpointState, findings: &mut Vec<Finding>) {
    let Some(status) = &state.status else { return };
    let title = cluster.title(state);
    let newest = cluster.answering().map(|(_, status)| status.raft_applied_index).max();
    let lag = newest.unwrap_or_default().saturating_sub(status.raft_applied_index);
    // The replies are from different moments. A member that has served a read has caught up.
    if lag > MAX_LAG && !state.works() {
        let text = format!("{title} is {lag} log entries behind");
        findings.push(Finding::warning(text, "check its disk, its CPU load and its network"));
    }
    let term = cluster.answering().map(|(_, status)| status.raft_term).max();
    if Some(status.raft_term) != term {
        let text = format!(
            "{title} is in term {}, others are in term {}",
            status.raft_term,
            term.unwrap_or_default()
        );
        let remedy = "repeat the command. If it stays so, the member does not reach the others at \
                      their peer URLs";
        findings.push(Finding::warning(text, remedy));
    }
    let elections = state.metrics.value("etcd_server_leader_changes_seen_total").unwrap_or(0.0);
    let hours = state.uptime().map_or(0.0, |uptime| uptime / 3600.0);
    if elections >= MIN_ELECTIONS && elections > hours * MAX_ELECTIONS_PER_HOUR {
        let text =
            format!("{title} has seen {elections} changes of the leader in {hours:.1} hours");
        let remedy = "find out what delays heartbeats: a slow disk, the CPU load or the network. \
                      For slow networks, raise --heartbeat-interval and --election-timeout";
        findings.push(Finding::warning(text, remedy));
    }
}

fn clocks(cluster: &Cluster, findings: &mut Vec<Finding>) {
    let mut offsets: Vec<i64> = cluster.endpoints.iter().filter_map(|it| it.clock_offset).collect();
    offsets.sort_unstable();
    let Some(&middle) = offsets.get(offsets.len() / 2) else { return };
    for state in &cluster.endpoints {
        let difference = state.clock_offset.map_or(0, |offset| offset - middle);
        if difference.abs() > MAX_CLOCK_DIFFERENCE {
            let direction = if difference > 0 { "ahead of" } else { "behind" };
            let (title, seconds) = (cluster.title(state), difference.abs());
            let text = format!("the clock of {title} is {seconds} s {direction} the others");
            findings.push(Finding::warning(text, "run NTP or chrony on its host"));
        }
    }
}
