//! Runs the commands in `docs/takeover.md` as they are written there.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use e2e::{Server, TempDir, in_path};

/// A replacement for systemctl, which starts and stops the program of a host.
const SYSTEMCTL: &str = r#"#!/bin/bash
set -eu
case $1 in
  start)
    read -ra options <options
    "$PROGRAM" "${options[@]}" >>log 2>&1 </dev/null &
    echo $! >pid
    ;;
  stop)
    [[ -e pid ]] || exit 0
    pid=$(<pid)
    kill "$pid" || true
    # A process that has ended may still have an entry.
    while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do sleep 0.02; done
    rm pid
    ;;
esac
"#;

/// A simulated host with one member of the cluster.
struct Host {
    folder: PathBuf,
    settings: String,
}

impl Host {
    /// Runs documented commands in a shell on this host.
    fn run(&self, commands: &str) -> String {
        let script = format!("{}\n{commands}", self.settings);
        let mut command = Command::new("bash");
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{}:{path}", self.folder.display()));
        command.args(["-euo", "pipefail", "-c", &script]).current_dir(&self.folder);
        let output = command.stdin(Stdio::null()).output().expect("bash can be started");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let (out, errors) = (text(&output.stdout), text(&output.stderr));
        let log = || std::fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        assert!(output.status.success(), "{commands}\n{out}\n{errors}\n{}", log());
        eprintln!("$ {}\n{out}{errors}", commands.trim().replace('\n', "\n  "));
        out
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let mut stop = Command::new(self.folder.join("systemctl"));
        let stopped = stop.args(["stop", "etcd"]).current_dir(&self.folder).status();
        if !std::thread::panicking() {
            assert!(stopped.is_ok_and(|status| status.success()), "a member cannot be stopped");
        }
    }
}

/// Returns the code blocks of a page in `docs/`, each with the words after its opening fence. Lines
/// lose the indentation of the fence.
pub(crate) fn code_blocks(page: &str) -> Vec<(String, String)> {
    let path = e2e::workspace_root().join("docs").join(page);
    let page = std::fs::read_to_string(path).expect("the page is readable");
    let mut code_blocks = Vec::new();
    let mut is_open = false;
    let mut indentation = 0;
    for line in page.lines() {
        let unindented = line.trim_start();
        if let Some(info) = unindented.strip_prefix("```") {
            is_open = !is_open;
            if is_open {
                indentation = line.len() - unindented.len();
                code_blocks.push((info.to_owned(), String::new()));
            }
        } else if let Some((_, text)) = code_blocks.last_mut().filter(|_| is_open) {
            text.push_str(line.get(indentation..).unwrap_or_default());
            text.push('\n');
        }
    }
    code_blocks
}

/// Returns the command blocks of the document by name.
fn command_blocks() -> HashMap<String, String> {
    let named = |(info, text): (String, _)| Some((info.strip_prefix("sh ")?.to_owned(), text));
    code_blocks("takeover.md").into_iter().filter_map(named).collect()
}

/// Returns three hosts with stopped members of a new cluster, which have these options, too.
fn hosts(folder: &Path, etcd: &Server, pintle: &Server, options: &str) -> Vec<Host> {
    let ports: Vec<_> = (0..3).map(|_| (e2e::free_port(), e2e::free_port())).collect();
    let list = |item: fn(usize, &(u16, u16)) -> String| {
        let items = ports.iter().enumerate().map(|(at, ports)| item(at, ports));
        items.collect::<Vec<_>>().join(",")
    };
    let endpoints = list(|_, (client, _)| format!("http://127.0.0.1:{client}"));
    let members = list(|at, (_, peer)| format!("m{at}=http://127.0.0.1:{peer}"));
    let host = |(at, (client, peer)): (usize, &(u16, u16))| {
        let folder = folder.join(format!("host{at}"));
        std::fs::create_dir_all(&folder).expect("the folder can be created");
        let write = |name: &str, text: &str| {
            std::fs::write(folder.join(name), text).expect("the file can be written");
        };
        let (client, peer) =
            (format!("http://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
        let shown = folder.display();
        write("systemctl", SYSTEMCTL);
        write(
            "options",
            &format!(
                "--name=m{at} --data-dir={shown}/data --initial-cluster={members} \
                 --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} \
                 --listen-client-urls={client} --advertise-client-urls={client} \
                 --heartbeat-interval=50 --election-timeout=500 {options}\n"
            ),
        );
        let settings = format!(
            "SERVICE=etcd PROGRAM={shown}/etcd DATA={shown}/data PINTLE={} NAME=m{at}\n\
             PEER_URL={peer} MEMBERS={members}\n\
             export PROGRAM ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}",
            pintle.path.display()
        );
        let host = Host { folder, settings };
        host.run(&format!("chmod 755 systemctl; install -m 755 {} etcd", etcd.path.display()));
        host
    };
    ports.iter().enumerate().map(host).collect()
}

/// Replaces members live and back, then replaces all at once, and returns to etcd from a snapshot.
#[test]
#[ignore = "needs etcd"]
fn the_documented_takeover_commands_work() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    in_path("etcdctl");
    in_path("curl");
    let temp_dir = TempDir::new("takeover-commands");
    let hosts = hosts(temp_dir.path(), &etcd, &pintle, "");
    let commands = command_blocks();
    let run_on_all = |name: &str| hosts.iter().for_each(|host| _ = host.run(&commands[name]));
    let is_pintle = |host: &Host| !host.run("cmp -s $PROGRAM $PINTLE && echo yes || :").is_empty();
    let mut written = 0;
    let mut write = |host: &Host| {
        written += 1;
        host.run(&format!("etcdctl put key{written} value{written}"));
        let found = host.run("etcdctl get key --prefix --keys-only | grep -c key");
        assert_eq!(found.trim(), written.to_string(), "a key is missing");
    };

    hosts.iter().for_each(|host| _ = host.run("systemctl start etcd"));
    hosts[0].run(&commands["compare"]);
    write(&hosts[0]);
    run_on_all("check");
    hosts[0].run(&commands["backup"]);
    run_on_all("keep");

    for host in &hosts[..2] {
        host.run(&commands["replace"]);
        host.run(&commands["compare"]);
        write(host);
    }
    hosts[0].run(&commands["return"]);
    hosts[0].run(&commands["compare"]);
    write(&hosts[0]);
    assert!(!is_pintle(&hosts[0]) && is_pintle(&hosts[1]));

    run_on_all("stop");
    run_on_all("start");
    hosts[0].run(&commands["compare"]);
    write(&hosts[1]);
    assert!(hosts.iter().all(is_pintle));

    hosts[0].run(&commands["save"]);
    run_on_all("stop");
    for host in &hosts {
        let copied = temp_dir.path().join("host0/pintle.db");
        if host.folder != hosts[0].folder {
            host.run(&format!("cp {} .", copied.display()));
        }
        host.run(&commands["restore"]);
    }
    hosts[0].run(&commands["compare"]);
    write(&hosts[2]);
    assert!(!hosts.iter().any(is_pintle));
}

#[test]
#[ignore = "needs etcd"]
fn a_cluster_with_the_v2_api_is_taken_over_and_returned_with_the_documented_commands() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    in_path("etcdctl");
    in_path("curl");
    let temp_dir = TempDir::new("takeover-v2");
    let hosts = hosts(temp_dir.path(), &etcd, &pintle, "--enable-v2");
    let commands = command_blocks();
    let keys_url = "${ETCDCTL_ENDPOINTS%%,*}/v2/keys/dir";
    let mut written = 0;
    let mut write_and_count = || {
        written += 1;
        hosts[0].run(&format!("curl -fsS -X POST {keys_url} -d value=x"));
        let found = hosts[0].run(&format!("curl -fsS \"{keys_url}?quorum=true\""));
        assert_eq!(found.matches("\"value\":\"x\"").count(), written, "{found}");
    };
    for host in &hosts {
        host.run(&commands["keep"]);
        host.run("systemctl start etcd");
    }
    hosts[0].run(&commands["compare"]);
    write_and_count();
    for step in ["replace", "return"] {
        for host in &hosts {
            host.run(&commands[step]);
            hosts[0].run(&commands["compare"]);
            write_and_count();
        }
    }
}
