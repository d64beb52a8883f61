//! The findings about the settings of members, and about the certificates of their clients.

use pintle_proto::pintlepb::{ClientCertificate, MemberSettings, ReportResponse};

use super::*;

fn reporting() -> Vec<EndpointState> {
    let report = ReportResponse { settings: Some(MemberSettings::default()), ..Default::default() };
    let add = |state| EndpointState { report: Some(report.clone()), ..state };
    healthy().into_iter().map(add).collect()
}

fn report(state: &mut EndpointState) -> &mut ReportResponse {
    state.report.as_mut().expect("the member has reported")
}

#[test]
fn each_setting_is_compared_among_the_voters_of_pintle() {
    type Change = fn(&mut MemberSettings);
    let changes: [(Change, &str); 7] = [
        (|it| it.has_backups = true, "the backups differ: m2 has --backup-url; m1, m3 have none"),
        (|it| it.has_audit_log = true, "the audit logs differ: m2 has --audit-log"),
        (|it| it.quota_bytes = 9, "the quotas differ: m1, m3 have 0 bytes; m2 has 9 bytes"),
        (|it| it.client_revocation_list = "a".into(), "m2 has a for clients and none for peers"),
        (|it| it.peer_revocation_list = "a".into(), "the revocation lists differ"),
        (|it| it.auto_rejoin = true, "m2 has --auto-rejoin"),
        (|it| it.max_cluster_version = "3.5".into(), "m2 has --max-cluster-version=3.5"),
    ];
    assert_eq!(problems(reporting()), []);
    for (change, words) in changes {
        let mut endpoints = reporting();
        change(report(&mut endpoints[1]).settings.get_or_insert_default());
        let found = problems(endpoints.clone());
        assert!(found.len() == 1 && found[0].text.contains(words), "{words}: {found:?}");

        let mut as_learner = endpoints.clone();
        status(&mut as_learner[1]).is_learner = true;
        assert_eq!(crate::settings::findings(&compared(as_learner)), [], "{words}");
        // Members of etcd have no report.
        (endpoints[0].report, endpoints[2].report) = (None, None);
        assert_eq!(problems(endpoints), [], "{words}");
    }
}

#[test]
fn an_expiring_client_is_named_once_and_no_other_client_hides_it() {
    let certificate = |days: i64, connections| ClientCertificate {
        name: "shop\n".to_owned(),
        issuer: "ca".to_owned(),
        serial: days.to_be_bytes().to_vec().into(),
        not_before: NOW + (days - 365) * 86_400,
        not_after: NOW + days * 86_400,
        connections,
        address: "10.0.0.9".to_owned(),
    };
    let warning = "certificates of clients need a renewal: \"shop\\n\" at 10.0.0.9 from the \
                   issuer \"ca\" expires in 9 days";
    for (certificates, is_named) in [
        ([certificate(9, 0), certificate(9, 1)], true),
        ([certificate(9, 0), certificate(9, 0)], true),
        ([certificate(9, 1), certificate(365, 1)], true),
        ([certificate(9, 0), certificate(365, 0)], true),
        ([ClientCertificate { not_before: NOW, ..certificate(9, 1) }, certificate(365, 1)], false),
        ([certificate(30, 1), certificate(365, 1)], false),
    ] {
        let mut endpoints = reporting();
        for (state, certificate) in endpoints.iter_mut().zip(certificates) {
            report(state).certificates.push(certificate);
        }
        let texts = Vec::from_iter(problems(endpoints).into_iter().map(|finding| finding.text));
        assert_eq!(texts, Vec::from_iter(is_named.then_some(warning)));
    }
}
