//! The findings of recorded replies.

mod absences;
mod reports;
mod restarts;
mod takeover;

use std::time::Duration;

use pintle_print::finding::{Finding, Severity};
use pintle_proto::etcdserverpb::{AlarmMember, Member, ResponseHeader, StatusResponse};

use crate::hashes::{Comparison, Sample, compare};
use crate::metrics::Metrics;
use crate::{Absence, Access, Cluster, EndpointState, findings};

const NOW: i64 = 1_800_000_000;

/// Returns a healthy cluster of three members with the ids 1 to 3, the first of which leads.
fn healthy() -> Vec<EndpointState> {
    let member = |id| Member {
        id,
        name: format!("m{id}"),
        peer_urls: vec![format!("http://10.0.0.{id}:2380")],
        client_urls: vec![format!("http://10.0.0.{id}:2379")],
        is_learner: false,
    };
    let members: Vec<Member> = (1..=3).map(member).collect();
    let state = |id| EndpointState {
        endpoint: format!("http://10.0.0.{id}:2379"),
        member_id: Some(id),
        connect_time: Duration::from_micros(312),
        status: Some(StatusResponse {
            header: Some(ResponseHeader { member_id: id, revision: 20_000, ..Default::default() }),
            version: "3.5.21".to_owned(),
            db_size: 20_480,
            db_size_in_use: 16_384,
            leader: 1,
            raft_term: 2,
            raft_applied_index: 30_000,
            ..StatusResponse::default()
        }),
        members: members.clone(),
        read: Some(Ok(Duration::from_micros(1_204))),
        metrics: Metrics::parse(
            "etcd_server_quota_backend_bytes 2.147483648e+09\n\
             etcd_debugging_mvcc_compact_revision 19000\n",
        ),
        clock: Some(NOW),
        clock_offset: Some(0),
        ..EndpointState::default()
    };
    (1..=3).map(state).collect()
}

/// Returns a cluster whose working members have the same keys.
fn compared(endpoints: Vec<EndpointState>) -> Cluster {
    let comparison = Some(Comparison::Equal { members: 2, revision: 20_000 });
    Cluster { comparison, ..Cluster::new(endpoints, NOW) }
}

/// Returns the findings of a cluster, without those that are only good to know.
fn problems(endpoints: Vec<EndpointState>) -> Vec<Finding> {
    problems_of(&compared(endpoints))
}

fn problems_of(cluster: &Cluster) -> Vec<Finding> {
    findings(cluster).into_iter().filter(|finding| finding.severity != Severity::Info).collect()
}

/// Returns the texts of the findings after a change of the second member.
fn after(change: fn(&mut EndpointState)) -> Vec<String> {
    let mut endpoints = healthy();
    change(&mut endpoints[1]);
    problems(endpoints).into_iter().map(|finding| finding.text).collect()
}

/// Replaces the replies of a member by its absence.
fn leave(state: &mut EndpointState, absence: Absence) {
    let member_id = state.member_id;
    state.disown(absence);
    state.member_id = member_id;
}

fn status(state: &mut EndpointState) -> &mut StatusResponse {
    state.status.as_mut().expect("the member answers")
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    assert_eq!(problems(healthy()), []);
    let facts = findings(&Cluster::new(healthy(), NOW));
    assert_eq!(
        facts[0].text,
        "m1 (http://10.0.0.1:2379): version 3.5.21, leader, connected in 310µs, linearizable read \
         in 1.2ms, db 20 kB (16 kB in use, quota 2.1 GB)"
    );
}

#[test]
fn warns_of_a_disk_that_is_nearly_full() {
    let texts = after(|state| {
        state.metrics =
            Metrics::parse("pintle_disk_space_low 1\npintle_disk_available_bytes 9e7\n");
    });
    assert_eq!(texts, ["the disk of m2 (http://10.0.0.2:2379) is nearly full: 90 MB are left"]);
}

#[test]
fn warns_once_of_a_member_with_another_peer_url_until_the_list_has_it() {
    let mut endpoints = healthy();
    for state in &mut endpoints[..2] {
        state.metrics = Metrics::parse(
            "pintle_peer_url_mismatch{member_id=\"3\",url=\"http://a:1\"} 1\n\
             pintle_peer_url_mismatch{member_id=\"3\",url=\"http://b:1\"} 1\n",
        );
    }
    let texts: Vec<_> = problems(endpoints.clone()).iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        ["warning: m3 advertises the peer URL http://a:1,http://b:1, but the cluster has \
          http://10.0.0.3:2380 for it, so it cannot get a snapshot. Remedy: restart it with the \
          peer URL http://10.0.0.3:2380, or if it has moved: pintle \
          --endpoints=http://10.0.0.1:2379 member update 3 --peer-urls=http://a:1,http://b:1"]
    );
    for state in &mut endpoints {
        state.members[2].peer_urls = vec!["http://B:1".to_owned()];
    }
    assert_eq!(problems(endpoints), []);
}

#[test]
fn names_a_member_that_does_not_answer() {
    let mut endpoints = healthy();
    endpoints[1] = EndpointState {
        endpoint: "10.0.0.2:2379".to_owned(),
        absence: Some(Absence::down("connection refused")),
        ..EndpointState::default()
    };
    let findings = problems(endpoints);
    let texts: Vec<_> = findings.iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        [
            "warning: 2 of 3 voting members answer, and all of them are needed. Remedy: bring the \
             missing members back before you stop another",
            "error: m2 (10.0.0.2:2379) does not answer: connection refused. Remedy: start it, or \
             check its client URL and its disk. Copy its data directory first if another member \
             was restored, rolled back or wiped meanwhile: the leader may overwrite writes that \
             only this member has. If its data is lost: pintle \
             --endpoints=http://10.0.0.1:2379 member remove 2",
        ]
    );
}

#[test]
fn explains_why_a_cluster_is_not_available() {
    let mut endpoints = healthy();
    for state in &mut endpoints[1..] {
        leave(state, Absence::down("timeout"));
    }
    endpoints[0].read = Some(Err("there is no leader".to_owned()));
    let findings = problems(endpoints);
    assert_eq!(findings.len(), 3);
    assert_eq!(
        findings[0].text,
        "the cluster is not available: 1 of 3 voting members answer, 2 are needed (there is no \
         leader)"
    );
    assert!(findings.iter().all(|it| it.remedy.contains("first if another member was restored")));
    // Without any reply, there is no member list either.
    let endpoint = "localhost:1".to_owned();
    let absence = Some(Absence::down("timeout"));
    let findings = problems(vec![EndpointState { endpoint, absence, ..EndpointState::default() }]);
    assert!(findings[0].remedy.starts_with("check --endpoints and the TLS flags. Otherwise start"));
}

#[test]
fn finds_differences_between_members() {
    let texts = after(|state| state.members[2].is_learner = true);
    let expected = "m2 (http://10.0.0.2:2379) has another member list than the other members";
    assert_eq!(texts, [expected]);
    let texts = after(|state| status(state).version = "3.4.23".to_owned());
    let expected = "the members have different versions: m1 3.5.21, m2 3.4.23, m3 3.5.21";
    assert_eq!(texts, [expected]);
    let texts = after(|state| status(state).raft_term = 1);
    assert_eq!(texts, ["m2 (http://10.0.0.2:2379) is in term 1, others are in term 2"]);
    assert_eq!(after(|state| status(state).raft_applied_index = 10), [""; 0]);
    let texts = after(|state| (status(state).raft_applied_index, state.read) = (10, None));
    assert_eq!(texts, ["m2 (http://10.0.0.2:2379) is 29990 log entries behind"]);
    let texts = after(|state| state.clock_offset = Some(-60));
    let expected = "the clock of m2 (http://10.0.0.2:2379) is 60 s behind the others";
    assert_eq!(texts, [expected]);
}

#[test]
fn finds_endpoints_that_lead_elsewhere() {
    let texts = after(|state| {
        status(state).header = Some(ResponseHeader { cluster_id: 7, ..Default::default() });
        state.endpoint = "http://10.0.1.2:2379".to_owned();
    });
    let expected = "the endpoints http://10.0.0.1:2379 and http://10.0.1.2:2379 belong to \
                    different clusters";
    assert_eq!(texts, [expected]);
    // The second member advertises the URL of the first one.
    let mut endpoints = healthy();
    endpoints.remove(1);
    for state in &mut endpoints {
        state.members[1].client_urls = state.members[0].client_urls.clone();
    }
    let texts: Vec<_> = problems(endpoints).into_iter().map(|finding| finding.text).collect();
    assert_eq!(texts, ["members without a client URL of their own were not examined: m2"]);
}

#[test]
fn finds_full_and_slow_disks() {
    let texts = after(|state| status(state).db_size = 2_100_000_000);
    let expected = "m2 (http://10.0.0.2:2379) uses 98% of its quota of 2.1 GB. Writes fail when it \
                    is full";
    assert_eq!(texts, [expected]);
    let texts = after(|state| status(state).db_size = 500_000_000);
    assert_eq!(texts, ["the db file of m2 (http://10.0.0.2:2379) has 500 MB of free space"]);
    let texts = after(|state| {
        state.metrics = Metrics::parse(
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.064\"} 10\n\
             etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.128\"} 1000\n",
        );
    });
    let expected = "m2 (http://10.0.0.2:2379) has a slow disk: 1% of the syncs of the log take up \
                    to 128ms";
    assert_eq!(texts, [expected]);
}

#[test]
fn a_cpu_quota_is_named_if_it_can_explain_slow_syncs() {
    for (paused_seconds, words) in [(0.01, "has a slow disk"), (3.0, "has paused it for 3.0 s")] {
        let mut endpoints = healthy();
        endpoints[1].metrics = Metrics::parse(&format!(
            "etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"0.128\"}} 1000\n\
             etcd_disk_wal_fsync_duration_seconds_count 1000\n\
             pintle_cpu_throttled_seconds_total {paused_seconds}\n"
        ));
        assert!(problems(endpoints).iter().any(|it| it.text.contains(words)), "{words}");
    }
}

#[test]
fn the_larger_commits_of_pintle_may_take_longer_than_those_of_etcd() {
    for (server, seconds, warnings) in
        [("etcd", 0.064, 1), ("pintle", 0.064, 0), ("pintle", 0.512, 1)]
    {
        let mut endpoints = healthy();
        endpoints[1].metrics = Metrics::parse(&format!(
            "etcd_disk_backend_commit_duration_seconds_bucket{{le=\"{seconds}\"}} 1000\n\
             {server}_disk_stalled 0\n"
        ));
        let slow = problems(endpoints).into_iter().filter(|it| it.text.contains("slow disk"));
        assert_eq!(slow.count(), warnings, "{server}, {seconds} s");
    }
}

#[test]
fn tells_when_a_store_without_compactions_is_full() {
    let mut endpoints = healthy();
    for state in &mut endpoints {
        // 100 MB a day.
        state.metrics = Metrics::parse(&format!(
            "etcd_server_quota_backend_bytes 1e+09\netcd_debugging_mvcc_compact_revision -1\n\
             etcd_debugging_mvcc_total_put_size_in_bytes 1e+08\nprocess_start_time_seconds {}\n",
            NOW - 86_400
        ));
    }
    let findings = problems(endpoints);
    assert_eq!(
        findings[0].text,
        "none of the 20000 revisions was ever compacted. At this rate, the db file is full in 10.0 \
         days"
    );
}

#[test]
fn a_young_cluster_is_not_told_to_compact_if_its_leader_will_in_time() {
    let retention = |unit, it| format!("pintle_auto_compaction_retention{{unit=\"{unit}\"}} {it}");
    for (metric, uptime, warnings) in [
        (retention("seconds", 3600), 60, 0),
        (retention("seconds", 3_600_000), 60, 1),
        (retention("seconds", 0), 60, 1),
        (retention("revisions", 1000), 60, 0),
        (retention("revisions", 2_000_000_000), 60, 1),
        (String::new(), 60, 0),
        (String::new(), 100_000, 1),
    ] {
        let mut endpoints = healthy();
        for state in &mut endpoints {
            state.metrics = Metrics::parse(&format!(
                "etcd_debugging_mvcc_compact_revision -1\n{metric}\n\
                 etcd_server_quota_backend_bytes 1000000000\n\
                 etcd_debugging_mvcc_total_put_size_in_bytes 100000\n\
                 process_start_time_seconds {}\n",
                NOW - uptime
            ));
        }
        let found = problems(endpoints).into_iter().filter(|it| it.text.contains("compacted"));
        assert_eq!(found.count(), warnings, "{metric}");
    }
}

#[test]
fn the_status_ends_with_the_worst_finding() {
    let mut endpoints = healthy();
    let end = |endpoints: &[EndpointState]| {
        let overview = compared(endpoints.to_vec()).overview();
        assert!(overview.lines().all(|line| line.chars().count() <= 80), "{overview}");
        overview.rsplit("\n\n").next().unwrap_or_default().replace('\n', " ")
    };
    assert!(end(&endpoints).starts_with("Leader:"));
    endpoints[0].connect_time = Duration::from_secs(1);
    assert!(end(&endpoints).starts_with("warning: m1 (http://10.0.0.1:2379): connecting"));
    status(&mut endpoints[1]).db_size = 1_900_000_000;
    assert!(end(&endpoints).contains("uses 88% of its quota"));
    leave(&mut endpoints[2], Absence::WaitsForQuorum);
    assert_eq!(
        end(&endpoints),
        "error: m3 (http://10.0.0.3:2379) is waiting for a quorum: it runs, but has no leader. \
         `pintle diagnose` has the remedy, and 3 more findings. "
    );
}

#[test]
fn finds_a_member_that_others_of_pintle_cannot_connect_to() {
    let with_peers = |program: &str, reached: [&[u64]; 3]| {
        let mut endpoints = healthy();
        for (state, ids) in endpoints.iter_mut().zip(reached) {
            let peer = |kind, id: &u64| format!("etcd_network_{kind}_peers{{Remote=\"{id}\"}} 1\n");
            let known = [1, 2, 3].iter().map(|id| peer("known", id));
            let peers = String::from_iter(known.chain(ids.iter().map(|id| peer("active", id))));
            state.metrics = Metrics::parse(&format!("{peers}{program}_x 1"));
        }
        let found = crate::peer_ports::findings(&compared(endpoints));
        Vec::from_iter(found.iter().map(|it| it.text.split(" at ").next().unwrap().to_owned()))
    };
    assert_eq!(with_peers("pintle", [&[2, 3], &[1, 3], &[1, 2]]), [""; 0]);
    assert_eq!(with_peers("pintle", [&[2], &[1], &[1, 2]]), ["m1, m2 cannot connect to m3"]);
    assert_eq!(with_peers("pintle", [&[2, 3], &[1], &[1, 2]]), ["m2 cannot connect to m3"]);
    assert_eq!(with_peers("etcd", [&[2], &[1], &[1, 2]]), [""; 0]);
}

#[test]
fn finds_alarms_and_problems_of_users() {
    let mut cluster = Cluster::new(healthy(), NOW);
    cluster.alarms = vec![AlarmMember { member_id: 2, alarm: 1 }];
    let users = vec![("root".to_owned(), vec!["root".to_owned()]), ("eve".to_owned(), vec![])];
    cluster.access = Some(Access { is_enabled: Some(false), users: Some(users), roles: vec![] });
    let texts: Vec<_> = problems_of(&cluster).into_iter().map(|finding| finding.text).collect();
    assert_eq!(
        texts,
        [
            "alarm NOSPACE: the db file of m2 is full, and writes fail",
            "there are users, but authentication is off: everybody may read and write all keys",
            "users without a role, who may read nothing: eve",
        ]
    );
}

/// Faults of a member, with a part of their errors.
type Fault = (fn(&mut EndpointState), &'static str);
const FAULTS: [Fault; 6] = [
    (|it| leave(it, Absence::down("timeout")), "does not answer"),
    (|it| status(it).errors.push("etcdserver: raft log lost".into()), "lost a part of its log"),
    (|it| (status(it).leader, it.read) = (0, Some(Err(String::new()))), "is cut off"),
    (|it| it.read = Some(Err(String::new())), "cannot serve linearizable reads"),
    (|it| it.write_error = Some(String::new()), "does not apply new log entries"),
    (|it| it.stalled_sync = Some(Duration::from_secs(9)), "has a stalled disk"),
];

fn removes_a_member(cluster: &Cluster) -> bool {
    findings(cluster).iter().any(|finding| finding.remedy.contains("member remove"))
}

#[test]
fn each_fault_is_an_error_and_no_member_is_removed_beside_a_second_one() {
    for (at, (fault, text)) in FAULTS.into_iter().enumerate() {
        let mut cluster = compared(healthy());
        fault(&mut cluster.endpoints[1]);
        let found = findings(&cluster);
        let is_expected = |it: &Finding| it.severity == Severity::Error && it.text.contains(text);
        assert!(found.iter().any(is_expected), "{text}: {found:?}");
        assert_eq!(removes_a_member(&cluster), at < 2, "{text}");
        for (second, second_text) in FAULTS {
            let mut cluster = cluster.clone();
            second(&mut cluster.endpoints[2]);
            assert!(!removes_a_member(&cluster), "{text}, {second_text}");
        }
        for comparison in [
            None,
            Some(Comparison::Different(String::new())),
            Some(Comparison::Unknown(String::new())),
            Some(Comparison::NotAllowed),
            Some(Comparison::Unsupported),
        ] {
            assert!(!removes_a_member(&Cluster { comparison, ..cluster.clone() }), "{text}");
        }
        let alarms = vec![AlarmMember { member_id: 3, alarm: 2 }];
        assert!(!removes_a_member(&Cluster { alarms, ..cluster.clone() }), "{text}");
        cluster.endpoints[0].members.pop();
        assert!(!removes_a_member(&cluster), "{text}");
    }
}

#[test]
fn only_hashes_of_the_same_revision_compaction_and_method_are_compared() {
    let with = |version: &str, revision, compact_revision, hash, has_keys| {
        let mut cluster = Cluster::new(healthy(), NOW);
        status(&mut cluster.endpoints[1]).version = version.to_owned();
        let first = Sample { revision: 9, compact_revision: 5, hash: 1, has_keys };
        let second = Sample { revision, compact_revision, hash, has_keys };
        let samples: Vec<_> = cluster.endpoints.iter().zip([first, second]).collect();
        compare(&cluster, 9, &samples)
    };
    assert!(matches!(with("3.7.1", 9, 5, 1, true), Some(Comparison::Equal { .. })));
    assert!(matches!(with("3.7.1", 9, 5, 2, false), Some(Comparison::Equal { .. })));
    assert!(matches!(with("3.7.1", 9, 5, 2, true), Some(Comparison::Different(_))));
    assert!(matches!(with("3.7.1", 8, 5, 1, true), Some(Comparison::Different(_))));
    assert!(matches!(with("3.4.23", 9, 5, 2, true), Some(Comparison::Unknown(_))));
    assert_eq!(with("3.7.1", 9, 6, 2, true), None);
    assert_eq!(with("3.7.1", 10, 5, 2, true), None);
}
