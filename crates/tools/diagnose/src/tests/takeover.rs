//! The findings before a takeover, and those about the way back.

use pintle_proto::etcdserverpb::DowngradeInfo;

use super::*;

const HOLDS_3_5: &str = "pintle_max_cluster_version{version=\"3.5\"} 1";

/// Returns a cluster of a version that it has reached by an upgrade, with further metrics.
fn cluster(release: &str, version: &str, metrics: &str) -> Cluster {
    let mut endpoints = healthy();
    for state in &mut endpoints {
        release.clone_into(&mut status(state).version);
        state.metrics = Metrics::parse(&format!(
            "etcd_cluster_version{{cluster_version=\"3.3\"}} 0\n\
             etcd_cluster_version{{cluster_version=\"{version}\"}} 1\n{metrics}"
        ));
    }
    Cluster::new(endpoints, NOW)
}

fn check(cluster: &Cluster) -> String {
    Vec::from_iter(crate::takeover::findings(cluster).iter().map(Finding::to_string)).join("\n")
}

#[test]
fn an_upgraded_cluster_gets_the_line_for_its_version_and_no_warning() {
    let report = check(&cluster("3.6.16", "3.6", ""));
    assert!(report.ends_with(": ETCD_MAX_CLUSTER_VERSION=3.6"), "{report}");
    assert!(report.lines().all(|line| line.starts_with("info")), "{report}");
}

#[test]
fn a_newer_cluster_needs_a_downgrade() {
    let report = check(&cluster("3.8.0", "3.8", ""));
    assert!(report.starts_with("error") && report.ends_with("downgrade enable 3.7"), "{report}");
    assert!(!check(&cluster("3.8.0", "3.7", "")).contains("error"));
}

#[test]
fn the_limits_with_authentication_follow_the_patch_release_and_the_users() {
    let (long_password, patroni, watch) = ("error: this version accepts a new", "Patroni", "Watch");
    for (release, is_enabled, role, words, is_reported) in [
        ("3.4.27", Some(true), "root", long_password, true),
        ("3.4.27", None, "root", "error: if authentication is on, this", true),
        ("3.4.28", None, "root", "error", false),
        ("3.4.23", Some(false), "app", "error", false),
        ("3.5.9", Some(true), "root", "error", true),
        ("3.5.10", Some(true), "app", "error", false),
        ("3.6.8", Some(true), "root", patroni, true),
        ("3.6.9", Some(true), "app", patroni, false),
        ("3.6.13", Some(true), "app", watch, true),
        ("3.6.13", Some(true), "root", watch, false),
        ("3.5.35", Some(true), "app", "warning: during an alarm", true),
        ("3.5.35", Some(false), "app", "warning", false),
    ] {
        let users = [("root", "root"), ("user", role)];
        let users = Some(users.map(|(name, role)| (name.to_owned(), vec![role.to_owned()])).into());
        let access = Some(Access { is_enabled, users, roles: Vec::new() });
        let report = check(&Cluster { access, ..cluster(release, &release[..3], "") });
        let has_words = report.lines().any(|line| match words {
            "error" | "warning" => line.starts_with(words),
            _ => line.contains(words),
        });
        assert_eq!(has_words, is_reported, "{words} for {release}: {report}");
    }
}

#[test]
fn the_status_names_the_etcd_that_can_return_and_what_it_needs() {
    let gate = "etcd_server_feature_enabled{name=\"LeaseCheckpoint\",stage=\"ALPHA\"} 1";
    let v2 = "etcd_debugging_store_watchers 0";
    for (version, metrics, words, warnings) in [
        ("3.5", [HOLDS_3_5, ""], "to etcd 3.5", 0),
        ("3.7", [HOLDS_3_5, ""], "is above --max-cluster-version", 1),
        ("3.4", [HOLDS_3_5, ""], "Not all members hold", 1),
        ("3.5", [HOLDS_3_5, "etcd_server_quota_backend_bytes 24000"], "a larger --quota", 1),
        ("3.5", [HOLDS_3_5, gate], "checkpoints", 0),
        ("3.5", ["pintle_disk_stalled 0", ""], "Not all members hold", 1),
        ("3.5", ["pintle_disk_stalled 0", v2], "to etcd 3.5. The version cannot rise", 0),
        ("3.7", ["pintle_disk_stalled 0", v2], "not possible", 0),
    ] {
        let cluster = cluster("3.7.1", version, &metrics.join("\n"));
        let lines = crate::way_back::summary(&cluster).unwrap();
        assert!(lines.last().unwrap().contains(words), "{lines:?}");
        assert_eq!(problems_of(&cluster).len(), warnings, "{lines:?}");
    }
    assert_eq!(crate::way_back::summary(&cluster("3.5.21", "3.5", "")), None);
}

#[test]
fn a_downgrade_holds_its_version_without_the_option() {
    for (is_enabled, target, conditions) in
        [(true, "3.6.0", 0), (false, "3.6.0", 1), (true, "3.5.0", 1)]
    {
        let mut cluster = cluster("3.7.1", "3.6", "pintle_disk_stalled 0");
        for state in &mut cluster.endpoints {
            let downgrade = status(state).downgrade_info.insert(DowngradeInfo::default());
            downgrade.enabled = is_enabled;
            target.clone_into(&mut downgrade.target_version);
        }
        let lines = crate::way_back::summary(&cluster).unwrap();
        assert_eq!(lines.len(), 1 + conditions, "{lines:?}");
        assert_eq!(crate::way_back::findings(&cluster).len(), conditions, "{lines:?}");
    }
}
