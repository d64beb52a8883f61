//! Threads, descriptors and memory in a small container on a host with 192 simulated cores.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use pintle_e2e::{Client, Member, Server, ServiceUser, TempDir, free_port, run, wait_until};
use pintle_proto::etcdserverpb::PutRequest;

use crate::timing::TIMEOUT;

/// The beginning of a command whose program reads a memory limit of 64 MiB. Nothing enforces it.
pub(crate) const SMALL_CONTAINER: &str = "unshare --mount sh -c 'mount -t tmpfs none \
    /sys/fs/cgroup && echo 67108864 >/sys/fs/cgroup/memory.max && exec \"$@\"' sh";

/// Returns a script that runs a program on the large host, through a command that sets limits.
pub(crate) fn on_large_host(dir: &Path, limits: &str, program: &Path) -> Server {
    let script = format!(
        "#!/bin/sh\nexec {limits} env LD_PRELOAD='{}' GOMAXPROCS=192 '{}' \"$@\"\n",
        dir.join("cores.so").display(),
        program.display()
    );
    // Another process writes it: a child of another test could inherit the open file from this one.
    for (command, input) in [
        (
            "cc -std=c23 -shared -fPIC -xc - -o cores.so",
            include_str!("../../../bench/src/limits/cores.c"),
        ),
        ("cat >run && chmod 755 run cores.so", &script),
    ] {
        let output =
            run(Command::new("sh").args(["-c", command]).current_dir(dir), input, dir).unwrap();
        assert_eq!(output.code, 0, "{}", output.stderr);
    }
    Server { name: "pintle", path: dir.join("run") }
}

pub(crate) fn status_field(pid: u32, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

fn put(client: &Client, key: usize, bytes: usize) {
    let (key, value) = (key.to_string().into(), vec![b'v'; bytes].into());
    client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
}

#[test]
fn an_idle_member_has_few_threads() {
    let dir = TempDir::new("large-host");
    let server = on_large_host(dir.path(), "", &Server::pintle().path);
    let member = Member::start(&server, dir.path(), &[]).unwrap();
    let threads = status_field(member.pid().unwrap(), "Threads:").unwrap();
    assert!(threads < 60, "{threads} threads");
}

#[test]
fn a_member_starts_with_a_limit_of_addresses_just_above_what_the_allocator_would_reserve() {
    for mebibytes in [144, 1040] {
        let dir = TempDir::new("large-host");
        let limit = format!("prlimit --data={}", mebibytes << 20);
        let server = on_large_host(dir.path(), &limit, &Server::pintle().path);
        let member = Member::start(&server, dir.path(), &[]).unwrap();
        put(&Client::connect(&member).unwrap(), 0, 1 << 20);
    }
}

#[test]
fn leaks_at_several_listeners_leave_descriptors_for_the_log() {
    let dir = TempDir::new("large-host");
    let server = on_large_host(dir.path(), "prlimit --nofile=200", &Server::pintle().path);
    let metrics = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let flags = ["--unsafe-no-fsync", &format!("--listen-metrics-urls=http://{metrics}")];
    let member = Member::start(&server, dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    put(&client, 0, 1);
    let leaked = [(member.address(), "clients"), (metrics, "metrics")].map(|(address, name)| {
        let is_limited = || member.log().contains(&format!(r#""listener":"{name}""#));
        assert!(!is_limited(), "{name} have room until they leak connections themselves");
        let leaked: Vec<_> = (0..120).map(|_| TcpStream::connect(address).unwrap()).collect();
        assert!(wait_until(TIMEOUT, || is_limited().then_some(())).is_some(), "{}", member.log());
        leaked
    });
    // The log needs two more segments.
    (0..130).for_each(|_| put(&client, 0, 1 << 20));
    drop(leaked);
    assert_eq!(member.get("/version").unwrap().0, 200);
}

#[test]
#[ignore = "needs root"]
fn a_member_starts_within_a_limit_of_processes_or_names_it() {
    for processes in [100, 25, 11, 6, 2] {
        let dir = TempDir::new("large-host");
        let installed =
            ServiceUser::new(dir.path()).unwrap().command(&Server::pintle().path).unwrap();
        // The limit counts all processes of a user, so this one has no others.
        let user = u32::from(free_port());
        std::os::unix::fs::chown(dir.path(), Some(user), None).unwrap();
        let limits = format!("setpriv --reuid={user} prlimit --nproc={processes}");
        let server = on_large_host(dir.path(), &limits, installed.get_program().as_ref());
        let started = Member::start(&server, dir.path(), &[]);
        if processes >= 25 {
            put(&Client::connect(started.as_ref().unwrap()).unwrap(), 0, 1);
        } else {
            let log = format!("{:#}", started.unwrap_err());
            assert!(log.contains("raise the limit of processes"), "{log}");
            assert!(!log.contains("discovery failed"), "{log}");
        }
    }
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn a_restart_and_offline_tools_fit_a_container_that_is_smaller_than_the_data() {
    let dir = TempDir::new("large-host");
    let check = run(Command::new("unshare").args(["--mount", "true"]), "", dir.path());
    pintle_testkit::require("mount namespaces", check.is_ok_and(|output| output.code == 0));
    let server = on_large_host(dir.path(), SMALL_CONTAINER, &Server::pintle().path);
    let target = dir.join("backup").display().to_string();
    let flags = ["--unsafe-no-fsync", &format!("--backup-url={target}")];
    let mut member = Member::start(&server, dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    (0..1000).for_each(|key| put(&client, key, 100_000));
    let fits = |command: &str| {
        let mut tool = Command::new(&server.path);
        tool.args(command.split(' ')).current_dir(dir.path()).stdout(Stdio::null());
        let (mut tool, mut peak_kib) = (tool.spawn().unwrap(), 0);
        wait_until(TIMEOUT, || {
            peak_kib = peak_kib.max(status_field(tool.id(), "RssAnon:").unwrap_or(0));
            tool.try_wait().unwrap()
        });
        assert!(tool.wait().unwrap().success(), "{command}");
        assert!(peak_kib < 48 << 10, "{command}: {peak_kib} KiB");
    };
    let ctl = format!("ctl --command-timeout=90s --endpoints={}", member.endpoint());
    fits(&format!("{ctl} snapshot save snapshot.db"));
    fits(&format!("{ctl} backup now --name=last"));
    member.stop().unwrap();
    fits("utl snapshot status snapshot.db");
    fits("utl snapshot restore snapshot.db --data-dir=from-snapshot");
    fits(&format!("utl backup restore {target} --to-name=last --data-dir=from-backup"));
    fits("utl defrag --data-dir=data");
    fits("utl check data");
    // The log has all values too, since there was no raft snapshot.
    member.restart(&server).unwrap();
    let field = |name| status_field(member.pid().unwrap(), name).unwrap();
    let peak_kib = field("VmHWM:") - field("RssFile:");
    assert!(peak_kib < 64 << 10, "the restart: {peak_kib} KiB");
}
