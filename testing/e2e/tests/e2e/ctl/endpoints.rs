//! The choice of a member: spellings of endpoints, learners, contexts and variables.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{
    Cluster, CommandOutput, Member, Proxy, RunningCommand, Server, ServiceUser, TempDir,
};

use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

/// Returns pintle with the words of a line as its arguments, and `dir` as its home.
fn pintle(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(Server::pintle().path);
    command.env_clear().env("HOME", dir).current_dir(dir).args(line.split(' '));
    command
}

/// Returns `pintle ctl` with `ETCDCTL_ENDPOINTS`.
fn ctl(dir: &Path, endpoints: &str, line: &str) -> Command {
    let mut command = pintle(dir, &format!("ctl {} {line}", ETCDCTL_TIMEOUTS.join(" ")));
    command.env("ETCDCTL_ENDPOINTS", endpoints);
    command
}

fn run(dir: &Path, endpoints: &str, line: &str) -> CommandOutput {
    pintle_e2e::run(&mut ctl(dir, endpoints, line), "", dir).unwrap()
}

/// Returns the output of a command that must succeed.
fn output(dir: &Path, endpoints: &str, line: &str) -> String {
    let output = run(dir, endpoints, line);
    assert_eq!(output.code, 0, "{endpoints:?} {line}: {output:?}");
    output.stdout
}

#[test]
fn all_tools_accept_endpoints_as_people_write_them() {
    let (server, temp_dir) = (Server::pintle(), TempDir::new("endpoints"));
    let dir = temp_dir.path();
    let member = Member::start(&server, dir, &["--enable-v2"]).unwrap();
    let (host, port) = (member.address().ip(), member.address().port());
    let list = format!(",\"http://[{host}]:{port}/\",\n");
    for line in ["put k v", "endpoint health", "snapshot save backup.db", "defrag"] {
        output(dir, &list, line);
    }
    output(dir, &list, &format!("make-mirror --drain --prefix=k --dest-prefix=copy {list}"));
    for (api, line) in [
        ("2", format!("ctl --timeout=60s --total-timeout=60s --endpoints={list} set k v")),
        ("3", format!("v2-migration start --dry-run --endpoints={list} --dest-endpoints={list}")),
    ] {
        let result = pintle_e2e::run(pintle(dir, &line).env("ETCDCTL_API", api), "", dir).unwrap();
        assert_eq!(result.code, 0, "{line}: {result:?}");
    }
    let grpc_proxy = Proxy::grpc(&server, &list, &[]).unwrap();
    assert_eq!(grpc_proxy.get("/metrics").unwrap().0, 200);
    for proxy in [grpc_proxy, Proxy::gateway(&server, &list).unwrap()] {
        assert_eq!(output(dir, &proxy.address().to_string(), "get copy"), "copy\nv\n");
    }
}

#[test]
fn a_command_for_each_endpoint_fails_if_there_is_none() {
    let dir = TempDir::new("endpoints");
    for line in ["endpoint health", "endpoint status", "endpoint hashkv", "defrag"] {
        let result = run(dir.path(), ",", line);
        assert!(result.code == 2 && result.stderr.contains("at least one"), "{line}: {result:?}");
    }
}

#[test]
fn a_learner_among_the_endpoints_is_skipped() {
    let server = Server::pintle();
    let mut cluster = Cluster::start("learner", &[&server], &[]).unwrap();
    cluster.add_member(&server, true).unwrap();
    let dir = cluster.temp_dir().path();
    let [voter, learner] = [0, 1].map(|index| cluster.member(index).endpoint());
    let proxy = Proxy::grpc(&server, &format!("{learner},{voter}"), &[]).unwrap();
    for list in
        [format!("{learner},{voter}"), format!("{voter},{learner}"), proxy.address().to_string()]
    {
        let granted = output(dir, &list, "lease grant 600");
        let renew = format!("lease keep-alive --once {}", granted.split(' ').nth(1).unwrap());
        for line in ["put k v", "get k", "member list", &renew] {
            output(dir, &list, line);
        }
        let mut watch =
            RunningCommand::start(&mut ctl(dir, &list, "watch k --rev=1"), "", dir).unwrap();
        pintle_e2e::wait_until(TIMEOUT, || {
            (watch.has_ended() || watch.stdout().contains("PUT")).then_some(())
        });
        assert!(watch.stdout().contains("PUT"), "{list}: {}", watch.stderr());
        watch.interrupt().unwrap();
    }
    output(dir, &format!("{learner},{voter}"), "get k --stream");
    assert!(run(dir, &learner, "put k v").stderr.contains("not supported for learner"));
}

#[test]
fn a_variable_cannot_leave_the_cluster_of_a_named_context() {
    let (server, temp_dir) = (Server::pintle(), TempDir::new("context"));
    let dir = temp_dir.path();
    let member = Member::start(&server, dir, &[]).unwrap();
    let mut staging = Cluster::start("staging", &[&server], &[]).unwrap();
    staging.add_member(&server, true).unwrap();
    let [stored, other_member] = [0, 1].map(|index| staging.member(index).endpoint());
    let production = member.endpoint();
    output(dir, &production, "put k v");
    // After this write, the first member has applied the client URL of the other.
    output(dir, &stored, "put k staging");
    output(dir, "", &format!("context set staging --endpoints={stored}/,"));

    for list in [production.clone(), format!("{stored},{production}")] {
        let refused = run(dir, &list, "--context=staging del k");
        let reason = format!("ETCDCTL_ENDPOINTS points to {production}");
        assert!(refused.code == 1 && refused.stderr.contains(&reason), "{refused:?}");
    }
    for endpoint in [&stored, &other_member] {
        let status = output(dir, endpoint, "--context=staging endpoint status");
        assert!(status.starts_with(endpoint), "{status}");
    }
    // A flag is a deliberate choice.
    let line = format!("ctl --context=staging --endpoints={production} get k");
    assert_eq!(pintle_e2e::run(&mut pintle(dir, &line), "", dir).unwrap().stdout, "k\nv\n");
}

/// Checks that only a named context needs the home directory. The invalid format ends the command
/// after the contexts are read, and before it connects to the default endpoint.
fn check_inaccessible_home(mut command: Command, home: &Path, dir: &Path) {
    command.env_clear().env("HOME", home).args(["ctl", "get", "k", "-w", "nope"]);
    let result = pintle_e2e::run(&mut command, "", dir).unwrap();
    assert_eq!(result.stderr, "Error: unsupported output format\n");
    let result = pintle_e2e::run(command.arg("--context=prod"), "", dir).unwrap();
    assert!(result.code == 1 && result.stderr.contains("contexts.yml"), "{result:?}");
}

#[test]
fn a_home_that_is_no_directory_has_no_contexts() {
    let dir = TempDir::new("home");
    check_inaccessible_home(
        Command::new(Server::pintle().path),
        Path::new("/dev/null"),
        dir.path(),
    );
}

#[test]
#[ignore = "needs root"]
fn the_home_of_another_user_has_no_contexts() {
    let dir = TempDir::new("home");
    let user = ServiceUser::new(dir.path()).unwrap();
    let home = dir.path().join("root");
    DirBuilder::new().mode(0o700).create(&home).unwrap();
    check_inaccessible_home(user.command(&Server::pintle().path).unwrap(), &home, dir.path());
}

#[test]
fn a_probe_tells_an_open_port_from_a_closed_one() {
    let (dir, open) = (TempDir::new("probe"), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let endpoints = format!(
        "https://{},127.0.0.1:{},unix:none",
        open.local_addr().unwrap(),
        pintle_e2e::free_port()
    );
    assert_eq!(output(dir.path(), &endpoints, "endpoint probe"), "open\nclosed\nclosed\n");
}
