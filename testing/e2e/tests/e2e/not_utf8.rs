//! Command lines and environment variables that are not valid UTF-8, such as file names in Latin-1:
//! paths keep their bytes, other options are refused.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, Member, RunningCommand, Server, TempDir};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::timing::TIMEOUT;

/// "données" in Latin-1.
const LATIN_1: &[u8] = b"donn\xe9es";

fn bytes(bytes: &[u8]) -> &OsStr {
    OsStr::from_bytes(bytes)
}

#[test]
#[ignore = "needs etcd"]
fn a_data_directory_may_have_a_name_in_latin_1() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let temp_dir = TempDir::new("latin-1");
    let folder = temp_dir.path().join(bytes(LATIN_1));
    let flags = ["--unsafe-no-fsync", "--auto-tls", "--enable-pprof"];
    let mut member = Member::start(&etcd, &folder, &flags).unwrap();
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    Client::connect(&member).unwrap().call(&put).unwrap();
    for server in [&pintle, &pintle, &etcd] {
        member.stop().unwrap();
        member.restart(server).unwrap();
        let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
        assert_eq!(Client::connect(&member).unwrap().call(&range).unwrap().count, 1);
        let (code, vars) = member.get("/debug/vars").unwrap();
        assert_eq!((code, vars.contains("es/data")), (200, true), "{}: {vars}", server.name);
        assert_eq!(member.get("/debug/pprof/cmdline").unwrap().0, 200);
    }
    assert_eq!(names(temp_dir.path()), [LATIN_1]);
}

#[test]
fn paths_in_variables_and_flags_keep_their_bytes() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("latin-1");
    let work = temp_dir.join("work");
    std::fs::create_dir(&work).unwrap();
    let urls = ["http://127.0.0.1:0"; 2];
    let mut command = Command::new(&pintle.path);
    command.env_clear().current_dir(&work);
    command.env("ETCD_DATA_DIR", bytes(LATIN_1)).env("ETCD_NAME", "n1");
    command.env("ETCD_WAL_DIR", bytes(b"journal-d'\xe9critures"));
    command.args([OsString::from("--log-outputs"), bytes(b"stderr,\xe9tat.log").into()]);
    command.arg(flag("--audit-log=", b"v\xe9rification.log"));
    command.args(["--listen-client-urls", urls[0], "--advertise-client-urls", urls[1]]);
    command.args(["--listen-peer-urls", urls[0]]);
    let running = RunningCommand::start(&mut command, "", temp_dir.path()).unwrap();
    let served = pintle_e2e::wait_until(TIMEOUT, || {
        running.stderr().contains("ready to serve client requests").then_some(())
    });
    served.unwrap_or_else(|| panic!("the member does not become ready: {}", running.stderr()));
    let expected: [&[u8]; 4] =
        [LATIN_1, b"journal-d'\xe9critures", b"v\xe9rification.log", b"\xe9tat.log"];
    assert_eq!(names(&work), expected);
}

#[test]
fn other_options_are_refused_by_name() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("latin-1");
    let refusal = |change: &dyn Fn(&mut Command)| {
        let mut command = Command::new(&pintle.path);
        command.env_clear().current_dir(temp_dir.path());
        change(&mut command);
        let outcome = pintle_e2e::run(&mut command, "", temp_dir.path()).unwrap();
        assert!(outcome.code > 0, "{outcome:?}");
        outcome.stderr
    };
    let by_variable = |name: &'static str| {
        refusal(&|command| {
            command.env(name, bytes(b"\xe9"));
        })
    };
    for name in ["ETCD_NAME", "ETCD_INITIAL_CLUSTER_TOKEN", "ETCD_LISTEN_CLIENT_URLS"] {
        let stderr = by_variable(name);
        let expected = format!(r#"invalid value \"\\xE9\" for {name}: not valid UTF-8"#);
        assert!(stderr.contains(&expected), "{stderr}");
    }
    let by_flag = |words: &[&str], name: &str| {
        refusal(&|command| {
            command.args(words).arg(flag(name, b"=\xe9"));
        })
    };
    let stderr = by_flag(&[], "--name");
    assert!(
        stderr.starts_with(r#"invalid value "\xE9" for flag -name: not valid UTF-8"#),
        "{stderr}"
    );
    for words in [["gateway", "start"], ["grpc-proxy", "start"]] {
        let stderr = by_flag(&words, "--endpoints");
        let expected = r#"invalid argument "\xE9" for "--endpoints" flag: not valid UTF-8"#;
        assert!(stderr.contains(expected), "{stderr}");
    }
}

fn flag(name: &str, value: &[u8]) -> OsString {
    let mut flag = OsString::from(name);
    flag.push(bytes(value));
    flag
}

fn names(folder: &Path) -> Vec<Vec<u8>> {
    let entries = std::fs::read_dir(folder).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().as_bytes().to_vec());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}
