//! Continuous backups and their restores.

mod bad_proxy;
mod buckets;
mod directory;
mod encryption;
mod guide;
mod initial;
mod on_request;
mod owners;
mod restores;
mod undelete;
mod upgrade;

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir, all_keys};
use pintle_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
use pintle_proto::mvccpb::KeyValue;
use serde_json::Value;

use crate::timing::TIMEOUT;

pub(crate) const QUICK_UPLOADS: &str = "--backup-log-interval=10ms";

/// A target, and a pintle that has its credentials.
pub(crate) struct Backup {
    pub(crate) url: String,
    pintle: Server,
    dir: TempDir,
}

impl Backup {
    pub(crate) fn in_directory() -> Self {
        let dir = TempDir::new("backup");
        let url = format!("file://{}", dir.join("target").display());
        Self { url, pintle: Server::pintle(), dir }
    }

    pub(crate) fn flag(&self) -> String {
        format!("--backup-url={}", self.url)
    }

    /// Starts the only member of a cluster, which uploads to the target.
    fn start_member(&self, flags: &[&str]) -> Member {
        let url = self.flag();
        let flags = [&[&url, QUICK_UPLOADS], flags].concat();
        Member::start(&self.pintle, &self.dir.join("member"), &flags).unwrap()
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = Command::new(&self.pintle.path);
        command.env_clear().current_dir(self.dir.path()).args(arguments);
        pintle_e2e::run(&mut command, "", self.dir.path()).unwrap()
    }

    /// Runs a command of `ctl` at a member.
    fn ctl(&self, member: &Member, arguments: &[&str]) -> CommandOutput {
        self.run(&[&["ctl", "--endpoints", &member.endpoint()], arguments].concat())
    }

    /// Runs a command of `utl backup` with the URL.
    fn utl(&self, command: &str, flags: &[&str]) -> CommandOutput {
        self.run(&[&["utl", "backup", command, &self.url], flags].concat())
    }

    /// Like [`Backup::utl`], for a command that succeeds.
    pub(crate) fn json(&self, command: &str, flags: &[&str]) -> Value {
        let output = self.utl(command, &[flags, &["-w=json"]].concat());
        assert_eq!(output.code, 0, "{output:?}");
        serde_json::from_str(&output.stdout).unwrap()
    }

    /// Restores a data directory with these flags, and starts a member on it.
    fn restore(&self, flags: &[&str], member_flags: &[&str]) -> (Member, TempDir) {
        let dir = TempDir::new("restored");
        self.json("restore", &[flags, &["--data-dir", text(&dir.join("data"))]].concat());
        (Member::start(&Server::pintle(), dir.path(), member_flags).unwrap(), dir)
    }

    /// Asserts that a restore of a revision has these keys, with all their metadata.
    fn assert_restores(&self, (revision, expected): &(i64, Vec<KeyValue>), flags: &[&str]) {
        let point = format!("--to-revision={revision}");
        let (member, _dir) = self.restore(&[&[&point, "--keep-revision"], flags].concat(), &[]);
        assert_eq!(read_keys(&member), (*revision, expected.clone()));
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Returns the revision and the keys of a member.
fn read_keys(member: &Member) -> (i64, Vec<KeyValue>) {
    let reply = Client::connect(member).unwrap().call(&all_keys(0)).unwrap();
    (reply.header.unwrap().revision, reply.kvs)
}

/// Puts and deletes some keys, one of them with a lease. Returns the result.
fn write_keys(member: &Member, prefix: &str) -> (i64, Vec<KeyValue>) {
    let client = Client::connect(member).unwrap();
    let lease = client.call(&LeaseGrantRequest { id: 0, ttl: 3600 }).unwrap().id;
    for (name, lease) in [("web", 0), ("leased", lease), ("web", 0), ("gone", 0)] {
        let (key, value) = (format!("{prefix}/{name}").into(), "a secret value".into());
        client.call(&PutRequest { key, value, lease, ..PutRequest::default() }).unwrap();
    }
    let key = format!("{prefix}/gone").into();
    client.call(&DeleteRangeRequest { key, ..DeleteRangeRequest::default() }).unwrap();
    read_keys(member)
}

/// Returns a metric of the only target of a member.
fn metric(member: &Member, name: &str) -> f64 {
    let (metrics, start) = (member.get("/metrics").unwrap().1, format!("pintle_backup_{name}{{"));
    let line = metrics.lines().find(|line| line.starts_with(&start));
    line.map_or(0.0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// Waits until a metric has at least this value.
pub(crate) fn wait_for(member: &Member, name: &str, least: i64) {
    let reached =
        pintle_e2e::wait_until(TIMEOUT, || (metric(member, name) >= least as f64).then_some(()));
    assert!(reached.is_some(), "{name} stays below {least}\n{}", member.log_tail());
}

/// Writes keys to a member twice, kills it, and restores both states.
fn assert_round_trip(backup: &Backup) {
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    let states = ["a", "b"].map(|prefix| write_keys(&member, prefix));
    wait_for(&member, "last_revision", states[1].0);
    member.kill().unwrap();
    states.iter().for_each(|state| backup.assert_restores(state, &[]));
    assert_eq!(backup.json("verify", &[])["bases"], 1);
}

/// Asserts that a command has failed with these words.
#[track_caller]
fn assert_fails(output: &CommandOutput, words: &str) {
    let has_words = output.stderr.contains(words) || output.stdout.contains(words);
    assert!(output.code > 0 && has_words, "{words:?} in {output:?}");
}
