//! Client programs in Go, Python, Node and Rust print the same against pintle and etcd.
//!
//! `.ci/install` builds them. They use puts, gets, txns, leases, watches, locks,
//! compactions and more through the client library of their language.

use std::path::PathBuf;
use std::process::Command;

use pintle_e2e::{CommandOutput, Member, Server, TempDir};

use crate::comparison::side_by_side;

#[test]
#[ignore = "needs clients in other languages"]
fn go_client_prints_the_same() {
    compare_output("go", |folder| Command::new(folder.join("goclient")));
}

#[test]
#[ignore = "needs clients in other languages"]
fn python_client_prints_the_same() {
    compare_output("python", |folder| {
        let mut command = Command::new(folder.join("python/bin/python"));
        command.arg(pintle_e2e::workspace_root().join("testing/e2e/clients/python/main.py"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn node_client_prints_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new(pintle_e2e::in_path("node"));
        command.arg(folder.join("node/main.js"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn more_calls_of_the_node_client_print_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new(pintle_e2e::in_path("node"));
        command.arg(folder.join("node/more.js"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn python_gateway_requests_print_the_same() {
    compare_output("python", |folder| {
        let mut command = Command::new(folder.join("python/bin/python"));
        command.arg(pintle_e2e::workspace_root().join("testing/e2e/clients/python/gateway.py"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn node_gateway_requests_print_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new(pintle_e2e::in_path("node"));
        command.arg(folder.join("node/gateway.js"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn rust_client_prints_the_same() {
    compare_output("rust", |folder| Command::new(folder.join("rust/debug/rustclient")));
}

/// Returns the folder of the installed clients. The test needs this one.
pub(crate) fn find_client(name: &str) -> PathBuf {
    let folder = pintle_testkit::configured_path("PINTLE_CLIENTS", "target/clients");
    let is_installed = folder.join(format!("{name}.done")).exists();
    pintle_testkit::require(&format!("the client {name}"), is_installed);
    folder
}

fn compare_output(name: &str, command: impl Fn(PathBuf) -> Command) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let folder = find_client(name);
    let runs = [&pintle, &etcd].map(|server| (server, command(folder.clone())));
    let [actual, expected] = side_by_side(runs, |(server, command)| run_client(server, command));
    assert_eq!(expected.code, 0, "{name} and etcd: {expected:?}");
    for (expected, actual) in expected.stdout.lines().zip(actual.stdout.lines()) {
        assert_eq!(actual, expected, "{name}");
    }
    assert_eq!((actual.code, actual.stdout), (expected.code, expected.stdout), "{}", actual.stderr);
}

fn run_client(server: &Server, mut command: Command) -> CommandOutput {
    let temp_dir = TempDir::new("client");
    let flags = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
    let member = Member::start(server, temp_dir.path(), &flags).unwrap();
    // The address of the member differs in each run.
    let endpoint = member.endpoint();
    let mut outcome = pintle_e2e::run(command.arg(&endpoint), "", temp_dir.path()).unwrap();
    outcome.stdout = outcome.stdout.replace(&endpoint, "ENDPOINT");
    outcome
}
