//! Problems that are reported before a member starts.

use std::fs;

use super::{Authority, TestFiles, fixture};
use crate::tls::{Endpoint, TlsInfo, certificate_problems};
use crate::url::Url;

/// Asserts that there is one problem, with this text in it.
#[track_caller]
fn assert_problem(info: &TlsInfo, endpoint: Endpoint, part: &str, is_error: bool) {
    let problems = certificate_problems(info, endpoint, &[]);
    let [problem] = problems.as_slice() else { panic!("not one problem: {problems:?}") };
    assert!(problem.text.contains(part) && problem.is_error == is_error, "{problem:?}");
}

#[test]
fn only_peer_certificates_must_be_of_the_own_authority() {
    let files = TestFiles::new();
    assert_eq!(certificate_problems(&files.info("server"), Endpoint::Peer, &[]), []);
    Authority::new("other").issue(&files.directory, "stranger", 12, 365);
    assert_eq!(certificate_problems(&files.info("stranger"), Endpoint::Client, &[]), []);
    assert_problem(&files.info("stranger"), Endpoint::Peer, "unknown authority", false);
}

#[test]
fn an_unsupported_authority_is_an_error_if_there_is_no_other() {
    let files = TestFiles::new();
    let info = files.info("server");
    let trust = |name: &str, other: &str| {
        let pem = fs::read_to_string(fixture(name)).expect("the file can be read");
        fs::write(&info.trusted_ca_file, pem + other).expect("the write succeeds");
    };
    trust("p224-ca.pem", "");
    assert_problem(&info, Endpoint::Client, "on the curve P-224, which pintle does not", true);
    trust("p224-ca.pem", &files.authority.0.pem());
    assert_problem(&info, Endpoint::Peer, "on the curve P-224, which pintle does not", false);
    trust("short-rsa.pem", "");
    assert_problem(&info, Endpoint::Client, "1024 bits, with which pintle verifies only", false);
}

#[test]
fn a_trusted_certificate_that_may_not_sign_is_named() {
    let files = TestFiles::new();
    let info = files.info("server");
    fs::copy(&info.cert_file, &info.trusted_ca_file).expect("the copy succeeds");
    assert_problem(&info, Endpoint::Client, "lacks CA:TRUE", false);
}

#[test]
fn ignored_blocks_and_unusable_hosts_are_named() {
    let files = TestFiles::new();
    let (info, pem) = (files.info("server"), files.authority.0.pem());
    let url = Url::parse("https://member.1:2379").expect("the URL is valid");
    let problems = certificate_problems(&info, Endpoint::Client, &[url]);
    assert!(problems[0].is_error && problems[0].text.contains("\"member.1\" cannot be used"));
    fs::write(&info.trusted_ca_file, format!("\u{feff}{pem}{pem}")).expect("the write succeeds");
    assert_problem(&info, Endpoint::Peer, "the PEM block in line 1 is damaged", false);
}
