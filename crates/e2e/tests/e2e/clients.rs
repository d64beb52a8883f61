//! Client programs in Go, Python, Node and Rust print the same against pintle and etcd.
//!
//! `.ci/install` builds them. They use puts, gets, txns, leases, watches, locks,
//! compactions and more through the client library of their language.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use e2e::{CommandOutput, Member, RunningCommand, Server, TempDir};

/// Time limit for a client.
const TIMEOUT: Duration = Duration::from_secs(60);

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
        command.arg(e2e::workspace_root().join("crates/e2e/clients/python/main.py"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn node_client_prints_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new("node");
        command.arg(folder.join("node/main.js"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn more_calls_of_the_node_client_print_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new("node");
        command.arg(folder.join("node/more.js"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn python_gateway_requests_print_the_same() {
    compare_output("python", |folder| {
        let mut command = Command::new(folder.join("python/bin/python"));
        command.arg(e2e::workspace_root().join("crates/e2e/clients/python/gateway.py"));
        command
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn node_gateway_requests_print_the_same() {
    compare_output("node", |folder| {
        let mut command = Command::new("node");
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
    let folder = match std::env::var_os("PINTLE_CLIENTS") {
        Some(folder) => PathBuf::from(folder),
        None => e2e::workspace_root().join("target/clients"),
    };
    let is_installed = folder.join(format!("{name}.done")).exists();
    testkit::require(&format!("the client {name}"), is_installed);
    folder
}

fn compare_output(name: &str, command: impl Fn(PathBuf) -> Command) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let folder = find_client(name);
    let expected = run_with_retries(&etcd, &mut command(folder.clone()));
    assert_eq!(expected.code, 0, "{name} and etcd: {expected:?}");
    let actual = run_with_retries(&pintle, &mut command(folder));
    for (expected, actual) in expected.stdout.lines().zip(actual.stdout.lines()) {
        assert_eq!(actual, expected, "{name}");
    }
    assert_eq!((actual.code, actual.stdout), (expected.code, expected.stdout), "{}", actual.stderr);
}

/// Runs a client again, on a new member, if it was killed at the time limit: Node's client hangs
/// now and then on a very busy machine, with etcd too. A server that makes it hang does so each
/// time.
fn run_with_retries(server: &Server, command: &mut Command) -> CommandOutput {
    const SIGKILL_EXIT: i32 = -9;
    const MAX_ATTEMPTS: usize = 3;
    let program = command.get_program().to_owned();
    let arguments: Vec<_> = command.get_args().map(ToOwned::to_owned).collect();
    let mut outcome = None;
    for _ in 0..MAX_ATTEMPTS {
        let mut command = Command::new(&program);
        let output = run_client(server, command.args(&arguments));
        let timed_out = output.code == SIGKILL_EXIT;
        outcome = Some(output);
        if !timed_out {
            break;
        }
        eprintln!("a client of {} was killed at the time limit: {outcome:?}", server.name);
    }
    outcome.expect("there is at least one attempt")
}

fn run_client(server: &Server, command: &mut Command) -> CommandOutput {
    let temp_dir = TempDir::new("client");
    let member = Member::start(server, temp_dir.path(), &[]).unwrap();
    // The address of the member differs in each run.
    let endpoint = member.endpoint();
    let client = RunningCommand::start(command.arg(&endpoint), "", temp_dir.path()).unwrap();
    let mut outcome = client.wait(TIMEOUT).unwrap();
    outcome.stdout = outcome.stdout.replace(&endpoint, "ENDPOINT");
    outcome
}
