//! The keys below `ClientTLSInfo` and `PeerTLSInfo`, which etcd reads from a config file although
//! it does not document them.
//!
//! `CRLFile` is an option. A member refuses the others that etcd 3.7.1 obeys, because it might
//! otherwise accept a client that etcd keeps out. etcd overwrites the rest with documented keys.

use super::Finding;
use super::yaml::YamlDocument;

/// Each key, and what to write instead.
const REFUSED: [(&str, &str); 7] = [
    ("AllowedCN", "list the name in allowed-cn, below client- or peer-transport-security"),
    ("AllowedHostname", "list it in allowed-hostname, below client- or peer-transport-security"),
    ("CipherSuites", "name the suites in cipher-suites"),
    ("EmptyCN", "remove it"),
    ("InsecureSkipVerify", "remove it, and give the members certificates for their addresses"),
    ("LocalAddr", "use the feature gate SetMemberLocalAddr"),
    ("ServerName", "remove it, and give the members certificates for their addresses"),
];

pub(super) fn problems(document: &YamlDocument) -> Vec<Finding> {
    let mut problems = Vec::new();
    for object in ["ClientTLSInfo", "PeerTLSInfo"] {
        for (name, advice) in REFUSED {
            let key = format!("{object}.{name}");
            let Some(location) = document.locations.get(&key.to_ascii_lowercase()) else {
                continue;
            };
            if !matches!(location.flag_value.as_deref(), None | Some("" | "false")) {
                let problem =
                    Finding::new(format!("pintle does not support {key}, which etcd obeys"));
                problems.push(
                    problem.at_line(Some(location.line)).with_advice(Some(advice.to_owned())),
                );
            }
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use crate::options::config_file::parse;

    #[test]
    fn lists_are_read_and_other_settings_of_etcd_are_refused() {
        let settings =
            parse("ClientTLSInfo: {CRLFile: a}\npeertlsinfo:\n  crlfile: b\n  ServerName: ''");
        assert!(settings.problems.is_empty() && settings.ignored.is_empty());
        assert_eq!([settings.path("client-crl-file"), settings.path("peer-crl-file")], ["a", "b"]);
        for setting in ["AllowedCN: a", "CipherSuites: [49199]", "InsecureSkipVerify: true"] {
            let problems = parse(&format!("PeerTLSInfo:\n  {setting}")).problems;
            assert_eq!(Vec::from_iter(problems.iter().map(|it| it.line)), [Some(2)], "{setting}");
        }
    }
}
