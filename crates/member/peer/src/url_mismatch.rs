//! Warns of members that run with other peer URLs than the cluster has for them.
//!
//! Such a member seems to work, because it requests its streams from the others and posts its own
//! messages. But nobody can connect to it, so it gets no snapshot. Nothing is changed here: the
//! operator knows which of the URLs is the right one.
//!
//! The guarantee: a member that is reached at a URL of the member list is never reported.
//! `--initial-advertise-peer-urls` is often outdated, missing, or an address for a name.

use std::sync::Arc;
use std::time::Duration;

use pintle_net::Url;
use pintle_proto::etcdserverpb::Member;

use crate::member_status;
use crate::transport::Shared;

/// The time between two checks. A mismatch is reported when two in a row have found it: a member
/// that has just started has no connections yet, and may have an old member list.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The default of `--initial-advertise-peer-urls`, which a restart does not need.
const DEFAULT_URL: &str = "http://localhost:2380";

/// A member whose advertised URLs are not those in the member list.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Mismatch {
    member_id: u64,
    listed: Vec<String>,
    advertised: Vec<String>,
}

impl Mismatch {
    /// Compares the URLs as written. Returns `None` if the member advertises one of the list, or
    /// none that is of use.
    fn find(member: &Member, advertised: &[String]) -> Option<Mismatch> {
        let is_known = !advertised.is_empty() && advertised != [DEFAULT_URL];
        let differs = is_known && !pintle_net::have_common_url(&member.peer_urls, advertised);
        (differs && advertised.iter().all(|url| is_safe_in_a_command(url))).then(|| Mismatch {
            member_id: member.id,
            listed: member.peer_urls.clone(),
            advertised: advertised.to_vec(),
        })
    }

    fn log(&self) {
        let id = format!("{:x}", self.member_id);
        let (listed, advertised) = (self.listed.join(","), self.advertised.join(","));
        tracing::warn!(
            "member-id" = id,
            "peer-urls-in-cluster" = listed,
            "advertised-peer-urls" = advertised,
            remedy = format!(
                "restart it with the peer URL {listed}, or if it has moved: pintle member update \
                 {id} --peer-urls={advertised}"
            ),
            "member advertises other peer URLs than the cluster has, and cannot get a snapshot"
        );
    }
}

/// Returns whether a text is a URL that a shell would not run. It comes from a request header, and
/// becomes a part of a command that an operator copies.
fn is_safe_in_a_command(url: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/%[]".contains(&byte);
    url.bytes().all(is_plain) && Url::parse(url).is_ok()
}

/// Checks this member and those that connect to it. Logs each mismatch once, and keeps the metric
/// current.
pub(crate) async fn watch(shared: Arc<Shared>) {
    let (mut suspected, mut reported) = (Vec::new(), Vec::new());
    let mut checks_itself = true;
    while let Some(members) = shared.node().map(|node| node.membership().list()) {
        let mut found: Vec<_> = members.iter().filter_map(|it| check_other(&shared, it)).collect();
        let own = members.iter().find(|member| member.id == shared.identity.member_id);
        if let Some(own) = own.filter(|_| checks_itself) {
            match Mismatch::find(own, &shared.identity.urls) {
                Some(mismatch) if !is_reached(&shared, &mismatch).await => found.push(mismatch),
                // To move a member, `member update` comes before the restart. Until then the others
                // keep their connections, but a sole member has none that could show that.
                _ => checks_itself = members.len() > 1,
            }
        }
        let lasting: Vec<_> = found.iter().filter(|it| suspected.contains(*it)).cloned().collect();
        lasting.iter().filter(|it| !reported.contains(*it)).for_each(Mismatch::log);
        if lasting != reported {
            set_metric(&shared, &lasting);
        }
        (suspected, reported) = (found, lasting);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the mismatch of another member that connects to this one, but cannot be connected to.
fn check_other(shared: &Shared, member: &Member) -> Option<Mismatch> {
    let peer = shared.peer(member.id)?;
    if peer.is_reached() {
        // If it hangs later, its stream stays connected, and its URLs are not the reason.
        peer.set_advertised_urls(Vec::new());
    }
    Mismatch::find(member, &peer.advertised_urls()).filter(|_| peer.reaches_this_member())
}

/// Returns whether the URLs of the member list lead to this member: another one has connected, or
/// this process answers there.
async fn is_reached(shared: &Shared, own: &Mismatch) -> bool {
    if shared.all_peers().iter().any(|peer| peer.reaches_this_member()) {
        return true;
    }
    // A member that stops has nothing to report.
    let Some(node) = shared.node() else { return true };
    // An answer at a loopback address says nothing about members on other machines.
    let is_loopback = |url: &String| Url::parse(url).is_ok_and(|url| url.is_loopback());
    let is_only_local = own.advertised.iter().all(is_loopback);
    for url in &own.listed {
        if is_loopback(url) && !is_only_local {
            continue;
        }
        let timeout = shared.identity.dial_timeout.min(CHECK_INTERVAL);
        let status = member_status::fetch(&shared.identity.dialer, url, None, timeout).await;
        if matches!(status, Ok(Some(status)) if status.process_id == node.process_id()) {
            return true;
        }
    }
    false
}

fn set_metric(shared: &Shared, mismatches: &[Mismatch]) {
    let gauges = &shared.metrics.url_mismatch;
    gauges.reset();
    for Mismatch { member_id, advertised, .. } in mismatches {
        for url in advertised {
            gauges.with_label_values(&[&format!("{member_id:x}"), url]).set(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_list_of_other_urls_is_a_mismatch() {
        let urls = |list: &str| list.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let member =
            Member { peer_urls: urls("http://a:1 http://[fd00::1]:1"), ..Member::default() };
        for (advertised, is_mismatch) in [
            ("http://a:2", true),
            ("https://a:1 unix://a:1", true),
            ("http://[fd00:0::1]:1 http://A:1", false),
            ("http://a:1 http://b:1", false),
            (DEFAULT_URL, false),
            ("", false),
            ("http://b;c:1", false),
        ] {
            let found = Mismatch::find(&member, &urls(advertised));
            assert_eq!(found.is_some(), is_mismatch, "{advertised}");
        }
    }
}
