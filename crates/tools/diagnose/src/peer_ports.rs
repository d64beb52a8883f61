//! Members that the others cannot connect to. The members are asked for this, because
//! administrators often cannot reach peer ports.

use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::Member;

use crate::Cluster;

/// Returns the findings about wrong peer URLs and closed peer ports.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mismatches = cluster.members().iter().filter_map(|it| peer_url_mismatch(cluster, it));
    mismatches.chain(closed(cluster)).collect()
}

/// Finds members that replicate over their own connections, but accept none.
pub(crate) fn closed(cluster: &Cluster) -> Vec<Finding> {
    let listed = cluster.members().iter().filter(|it| peer_url_mismatch(cluster, it).is_none());
    listed.filter_map(|member| closed_port(cluster, member)).collect()
}

/// Finds that others cannot connect to a member.
pub(crate) fn closed_port(cluster: &Cluster, member: &Member) -> Option<Finding> {
    // A member without a leader has a finding of its own.
    let replicating = || cluster.answering().filter(|(_, status)| status.leader != 0);
    replicating().find(|(state, _)| state.member_id == Some(member.id))?;
    // etcd also counts the connections that it has accepted.
    let witnesses = replicating().filter(|(state, status)| {
        let may_send = !(status.is_learner && member.is_learner);
        let is_other = state.member_id != Some(member.id) && state.metrics.knows(member.id);
        state.metrics.is_pintle() && is_other && may_send
    });
    let failing = witnesses.filter(|(state, _)| !state.metrics.is_connected_to(member.id));
    let names = cluster.names(failing.filter_map(|(state, _)| state.member_id))?;
    let (name, urls) = (cluster.name(member.id), member.peer_urls.join(","));
    let text = format!(
        "{names} cannot connect to {name} at its peer URL {urls}, so it may get no snapshot, and \
         cannot be a good leader"
    );
    let remedy = "check its --listen-peer-urls, the firewall and the peer certificates. The others \
                  log the reason as `prober detected unhealthy status`";
    Some(Finding::warning(text, remedy))
}

/// Returns whether the metrics list connections between members, but none to this one.
pub(crate) fn is_disconnected(cluster: &Cluster, member: &Member) -> bool {
    let all = || cluster.answering().map(|(state, _)| &state.metrics);
    all().any(|metrics| metrics.value("etcd_network_active_peers").is_some())
        && !all().any(|metrics| metrics.is_connected_to(member.id))
}

/// Finds a member that runs with other peer URLs than the cluster has for it. The member reports
/// that, and so do the others: it cannot answer while it waits for a snapshot, or may be etcd.
fn peer_url_mismatch(cluster: &Cluster, member: &Member) -> Option<Finding> {
    let id = format!("{:x}", member.id);
    let mut reports = cluster.endpoints.iter().map(|state| {
        state.metrics.labels_where("pintle_peer_url_mismatch", "url", ("member_id", &id))
    });
    let advertised = reports.find(|urls| !urls.is_empty())?;
    let advertised: Vec<_> = advertised.into_iter().map(str::to_owned).collect();
    // A report lasts for some seconds after `member update`.
    if pintle_net::have_common_url(&advertised, &member.peer_urls) {
        return None;
    }
    let (advertised, listed) = (advertised.join(","), member.peer_urls.join(","));
    let text = format!(
        "{} advertises the peer URL {advertised}, but the cluster has {listed} for it, so it \
         cannot get a snapshot",
        cluster.name(member.id)
    );
    let update = cluster.command(&format!("member update {id} --peer-urls={advertised}"));
    let remedy = format!("restart it with the peer URL {listed}, or if it has moved: {update}");
    Some(Finding::warning(text, remedy))
}
