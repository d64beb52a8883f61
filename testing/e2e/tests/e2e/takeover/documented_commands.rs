//! Runs the commands in `docs/start/takeover.md` as they are written there.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use pintle_e2e::{Server, ServiceUser, TempDir, in_path};

use super::versions;

/// A replacement for systemctl, which starts and stops the program of a host as `$OWNER`.
const SYSTEMCTL: &str = r#"#!/bin/bash
set -eu
case $1 in
  start)
    read -ra options <options
    mapfile -t variables < <(cat units/etcd.service.d/* 2>/dev/null | sed -n s/^Environment=//p)
    setpriv --reuid="$OWNER" --regid="$OWNER" --clear-groups \
      env -i "${variables[@]}" "$PROGRAM" "${options[@]}" >>log 2>&1 </dev/null &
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
        // The loops of the page wait forever for a member that does not start.
        let mut command = Command::new("timeout");
        command.args(["--foreground", "180", "bash"]);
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
    let path = pintle_e2e::workspace_root().join("docs").join(page);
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

/// Returns the command blocks of the documents by name.
fn command_blocks() -> HashMap<String, String> {
    let named = |(info, text): (String, _)| Some((info.strip_prefix("sh ")?.to_owned(), text));
    let blocks = code_blocks("start/takeover.md").into_iter();
    let localize = |(info, text): (_, String)| (info, text.replace("/etc/systemd/system", "units"));
    blocks.map(localize).filter_map(named).collect()
}

/// Returns three hosts with stopped members of a new cluster, which have these options, too.
fn hosts(folder: &Path, minor: u32, options: &str) -> Vec<Host> {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(minor));
    let old_tool = etcd.path.with_file_name(if minor < 5 { "etcdctl" } else { "etcdutl" });
    pintle_testkit::require(etcd.name, old_tool.is_file());
    for program in ["etcdctl", "curl", "setpriv"] {
        in_path(program);
    }
    let user = ServiceUser::new(folder).unwrap();
    let ports: Vec<_> =
        (0..3).map(|_| (pintle_e2e::free_port(), pintle_e2e::free_port())).collect();
    let list = |item: fn(usize, &(u16, u16)) -> String| {
        let items = ports.iter().enumerate().map(|(at, ports)| item(at, ports));
        items.collect::<Vec<_>>().join(",")
    };
    let endpoints = list(|_, (client, _)| format!("http://127.0.0.1:{client}"));
    let members = list(|at, (_, peer)| format!("m{at}=http://127.0.0.1:{peer}"));
    let host = |(at, (client, peer)): (usize, &(u16, u16))| {
        let folder = folder.join(format!("host{at}"));
        std::fs::create_dir_all(&folder).expect("the folder can be created");
        user.create_dir(&folder.join("data")).unwrap();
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
                 --heartbeat-interval=50 --election-timeout=3000 {options}\n"
            ),
        );
        let settings = format!(
            "SERVICE=etcd PROGRAM={shown}/etcd DATA={shown}/data PINTLE={} NAME=m{at}\n\
             PEER_URL={peer} MEMBERS={members} OLD_TOOL={}\n\
             export PROGRAM OWNER={} ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}",
            pintle.path.display(),
            old_tool.display(),
            ServiceUser::ID
        );
        let host = Host { folder, settings };
        host.run("chmod 755 . systemctl; chmod 700 data");
        host.run(&format!("install -m 755 {} etcd", etcd.path.display()));
        host
    };
    ports.iter().enumerate().map(host).collect()
}

/// A running cluster that follows the page.
struct Site {
    hosts: Vec<Host>,
    /// The minor version of its etcd.
    minor: u32,
    commands: HashMap<String, String>,
    /// The number of keys that it must have.
    written: usize,
    _temp_dir: TempDir,
}

impl Site {
    fn start(minor: u32, options: &str) -> Self {
        eprintln!("etcd 3.{minor}");
        let temp_dir = TempDir::new("takeover-commands");
        let hosts = hosts(temp_dir.path(), minor, options);
        hosts.iter().for_each(|host| _ = host.run("systemctl start etcd"));
        let commands = command_blocks();
        let mut site = Self { hosts, minor, commands, written: 0, _temp_dir: temp_dir };
        site.wait_for_cluster_version(minor);
        site.write_and_count();
        site.run_on_all("keep");
        site
    }

    fn run(&self, at: usize, name: &str) {
        self.assert_prints(at, name, "");
    }

    fn assert_prints(&self, at: usize, name: &str, words: &str) {
        let output = self.hosts[at].run(&self.commands[name]);
        assert!(output.contains(words), "{words:?} in {output}");
    }

    fn run_on_all(&self, name: &str) {
        (0..self.hosts.len()).for_each(|at| self.run(at, name));
    }

    fn wait_for_cluster_version(&self, minor: u32) {
        self.hosts[0].run(&format!(
            "for url in ${{ETCDCTL_ENDPOINTS//,/ }}; do\n\
             until curl -s -m 5 $url/version | grep 'cluster\":\"3.{minor}'; do sleep 0.2; done\n\
             done"
        ));
    }

    /// Waits for all members, adds a key, and asserts that each member has all keys.
    fn write_and_count(&mut self) {
        self.run(0, "wait");
        if self.minor > 2 {
            self.run(0, "compare");
        }
        self.written += 1;
        self.hosts[0].run(&format!("until etcdctl put key{} x; do sleep 0.2; done", self.written));
        let found = self.hosts[0].run(
            "for ETCDCTL_ENDPOINTS in ${ETCDCTL_ENDPOINTS//,/ }; do\n\
             until etcdctl get key --prefix --keys-only; do sleep 0.2; done\n\
             done",
        );
        assert_eq!(found.matches("key").count(), self.hosts.len() * self.written, "{found}");
    }

    fn count_pintles(&self) -> usize {
        let compare = "cmp -s $PROGRAM $PINTLE && echo yes || :";
        self.hosts.iter().filter(|host| !host.run(compare).is_empty()).count()
    }

    fn replace_stopped(&mut self) {
        self.run_on_all("stop");
        self.run_on_all("start");
        self.wait_for_cluster_version(7);
        self.write_and_count();
        assert_eq!(self.count_pintles(), 3);
    }

    /// Makes another version of etcd the one to return to.
    fn keep_etcd(&self, minor: u32) {
        let copy = format!("cp {} $PROGRAM.before", Server::etcd_3(minor).path.display());
        self.hosts.iter().for_each(|host| _ = host.run(&copy));
    }
}

/// The versions that `.ci/install` provides by default.
const VERSIONS: [u32; 5] = [2, 4, 5, 6, 7];

#[test]
#[ignore = "needs etcd, curl and root"]
fn members_are_replaced_live_and_return() {
    for (minor, _) in versions(&VERSIONS) {
        let mut site = Site::start(minor, "");
        site.run(0, "check");
        site.run(0, "backup");
        for (at, step) in [(0, "replace"), (1, "replace"), (0, "return")] {
            // A repeated step must not put pintle in the place of the kept etcd.
            site.run(at, "keep");
            site.run(at, step);
            site.write_and_count();
        }
        assert_eq!(site.count_pintles(), 1);
        if minor < 6 {
            continue;
        }
        site.replace_stopped();
        if minor == 6 {
            site.assert_prints(0, "downgrade", "Return:  to etcd 3.6\n");
        }
        for at in 0..3 {
            site.run(at, "return");
            site.write_and_count();
        }
        assert_eq!(site.count_pintles(), 0);
    }
}

#[test]
#[ignore = "needs etcd, curl and root"]
fn a_cluster_returns_from_a_snapshot_and_from_its_copied_directories() {
    for (minor, _) in versions(&VERSIONS) {
        let mut site = Site::start(minor, "");
        let copied = site.written;
        site.replace_stopped();
        if minor == 6 {
            site.run(0, "downgrade");
        }
        site.run(0, "save");
        site.hosts[1..].iter().for_each(|host| _ = host.run("cp ../host0/pintle.db ."));
        site.run_on_all("restore");
        if minor < 6 {
            site.run_on_all("migrate");
        }
        site.run_on_all("stop");
        site.run_on_all("switch");
        site.wait_for_cluster_version(minor);
        site.write_and_count();
        assert_eq!(site.count_pintles(), 0);

        // Nothing in the snapshot prevents later upgrades of etcd.
        for newer in (minor + 1..=6).filter(|_| minor >= 4) {
            site.keep_etcd(newer);
            site.run_on_all("return");
            site.wait_for_cluster_version(newer);
            site.write_and_count();
        }

        site.keep_etcd(minor);
        site.run_on_all("stop");
        site.run_on_all("undo");
        site.written = copied;
        site.write_and_count();
    }
}

#[test]
#[ignore = "needs etcd, curl and root"]
fn a_cluster_with_the_v2_api_is_taken_over_and_returns() {
    for (minor, _) in versions(&VERSIONS).into_iter().filter(|(minor, _)| *minor < 6) {
        let mut site = Site::start(minor, "--enable-v2");
        let keys_url = "${ETCDCTL_ENDPOINTS%%,*}/v2/keys/dir";
        let write_and_count_v2 = |Site { hosts, written, .. }: &Site| {
            hosts[0].run(&format!("curl -fsS --retry 9 -X PUT {keys_url}/{written} -d value=x"));
            let found = hosts[0].run(&format!("curl -fsS --retry 9 \"{keys_url}?quorum=true\""));
            assert_eq!(found.matches("\"value\":\"x\"").count(), *written, "{found}");
        };
        write_and_count_v2(&site);
        site.keep_etcd(minor.max(4));
        for step in ["replace", "return"] {
            for at in 0..3 {
                site.run(at, step);
                site.write_and_count();
                write_and_count_v2(&site);
            }
            site.wait_for_cluster_version(minor.max(4));
        }
    }
}

#[test]
#[ignore = "needs etcd, curl and root"]
fn a_trial_is_called_off_once_and_then_finished() {
    let mut site = Site::start(5, "");
    site.run(0, "backup");
    site.write_and_count();
    site.assert_prints(0, "rehearse", "PASSED");
    site.run_on_all("hold");
    site.run(1, "replace");
    site.write_and_count();
    for step in ["replace", "return", "replace"] {
        site.run_on_all("stop");
        site.run_on_all(step);
        site.write_and_count();
    }
    site.assert_prints(0, "status", "Return:  to etcd 3.5\n");
    for at in 0..3 {
        site.run(at, "release");
        site.write_and_count();
    }
    site.wait_for_cluster_version(7);
}
