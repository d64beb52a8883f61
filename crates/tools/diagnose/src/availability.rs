//! The quorum, and the members that report no status.

use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::{Member, StatusResponse};

use crate::members::MAX_DATA_AGE;
use crate::peer_ports::is_disconnected;
use crate::remedies::{self, or_remove};
use crate::{Absence, Cluster, EndpointState, Refusal};

/// Returns the finding about the quorum, followed by one for each absent member.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let absent = cluster.endpoints.iter().filter_map(|state| {
        let absence = state.absence.as_ref()?;
        let text = format!("{} {absence}", cluster.title(state));
        Some(Finding::error(text, remedy(cluster, state, absence)))
    });
    lost_data(cluster).or_else(|| quorum(cluster)).into_iter().chain(absent).collect()
}

/// Finds that too few voters have data for a quorum. Without a member list, which takes a member
/// that has served, the endpoints stand for the voters.
fn lost_data(cluster: &Cluster) -> Option<Finding> {
    let voters = cluster.members().iter().filter(|member| !member.is_learner);
    let mut absences = Vec::from_iter(voters.map(|member| cluster.absence_of(member)));
    let (mut noun, mut condition) = ("voting members", "");
    if cluster.members().is_empty() {
        absences = cluster.endpoints.iter().map(|state| state.absence.as_ref()).collect();
        (noun, condition) = ("endpoints", "if the endpoints are all voting members, ");
    }
    let lacks_data = |absence: &&Option<&Absence>| {
        matches!(absence, Some(Absence::WaitsWithoutData(_) | Absence::InOtherCluster(_)))
    };
    let (count, without_data) = (absences.len(), absences.iter().filter(lacks_data).count());
    let text = format!(
        "{condition}the cluster is not available, and waiting will not help: {without_data} of \
         {count} {noun} are without its data"
    );
    let is_lost = count > 1 && 2 * without_data >= count && cluster.working_endpoint().is_none();
    is_lost.then(|| Finding::error(text, remedies::RECOVER))
}

/// Finds an endpoint of another cluster that is not the URL of a member of this one.
pub(crate) fn other_cluster(cluster: &Cluster) -> Option<Finding> {
    let other = cluster.endpoints.iter().find(|state| {
        state.member_id.is_none() && matches!(state.absence, Some(Absence::InOtherCluster(_)))
    });
    let (first, other) = (&cluster.answering().next()?.0.endpoint, &other?.endpoint);
    let text = format!("the endpoints {first} and {other} belong to different clusters");
    Some(Finding::error(text, "examine one cluster at a time"))
}

/// Compares the members that answer with the number that must.
fn quorum(cluster: &Cluster) -> Option<Finding> {
    let voters = Vec::from_iter(cluster.members().iter().filter(|member| !member.is_learner));
    let count_where = |is: &dyn Fn(&Member) -> bool| voters.iter().filter(|it| is(it)).count();
    let (count, needed) = (voters.len(), voters.len() / 2 + 1);
    let answering = count_where(&|it| cluster.status_of(it).is_some());
    let may_run = answering + count_where(&|it| may_run_unseen(cluster, it));
    let of_all = format!("{answering} of {count} voting members answer");
    let is_current_learner = |(state, status): (&EndpointState, &StatusResponse)| {
        status.leader != 0 && state.metrics.data_age().is_some_and(|age| age < MAX_DATA_AGE)
    };
    if count == 0 {
        None
    } else if answering == 0 && cluster.answering().any(is_current_learner) {
        let text = "a learner reaches the leader, but no voting member answers from here";
        Some(Finding::warning(text, "run this where the voters' client URLs are open"))
    } else if cluster.working_endpoint().is_none() {
        let reason = cluster.endpoints.iter().find_map(|state| state.read.as_ref()?.as_ref().err());
        let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        let remedy = match may_run < needed {
            true => remedies::REGAIN_QUORUM,
            false => "check the members' disks, and whether they reach each other's peer URLs",
        };
        let text = format!("the cluster is not available: {of_all}, {needed} are needed{reason}");
        Some(Finding::error(text, remedy))
    } else if may_run == needed && may_run < count {
        let text = match may_run == answering {
            true => format!("{of_all}, and all of them are needed"),
            false => format!("only {may_run} of {count} voting members run, and all are needed"),
        };
        Some(Finding::warning(text, "bring the missing members back before you stop another"))
    } else if count == 2 {
        let text = "the cluster stops if one of its two voting members fails";
        Some(Finding::warning(text, cluster.command("member add NAME --learner --peer-urls=URL")))
    } else {
        let text = format!("{count} voting members survive no more failures than {}", count - 1);
        count.is_multiple_of(2).then(|| Finding::warning(text, "add or remove a voting member"))
    }
}

/// Returns whether a member may have its vote although it has reported no status.
fn may_run_unseen(cluster: &Cluster, member: &Member) -> bool {
    match cluster.absence_of(member) {
        Some(Absence::WaitsForQuorum) => cluster.working_endpoint().is_none(),
        Some(Absence::RefusesLogin { .. }) => !is_disconnected(cluster, member),
        Some(_) => false,
        None => cluster.was_not_asked(member) && !is_disconnected(cluster, member),
    }
}

fn remedy(cluster: &Cluster, state: &EndpointState, absence: &Absence) -> String {
    let has_quorum = cluster.working_endpoint().is_some();
    let remedy = match (absence, state.member_id) {
        (Absence::Down { accepts_connections: true, .. }, Some(id)) => {
            return or_remove(cluster, remedies::HANGS, "If its data is lost", id);
        }
        (Absence::Down { .. }, Some(id)) => {
            return or_remove(cluster, remedies::START, "If its data is lost", id);
        }
        (Absence::Down { accepts_connections: true, .. }, None) => {
            return format!("check --endpoints and the TLS flags. Otherwise {}", remedies::HANGS);
        }
        (Absence::Down { .. }, None) => {
            return format!("check --endpoints and the TLS flags. Otherwise {}", remedies::START);
        }
        (Absence::WaitsForQuorum, None) if has_quorum => {
            "keep its files. Its URL is not in the member list of the cluster that answers. Unless \
             it is another name of a member, that cluster may be a new one without your data"
        }
        (Absence::WaitsForQuorum, _) if lost_data(cluster).is_some() => {
            "keep its files, which may be the last copy of the data"
        }
        (Absence::WaitsForQuorum, _) if has_quorum => {
            "the others have a quorum, so check whether it reaches them at their peer URLs"
        }
        (Absence::WaitsForQuorum, _) => {
            "leave it running, and keep its files. Start the members that are down, and check \
             whether all reach each other's peer URLs"
        }
        (Absence::WaitsWithoutData(_), _) if has_quorum => {
            "remove the obstacle that it names, and it joins by itself"
        }
        (Absence::WaitsWithoutData(_), _) => {
            "if its volume is only missing, mount that and restart it. Otherwise it can join only \
             if more than half of the voting members run with their data"
        }
        (Absence::InOtherCluster(_), _) => {
            "keep clients away from it, since they would see other keys. Find out which cluster \
             has your data, and keep the files of both. Then let the members of the wrong one join \
             with empty directories"
        }
        (Absence::RefusesLogin { refusal, .. }, _) => match refusal {
            Refusal::Tls => {
                "check the TLS flags, and its certificate, authorities and revocation list"
            }
            Refusal::User | Refusal::Token => {
                "log in again. If only this member refuses, compare its --auth-token and \
                 --client-cert-auth with the others, and check that it is in this cluster"
            }
            Refusal::Learner => "add a voting member to --endpoints",
        },
    };
    remedy.to_owned()
}
