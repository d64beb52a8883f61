//! The settings that should be equal on all members, and the one that keeps them from forming an
//! empty cluster.
//!
//! The voters that run pintle must agree on whether they make backups, keep an audit log and heal
//! themselves. They must have the same quotas, revocation lists and `--max-cluster-version`.

use std::collections::BTreeMap;

use pintle_print::finding::Finding;
use pintle_proto::pintlepb::MemberSettings;

use crate::{Cluster, EndpointState};

/// A setting that should be equal.
struct Setting {
    /// A noun in the plural.
    name: &'static str,
    /// Returns the words that follow "has"; `None` for a member that is not compared.
    value: fn(&EndpointState) -> Option<String>,
    remedy: &'static str,
}

const NONE: &str = "none";

/// The most important come first.
const SETTINGS: &[Setting] = &[
    Setting {
        name: "revocation lists",
        value: |state| of_voter(state).map(revocation_lists),
        remedy: "give each member the newest list. Until then, revoked certificates work at some",
    },
    Setting {
        name: "backups",
        value: |state| of_voter(state).map(|it| flag_if(it.has_backups, "--backup-url")),
        remedy: "give all members the same --backup-url and --backup-key-file, or the backups end \
                 with the last member that has them",
    },
    Setting {
        name: "audit logs",
        value: |state| of_voter(state).map(|it| flag_if(it.has_audit_log, "--audit-log")),
        remedy: "give all members --audit-log, since each records only its own clients",
    },
    Setting {
        name: "quotas",
        value: |state| of_voter(state).map(|it| format!("{} bytes", it.quota_bytes)),
        remedy: "give all members the same --quota-backend-bytes, since the first that is full \
                 stops all writes",
    },
    Setting {
        name: "quotas of prefixes",
        // Any member that takes writes, also etcd, limits only its own clients.
        value: |state| {
            let digest = &state.quotas.as_ref()?.digest;
            Some(flag_if(!digest.is_empty(), &format!("the rules {digest}")))
        },
        remedy: "run pintle with the same --quota-file on all members",
    },
    Setting {
        name: "options for healing",
        value: |state| of_voter(state).map(|it| flag_if(it.auto_rejoin, "--auto-rejoin")),
        remedy: "give all members --auto-rejoin, or the others need you after the loss of a disk",
    },
    Setting {
        name: "held versions",
        value: |state| {
            let version = &of_voter(state)?.max_cluster_version;
            Some(flag_if(!version.is_empty(), &format!("--max-cluster-version={version}")))
        },
        remedy: "give all members the same value, unless you are raising the version",
    },
];

/// Returns the settings of a voter that runs pintle.
fn of_voter(state: &EndpointState) -> Option<&MemberSettings> {
    state.status.as_ref().filter(|status| !status.is_learner)?;
    state.report.as_ref()?.settings.as_ref()
}

fn flag_if(is_set: bool, words: &str) -> String {
    if is_set { words } else { NONE }.to_owned()
}

fn revocation_lists(settings: &MemberSettings) -> String {
    let lists = [&settings.client_revocation_list, &settings.peer_revocation_list];
    match lists.map(|list| flag_if(!list.is_empty(), list)) {
        [client, peer] if client == peer => client,
        [client, peer] => format!("{client} for clients and {peer} for peers"),
    }
}

/// Returns a finding for each setting that differs, and one about founders.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let differences = SETTINGS.iter().filter_map(|setting| difference(cluster, setting));
    differences.chain(founders(cluster)).chain(left_out(cluster)).collect()
}

/// Names the voters of pintle that have not reported their settings, although others have.
fn left_out(cluster: &Cluster) -> Vec<Finding> {
    let has_report = cluster.endpoints.iter().any(|state| state.report.is_some());
    let voters = cluster.answering().filter(|(_, status)| has_report && !status.is_learner);
    let finding = |(state, _): (&EndpointState, _)| {
        let (member, reason) = (cluster.title(state), state.report_error.as_ref()?);
        let text = format!("the settings and clients of {member} are not checked: {reason}");
        Some(Finding::info(text))
    };
    voters.filter_map(finding).collect()
}

fn difference(cluster: &Cluster, setting: &Setting) -> Option<Finding> {
    let mut members = BTreeMap::<_, Vec<_>>::new();
    for state in &cluster.endpoints {
        if let Some((value, id)) = (setting.value)(state).zip(state.member_id) {
            members.entry(value).or_default().push(id);
        }
    }
    let groups = members.iter().map(|(value, ids)| {
        let names = cluster.names(ids.iter().copied()).unwrap_or_default();
        format!("{names} {} {value}", if ids.len() == 1 { "has" } else { "have" })
    });
    let text = format!("the {} differ: {}", setting.name, Vec::from_iter(groups).join("; "));
    (members.len() > 1).then(|| Finding::warning(text, setting.remedy))
}

/// Finds members that heal themselves, and whose config file still lets them form a cluster.
fn founders(cluster: &Cluster) -> Option<Finding> {
    let files = cluster.endpoints.iter().filter_map(|state| {
        let file = &state.report.as_ref()?.settings.as_ref()?.founding_config_file;
        state.member_id.zip(Some(file).filter(|file| !file.is_empty()))
    });
    let (ids, files): (Vec<_>, Vec<_>) = files.unzip();
    let names = cluster.names(ids.into_iter())?;
    let text = format!(
        "after a loss of the disks, {names} could form an empty cluster without authentication, \
         because the config file has no line `join:`"
    );
    let voters = cluster.members().iter().filter(|member| !member.is_learner);
    let mut urls = Vec::from_iter(voters.flat_map(|member| member.peer_urls.clone()));
    urls.sort();
    let remedy = format!(
        "add this line to {} on each of these hosts, which needs no restart: join: {}",
        files[0],
        urls.join(",")
    );
    Some(Finding::warning(text, remedy))
}
