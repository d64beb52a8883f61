//! Client libraries and programs that use the v2 API.
//!
//! Test programs in Python, Java, Go and Bash print the same with three members of pintle and three
//! of etcd 3.4. `.ci/install` builds them.

use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{Cluster, RunningCommand, Server, TempDir};

use super::server::{FLAGS, TIMEOUT, start_cluster};
use crate::clients::find_client;
use crate::gateway::http::{Connection, HttpRequest};

#[test]
#[ignore = "needs clients in other languages"]
fn python_etcd_prints_the_same() {
    let folder = find_client("python-etcd");
    compare_output(|| {
        let mut command = Command::new(folder.join("python-etcd/bin/python"));
        command.arg(source("python-etcd/main.py"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn python_etcd_passes_its_own_tests() {
    let pintle = Server::pintle();
    let folder = find_client("python-etcd");
    let test = "v2::clients::python_etcd_passes_its_own_tests";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let temp_dir = TempDir::new("python-etcd");
    let mut loopback = Command::new("ip");
    assert!(loopback.args(["link", "set", "lo", "up"]).status().unwrap().success());
    let mut command = Command::new(folder.join("python-etcd/bin/python"));
    command.arg(source("python-etcd/own_tests.py")).arg(&pintle.path);
    let output =
        pintle_e2e::run(command.env("TMPDIR", temp_dir.path()), "", temp_dir.path()).unwrap();
    assert_eq!(output.code, 0, "{}", output.stderr);
}

#[test]
#[ignore = "needs clients in other languages"]
fn etcd4j_prints_the_same() {
    let folder = find_client("etcd4j");
    let folder = folder.join("etcd4j");
    let java = pintle_e2e::in_path("java");
    compare_output(|| {
        let mut command = Command::new(&java);
        // These options shorten the start.
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
        command.arg(format!("{0}:{0}/*", folder.display())).arg("Main");
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn go_client_prints_the_same() {
    let folder = find_client("go-v2");
    compare_output(|| Command::new(folder.join("goclient-v2")));
}

#[test]
#[ignore = "needs etcd and curl"]
fn locks_and_queues_with_curl_print_the_same() {
    pintle_e2e::in_path("curl");
    compare_output(|| Command::new(source("shell/main.sh")));
}

#[test]
#[ignore = "needs clients in other languages"]
fn vip_manager_moves_an_address_to_the_host_in_a_key() {
    let pintle = Server::pintle();
    let folder = find_client("vip-manager");
    let test = "v2::clients::vip_manager_moves_an_address_to_the_host_in_a_key";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let mut cluster = Cluster::start_on_hosts("vip-manager", &[&pintle; 3], &FLAGS).unwrap();
    let endpoints: Vec<_> =
        (0..3).map(|at| format!("http://{}", cluster.member(at).endpoint())).collect();
    let start_manager = |host: &str| {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{host}")).arg("--");
        command.arg(folder.join("vip-manager/usr/bin/vip-manager"));
        command.arg("--config").arg(source("vip-manager/vip-manager.yml"));
        command.args(["--trigger-value", host, "--dcs-endpoints", &endpoints.join(",")]);
        RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap()
    };
    let managers = ["m0", "m1"].map(start_manager);
    for leader in ["m0", "m1", "m0"] {
        let path = format!("/v2/keys/service/e2e/leader?value={leader}");
        let put = HttpRequest::new(path, "").method("PUT");
        let mut connection = Connection::new(cluster.member(1).address());
        let is_written = || (connection.send(&put).status < 300).then_some(());
        pintle_e2e::wait_until(TIMEOUT, is_written).expect("the key is written");
        let moved = || ["m0", "m1"].iter().all(|host| has_address(host) == (*host == leader));
        pintle_e2e::wait_until(TIMEOUT, || moved().then_some(())).unwrap_or_else(|| {
            let logs = managers.each_ref().map(RunningCommand::stderr);
            panic!("{leader} does not get the address: {logs:#?}")
        });
        // The managers go on with the other members.
        if cluster.running().len() == 3 {
            cluster.kill(2).unwrap();
            cluster.wait_for_leader().unwrap();
        }
    }
}

/// Returns whether a host has the address of `vip-manager.yml`.
fn has_address(host: &str) -> bool {
    let output = Command::new("ip").args(["-n", host, "address", "show", "dev", "eth0"]).output();
    String::from_utf8_lossy(&output.unwrap().stdout).contains("10.73.0.200/24")
}

fn source(path: &str) -> PathBuf {
    pintle_e2e::workspace_root().join("testing/e2e/clients").join(path)
}

/// Runs a client with each of two clusters, at the same time.
fn compare_output(command: impl Fn() -> Command + Sync) {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let (actual, expected) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| output(&etcd, &command));
        (output(&pintle, &command), expected.join().expect("the client works with etcd"))
    });
    for (actual, expected) in actual.lines().zip(expected.lines()) {
        assert_eq!(actual, expected);
    }
    assert_eq!(actual, expected);
}

/// Returns what a client prints with three members, and then with two of them.
fn output(server: &Server, command: impl Fn() -> Command) -> String {
    let mut cluster = start_cluster(&[server; 3]);
    // The first member is killed below.
    cluster.move_leader(1).unwrap();
    let endpoints: Vec<_> = (0..3).map(|at| cluster.member(at).endpoint()).collect();
    let endpoints = endpoints.join(",");
    let run = |part: &str, folder: &Path| {
        let output = pintle_e2e::run(command().args([part, &endpoints]), "", folder).unwrap();
        assert_eq!(output.code, 0, "{part} with {}: {output:?}", server.name);
        output.stdout
    };
    let first = run("tour", cluster.temp_dir().path());
    cluster.kill(0).unwrap();
    cluster.wait_for_leader().unwrap();
    first + &run("member-down", cluster.temp_dir().path())
}
