//! Requests to members of an existing cluster: member list, versions and downgrade status.

use std::time::Duration;

use pintle_node::{Member, MemberId};
use pintle_peer::cluster_info::{self, Versions};
use pintle_peer::{Dialer, RequestError};
use tokio::task::JoinSet;

/// A member's id and peer URLs.
pub(super) type MemberUrls = (MemberId, Vec<String>);

/// A cluster as one of its members describes it. Members that have not started yet have no name.
#[derive(Debug)]
pub(super) struct RemoteCluster {
    pub(super) cluster_id: u64,
    /// Sorted by id, never empty.
    pub(super) members: Vec<Member>,
}

/// Converts a member of a list that another member has sent.
pub(crate) fn member_from(member: pintle_proto::etcdserverpb::Member) -> Member {
    let pintle_proto::etcdserverpb::Member { id, name, peer_urls, client_urls, is_learner } =
        member;
    Member { id: MemberId(id), name, peer_urls, client_urls, is_learner }
}

/// Returns the sorted peer URLs of all members except this one.
pub(super) fn peer_urls_of_others(members: &[Member], local_name: &str) -> Vec<String> {
    let others = members.iter().filter(|member| member.name != local_name);
    let mut urls: Vec<_> = others.flat_map(|member| member.peer_urls.clone()).collect();
    urls.sort();
    urls
}

/// Requests the member list from all URLs at once and returns the first valid one. Logs failures.
pub(super) async fn fetch(
    dialer: &Dialer,
    urls: &[String],
    timeout: Duration,
) -> Result<RemoteCluster, &'static str> {
    let mut requests = JoinSet::new();
    for url in urls.iter().cloned() {
        let dialer = dialer.clone();
        requests.spawn(async move {
            (cluster_info::fetch_members_at(&dialer, &url, timeout).await, url)
        });
    }
    let mut is_empty = false;
    while let Some(answer) = requests.join_next().await {
        // A task fails to join only if the runtime shuts down.
        let Ok((answer, url)) = answer else { continue };
        match answer {
            Ok((_, members)) if members.is_empty() => is_empty = true,
            Ok((cluster_id, members)) => {
                let mut members: Vec<_> = members.into_iter().map(member_from).collect();
                members.sort_by_key(|member| member.id);
                return Ok(RemoteCluster { cluster_id, members });
            }
            Err(failure) => {
                let message = match failure {
                    RequestError::Connection(_) | RequestError::Timeout => {
                        "failed to get cluster response"
                    }
                    _ => "failed to unmarshal cluster response",
                };
                let address = format!("{url}/members");
                tracing::warn!(address, error = %failure, "{message}");
            }
        }
    }
    Err(match is_empty {
        true => "failed to get raft cluster member(s) from the given URLs",
        false => "could not retrieve cluster information from the given URLs",
    })
}

/// Returns the versions of all members that answer.
pub(super) async fn fetch_versions(
    dialer: &Dialer,
    members: &[MemberUrls],
    timeout: Duration,
) -> Vec<(MemberId, Versions)> {
    let mut requests = JoinSet::new();
    for (id, urls) in members.iter().cloned() {
        let dialer = dialer.clone();
        requests.spawn(async move {
            let mut failures = Vec::new();
            for url in urls {
                match cluster_info::fetch_version(&dialer, &url, timeout).await {
                    Ok(versions) => return (id, Some(versions), failures),
                    Err(failure) => failures.push((format!("{url}/version"), failure)),
                }
            }
            (id, None, failures)
        });
    }
    let mut versions = Vec::new();
    for (id, answer, failures) in requests.join_all().await {
        for (address, failure) in &failures {
            log_url_failure(id, address, failure);
        }
        match answer {
            Some(answer) => versions.push((id, answer)),
            None => {
                let last = failures.last().map(|(_, failure)| failure);
                log_member_failure("failed to get version", id, last);
            }
        }
    }
    versions
}

/// Returns whether a downgrade is under way; false if no member answers.
pub(super) async fn downgrade_enabled(
    dialer: &Dialer,
    members: &[MemberUrls],
    timeout: Duration,
) -> bool {
    for (id, urls) in members {
        let mut last = None;
        for url in urls {
            match cluster_info::fetch_downgrade_enabled(dialer, url, timeout).await {
                Ok(enabled) => return enabled,
                Err(failure) => {
                    log_url_failure(*id, &format!("{url}/downgrade/enabled"), &failure);
                    last = Some(failure);
                }
            }
        }
        log_member_failure("failed to get downgrade enabled status", *id, last.as_ref());
    }
    false
}

/// Logs that a URL has given no valid answer.
fn log_url_failure(id: MemberId, address: &str, failure: &RequestError) {
    let message = match failure {
        RequestError::Malformed(_) => "failed to unmarshal response",
        _ => "failed to reach the peer URL",
    };
    tracing::warn!(address, "remote-member-id" = %id, error = %failure, "{message}");
}

/// Logs that none of a member's URLs has given a valid answer.
fn log_member_failure(message: &str, id: MemberId, last: Option<&RequestError>) {
    let error = last.map(ToString::to_string);
    tracing::warn!("remote-member-id" = %id, error, "{message}");
}
