//! Runs the examples of configuration, service discovery and leader election in each language,
//! while their leases end, members fail and the history is compacted.

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Cluster, RunningCommand, Server, in_path};
use rustix::process::{Pid, Signal, kill_process};

use super::page::TIMEOUT;
use crate::clients::find_client;

const MEMBERS: [usize; 3] = [0, 1, 2];

#[test]
#[ignore = "needs clients in other languages"]
fn the_go_examples_survive_failures() {
    check(&find_client("go-recipes").join("go-recipes"), &[]);
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_python_examples_survive_failures() {
    let main = pintle_e2e::workspace_root().join("docs/develop/recipes/python/main.py");
    check(&find_client("python").join("python/bin/python"), &["-B", main.to_str().unwrap()]);
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_java_examples_survive_failures() {
    let classes = format!("{0}:{0}/*", find_client("jetcd").join("jetcd").display());
    check(&in_path("java"), &["-XX:TieredStopAtLevel=1", "-cp", &classes, "Main"]);
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_rust_examples_survive_failures() {
    check(&find_client("rust").join("rust/debug/recipes"), &[]);
}

fn check(program: &Path, flags: &[&str]) {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("examples", &[&pintle; 3], &[]).unwrap();
    let start = |arguments| Program::start(&cluster, program, flags, arguments);

    let rival = Program::start(&cluster, &pintle.path, &[], "elect leaders/cron rival");
    rival.wait_for("rival");
    let (reload, discover) = (start("reload web"), start("discover web"));
    reload.wait_for("log=info port=80");
    discover.wait_for("[]");
    let (register, lead) = (start("register web a 10.0.0.1:80"), start("lead cron host-1"));
    discover.wait_for("[10.0.0.1:80]");

    check_election(&cluster, &lead, rival);
    check_transaction(&cluster, &reload);
    check_lost_members(&mut cluster, &reload);
    check_compaction(&mut cluster, &reload);
    check_lost_leases(&cluster);

    discover.wait_for("[10.0.0.1:80]");
    drop((register, lead));
    revoke_all_leases(&cluster);
    discover.wait_for("[]");
    check_large_prefix(&cluster, program, flags);
}

/// The libraries accept replies of 4 MB unless they are told otherwise. This run also has URLs as
/// its endpoints.
fn check_large_prefix(cluster: &Cluster, program: &Path, flags: &[&str]) {
    for number in 0..5 {
        run(cluster, 0, &format!("put config/large/{number}"), &"x".repeat(1 << 20));
    }
    run(cluster, 0, "put config/large/port 90", "");
    let urls = format!("ETCDCTL_ENDPOINTS=http://{}", cluster.member(0).endpoint());
    let flags = [&[&urls, program.to_str().unwrap()], flags].concat();
    Program::start(cluster, Path::new("env"), &flags, "reload large").wait_for("log=info port=90");
}

/// A candidate waits for its turn, and stops leading when its key is gone.
fn check_election(cluster: &Cluster, lead: &Program, rival: Program) {
    wait_for_values(cluster, 0, "leaders/cron/", "rival\nhost-1\n");
    assert!(!lead.0.stdout().contains("leader"));
    rival.0.interrupt().unwrap();
    lead.wait_for("host-1 is the leader");
    wait_for_values(cluster, 0, "last-run/cron", "host-1\n");

    // The lease stays alive, so only the condition of its transaction can stop the leader.
    let depose = "\ndel --prefix leaders/cron/\ndel last-run/cron\n\n\n";
    run(cluster, 0, "txn", depose);
    wait_for_values(cluster, 0, "leaders/cron/", "host-1\n");
    wait_for_values(cluster, 0, "last-run/cron", "host-1\n");
}

fn check_transaction(cluster: &Cluster, reload: &Program) {
    run(cluster, 0, "txn", "\nput config/web/log debug\nput config/web/port 90\n\n\n");
    reload.wait_for("log=debug port=90");
    assert!(!reload.0.stdout().contains("log=debug port=80"), "half of a change was applied");
}

/// Each member fails in turn, so that the one that serves the watch is among them.
fn check_lost_members(cluster: &mut Cluster, reload: &Program) {
    let change_port = |cluster: &Cluster, member, port| {
        run(cluster, member, &format!("put config/web/port {port}"), "");
        reload.wait_for(&format!("log=debug port={port}"));
    };
    for lost in MEMBERS {
        let other = (lost + 1) % MEMBERS.len();
        cluster.kill(lost).unwrap();
        change_port(cluster, other, 1000 + lost);
        run(cluster, other, "del last-run/cron", "");
        wait_for_values(cluster, other, "last-run/cron", "host-1\n");
        cluster.restart(lost).unwrap();
    }
    for lost in MEMBERS {
        let others = [1, 2].map(|step| (lost + step) % MEMBERS.len());
        cluster.isolate(lost);
        change_port(cluster, cluster.wait_for_leader_among(&others).unwrap(), 2000 + lost);
        cluster.heal();
    }
}

/// The program misses a deletion, which is compacted before the program connects again.
fn check_compaction(cluster: &mut Cluster, reload: &Program) {
    reload.signal(Signal::STOP);
    for member in MEMBERS {
        cluster.kill(member).unwrap();
    }
    cluster.restart_all_as(&MEMBERS, &Server::pintle()).unwrap();
    run(cluster, 0, "del config/web/log", "");
    run(cluster, 0, "put config/web/port 3000", "");
    run(cluster, 0, &format!("compaction {}", cluster.revision(0).unwrap()), "");
    reload.signal(Signal::CONT);
    reload.wait_for("log=info port=3000");
}

fn check_lost_leases(cluster: &Cluster) {
    revoke_all_leases(cluster);
    wait_for_values(cluster, 0, "services/web/", "10.0.0.1:80\n");
    wait_for_values(cluster, 0, "leaders/cron/", "host-1\n");
}

fn revoke_all_leases(cluster: &Cluster) {
    for lease in run(cluster, 0, "lease list", "").lines().skip(1) {
        run(cluster, 0, &format!("lease revoke {lease}"), "");
    }
}

/// Waits until the keys below a prefix have these values, the oldest key first.
#[track_caller]
fn wait_for_values(cluster: &Cluster, member: usize, prefix: &str, expected: &str) {
    let get = format!("get --prefix {prefix} --sort-by=CREATE --print-value-only");
    let values = || run(cluster, member, &get, "");
    if pintle_e2e::wait_until(TIMEOUT, || (values() == expected).then_some(())).is_none() {
        assert_eq!(values(), expected, "{prefix}");
    }
}

/// Repeats a command of `pintle` until it has taken effect, and returns its output.
fn run(cluster: &Cluster, member: usize, arguments: &str, input: &str) -> String {
    const ALREADY_DONE: [&str; 2] = ["lease not found", "has been compacted"];
    let member = cluster.member(member);
    let mut command = Command::new(&member.server().path);
    command.args(arguments.split(' ')).env("ETCDCTL_ENDPOINTS", member.endpoint());
    let mut error = String::new();
    let stdout = pintle_e2e::wait_until(TIMEOUT, || {
        let output = pintle_e2e::run(&mut command, input, cluster.temp_dir().path()).unwrap();
        error = output.stderr;
        let is_done = output.code == 0 || ALREADY_DONE.iter().any(|text| error.contains(text));
        is_done.then_some(output.stdout)
    });
    stdout.unwrap_or_else(|| panic!("pintle {arguments}: {error}"))
}

/// A running client that knows all members. The first line of its output is its process ID.
struct Program(RunningCommand);

impl Program {
    fn start(cluster: &Cluster, program: &Path, flags: &[&str], arguments: &str) -> Self {
        let endpoints = MEMBERS.map(|member| cluster.member(member).endpoint()).join(",");
        let mut command = Command::new("sh");
        command.args(["-c", "echo $$; exec \"$@\"", "sh"]).arg(program).args(flags);
        command.args(arguments.split(' ')).env("ETCDCTL_ENDPOINTS", endpoints);
        Self(RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap())
    }

    /// Waits until this is the last line of the output.
    #[track_caller]
    fn wait_for(&self, line: &str) {
        let is_last = || (self.0.stdout().lines().last() == Some(line)).then_some(());
        let found = pintle_e2e::wait_until(TIMEOUT, is_last);
        assert!(found.is_some(), "expected {line}:\n{}{}", self.0.stdout(), self.0.stderr());
    }

    fn signal(&self, signal: Signal) {
        let pid = self.0.stdout().lines().next().unwrap().parse().unwrap();
        kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
    }
}
