//! `diagnose` and `takeover check` on clusters with known problems.

use std::fs;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{Cluster, CommandOutput, Member, Server, TempDir};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::{ETCDCTL_TIMEOUTS, STABLE_LEADER};

/// Runs `pintle ctl` for one endpoint.
fn ctl(server: &Server, endpoint: &str, args: &[&str], dir: &Path) -> CommandOutput {
    let mut command = Command::new(&server.path);
    command
        .env_clear()
        .arg("ctl")
        .args(["--endpoints", endpoint])
        .args(ETCDCTL_TIMEOUTS)
        .args(args);
    pintle_e2e::run(&mut command, "", dir).unwrap()
}

/// Returns the lines that begin with a severity.
fn lines<'a>(output: &'a CommandOutput, severity: &str) -> Vec<&'a str> {
    output.stdout.lines().filter(|line| line.starts_with(severity)).collect()
}

#[test]
fn a_member_that_hangs_or_has_stopped_does_not_hide_the_others() {
    let server = Server::pintle();
    let mut cluster = Cluster::start("diagnose", &[&server; 3], &STABLE_LEADER).unwrap();
    let endpoint = cluster.member(0).endpoint();
    let dir = cluster.temp_dir().path().to_owned();
    let diagnose = |args: &[&str]| ctl(&server, &endpoint, args, &dir);

    // Otherwise the others could lack a leader for a moment.
    cluster.move_leader(0).unwrap();
    let healthy = diagnose(&["diagnose"]);
    assert_eq!((healthy.code, lines(&healthy, "error").len()), (0, 0), "{healthy:?}");
    assert_eq!(lines(&healthy, "info: m").len(), 3, "{healthy:?}");

    cluster.pause(2).unwrap();
    // The others need milliseconds to answer.
    let hanging = diagnose(&["diagnose", "--command-timeout=8s"]);
    cluster.resume(2).unwrap();
    cluster.stop(2).unwrap();
    let stopped = diagnose(&["diagnose"]);
    for (output, reason) in [(hanging, "no reply in time"), (stopped, "Connection refused")] {
        assert_eq!((output.code, output.stderr.as_str()), (1, ""), "{output:?}");
        let [error] = lines(&output, "error")[..] else { panic!("{output:?}") };
        assert!(error.starts_with("error: m2 (") && error.contains(reason), "{error}");
        assert!(error.contains(" member remove "), "{error}");
        assert_eq!(lines(&output, "info: m").len(), 2, "{output:?}");
    }
    let json = diagnose(&["diagnose", "-w", "json", "--skip-keys"]).stdout;
    assert!(json.starts_with("{\"findings\":[{\"severity\":\"error\",\"text\":\"m2 ("), "{json}");
}

#[test]
#[ignore = "needs etcd"]
fn a_takeover_check_finds_v2_keys_and_removed_flags() {
    let (server, etcd) = (Server::pintle(), Server::etcd_3(4));
    let temp_dir = TempDir::new("takeover-check");
    let dir = temp_dir.path();
    let member = Member::start(&etcd, dir, &["--enable-v2"]).unwrap();
    let put = HttpRequest::new("/v2/keys/old/a", "value=1").method("PUT");
    let put = put.header("Content-Type", "application/x-www-form-urlencoded");
    assert_eq!(Connection::new(member.address()).send(&put).status, 201);
    let check = |args: &[&str]| ctl(&server, &member.endpoint(), args, dir);

    let output = check(&["takeover", "check"]);
    assert_eq!((output.code, output.stderr.as_str()), (0, ""), "{output:?}");
    let expected = "warning: there are keys of the v2 API, such as /old. Remedy: keep --enable-v2";
    assert!(output.stdout.contains(expected), "{output:?}");

    let file = dir.join("etcd.service");
    fs::write(&file, "[Service]\nExecStart=/usr/bin/etcd --name m0 --ca-file=ca\n").unwrap();
    let output = check(&["takeover", "check", "--flags-from", &file.to_string_lossy()]);
    let expected = "error: option refused: flag provided but not defined: -ca-file. Remedy: use \
                    --trusted-ca-file=ca";
    assert_eq!((output.code, lines(&output, "error")), (1, vec![expected]), "{output:?}");
}
