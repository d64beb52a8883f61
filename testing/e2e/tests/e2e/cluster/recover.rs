//! `pintle utl recover` with the files of real members, and the commands in
//! `docs/operate/recover.md`.

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, Cluster, CommandOutput, Member, RunningCommand, Server, all_keys};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    LeaseGrantRequest, PutRequest,
};

use super::FLAGS;
use crate::takeover::documented_commands::code_blocks;
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

const KEYS: i64 = 12;
const BUMP: i64 = 1_000_000_000;

/// Starts three members with keys that have a lease. A snapshot covers some of them.
fn start(name: &str, server: &Server) -> Cluster {
    let flags = [&FLAGS[..], &["--snapshot-count=10", "--bcrypt-cost=4"]].concat();
    let cluster = Cluster::start(name, &[server; 3], &flags).unwrap();
    let lease = cluster.call_until_ok(0, &LeaseGrantRequest { id: 0, ttl: 600 }).unwrap().id;
    for number in 0..KEYS {
        let put = PutRequest { key: format!("key{number}").into(), lease, ..Default::default() };
        cluster.call_until_ok(0, &put).unwrap();
    }
    cluster
}

/// Kills all members, and moves the directories of two to `m1.etcd` and `m2.etcd`.
fn lose_quorum(cluster: &mut Cluster) {
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    for at in [1, 2] {
        let to = cluster.temp_dir().join(&format!("m{at}.etcd"));
        std::fs::rename(cluster.member(at).data_dir(), to).unwrap();
    }
}

fn shell(script: &str, dir: &Path) -> Command {
    let script = script.replacen("pintle", "exec \"$0\"", 1);
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(Server::pintle().path).current_dir(dir);
    command
}

#[track_caller]
fn run(script: &str, dir: &Path) -> CommandOutput {
    let output = pintle_e2e::run(&mut shell(script, dir), "", dir).unwrap();
    assert_eq!(output.code, 0, "{output:?}");
    output
}

#[test]
fn the_documented_commands_bring_all_keys_back() {
    let mut cluster = start("recover", &Server::pintle());
    lose_quorum(&mut cluster);
    let dir = cluster.temp_dir().path();
    let (client, peer) = (cluster.member(1).address(), cluster.member(1).peer_address());
    let blocks = code_blocks("operate/recover.md");
    let block = |name: &str| {
        let (_, text) = blocks.iter().find(|(info, _)| info == name).expect(name);
        let text = text.replace("/var/lib/etcd/*.old*", "m1.etcd m2.etcd");
        let text = text.replace("/var/lib/etcd/cluster", "new.etcd");
        let text = text.replace("--name a ", "--name m1 ");
        text.replace("https://10.0.0.1:2380", &format!("http://{peer}"))
    };
    let report = run(&block("sh report"), dir).stdout;
    let promise = block("text").lines().last().unwrap().to_owned();
    assert!(report.contains(&promise), "{report}");
    // No write is lost here, so the command must not need `--yes`.
    let write = block("sh write").replace(" --yes", "").replace("chown -R etcd: new.etcd", "");
    let steps = run(&write, dir).stdout;
    assert!(steps.contains(" pintle backup claim\n"), "{steps}");
    assert_eq!(steps.matches(&format!(" --join http://{peer}\n")).count(), 2, "{steps}");

    // The steps that need systemd run in `guides::operator`.
    let start = format!(
        "pintle --name m1 --data-dir new.etcd \
         --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
         --listen-client-urls http://{client} --advertise-client-urls http://{client}"
    );
    let member = RunningCommand::start(&mut shell(&start, dir), "", dir).unwrap();
    let keys = pintle_e2e::wait_until(TIMEOUT, || {
        Client::connect_to(client).ok()?.call(&all_keys(0)).ok()
    });
    let keys = keys.unwrap_or_else(|| panic!("{}", member.stderr()));
    assert!(keys.count == KEYS && keys.header.unwrap().revision > BUMP);
}

fn enable_auth(cluster: &Cluster) {
    let root = || "root".to_owned();
    let options = Some(Default::default());
    let user = AuthUserAddRequest { name: root(), password: root(), options, ..Default::default() };
    // A repeated request fails if the first has been applied. The last check covers all of them.
    let _ = cluster.call_until_ok(0, &user);
    let _ = cluster.call_until_ok(0, &AuthRoleAddRequest { name: root() });
    let _ = cluster.call_until_ok(0, &AuthUserGrantRoleRequest { user: root(), role: root() });
    let _ = cluster.call_until_ok(0, &AuthEnableRequest {});
    assert!(cluster.call(0, &all_keys(0)).is_err());
}

#[test]
#[ignore = "needs etcd"]
fn etcd_starts_with_what_was_recovered_from_its_own_files() {
    let servers = [Server::etcd_3(4), Server::etcd_3(5), Server::etcd_3(6), Server::etcd()];
    std::thread::scope(|scope| {
        for etcd in &servers {
            scope.spawn(|| recover_for_etcd(etcd));
        }
    });
}

fn recover_for_etcd(etcd: &Server) {
    let mut cluster = start("recover-etcd", etcd);
    enable_auth(&cluster);
    lose_quorum(&mut cluster);
    let dir = cluster.temp_dir().path();
    let identity = "--name default --initial-advertise-peer-urls http://127.0.0.1:2380";
    let output =
        run(&format!("pintle recover m1.etcd m2.etcd --data-dir new/data {identity}"), dir);
    assert!(output.stdout.contains("--join-user root"), "{output:?}");

    let mut member = Member::start(etcd, &dir.join("new"), &[]).unwrap();
    for server in [None, Some(Server::pintle())] {
        server.iter().for_each(|server| member.restart(server).unwrap());
        let client = Client::connect(&member).unwrap();
        assert!(client.call(&all_keys(0)).is_err(), "{}: auth is enabled", etcd.name);
        let mut get = Command::new(Server::pintle().path);
        get.args(["ctl", "--user=root:root", "--endpoints", &member.endpoint()])
            .args(ETCDCTL_TIMEOUTS);
        let keys =
            pintle_e2e::run(get.args(["get", "--prefix", "key", "-w", "fields"]), "", dir).unwrap();
        assert!(keys.stdout.contains(&format!("\"Count\" : {KEYS}")), "{}: {keys:?}", etcd.name);
    }
}
