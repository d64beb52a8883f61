//! Snapshots of pintle and etcd contain the whole store, and each server starts from them.
//!
//! They are saved by etcdctl and restored by etcdutl of etcd 3.7.1, under writes.

use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, HashKvRequest, HashKvResponse,
    LeaseGrantRequest, LeaseLeasesRequest, PutRequest, TxnRequest,
};

use crate::comparison::put_op;

const FLAGS: [&str; 3] = ["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync"];

#[test]
#[ignore = "needs etcd"]
fn etcd_starts_from_a_snapshot_of_pintle() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    restore_from(&pintle, &etcd);
}

#[test]
#[ignore = "needs etcd"]
fn pintle_starts_from_a_snapshot_of_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    restore_from(&etcd, &pintle);
}

#[test]
#[ignore = "needs etcd"]
fn pintle_starts_from_its_own_snapshot() {
    let pintle = Server::pintle();
    restore_from(&pintle, &pintle);
}

struct Tools {
    etcdctl: PathBuf,
    etcdutl: PathBuf,
}

/// Saves snapshots of several sizes under writes, and starts a member from each.
fn restore_from(from: &Server, to: &Server) {
    let (etcdctl, etcdutl) =
        (pintle_e2e::etcd_binary("etcdctl"), pintle_e2e::etcd_binary("etcdutl"));
    let tools = Tools { etcdctl, etcdutl };
    let temp_dir = TempDir::new("snapshot");
    let mut member = Member::start(from, temp_dir.path(), &FLAGS).unwrap();
    let client = Client::connect(&member).unwrap();
    for (step, keys) in [0, 50, 5000].into_iter().enumerate() {
        let folder = temp_dir.join(&format!("restored-{step}"));
        std::fs::create_dir_all(&folder).unwrap();
        fill(&client, keys);
        tools.save_under_writes(&member, &client, &folder);
        tools.check(&folder);
        tools.restore(&folder);
        let restored = Member::start(to, &folder, &FLAGS).unwrap();
        compare(&client, &Client::connect(&restored).unwrap());
        write_and_delete(&Client::connect(&restored).unwrap());
    }
    member.stop().unwrap();
}

/// Puts this many keys in 50 revisions, some of them with large values; then deletes some, adds a
/// lease and compacts.
fn fill(client: &Client, keys: usize) {
    if keys == 0 {
        return;
    }
    let put = |number: usize| {
        let value = vec![b'v'; if number % 100 == 7 { 9000 } else { number % 60 }];
        put_op(format!("key/{number:05}"), value)
    };
    let puts: Vec<_> = (0..keys).map(put).collect();
    for puts in puts.chunks(keys.div_ceil(50)) {
        client.call(&TxnRequest { success: puts.to_vec(), ..TxnRequest::default() }).unwrap();
    }
    let (key, range_end) = ("key/00010".into(), "key/00040".into());
    client.call(&DeleteRangeRequest { key, range_end, prev_kv: false }).unwrap();
    client.call(&LeaseGrantRequest { ttl: 10_000, id: keys as i64 }).unwrap();
    let (key, lease) = ("leased".into(), keys as i64);
    let reply = client.call(&PutRequest { key, lease, ..PutRequest::default() }).unwrap();
    let revision = reply.header.unwrap().revision - 20;
    client.call(&CompactionRequest { revision, physical: true }).unwrap();
}

impl Tools {
    /// Saves a snapshot while another client writes.
    fn save_under_writes(&self, member: &Member, client: &Client, folder: &Path) {
        let mut command = Command::new(&self.etcdctl);
        command.args(["--endpoints", &member.endpoint(), "snapshot", "save"]);
        let mut saving =
            pintle_e2e::RunningCommand::start(command.arg(folder.join("saved.db")), "", folder)
                .unwrap();
        while !saving.has_ended() {
            let (key, value) = ("busy".into(), vec![b'b'; 100].into());
            client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
        }
        expect_success(saving.wait(std::time::Duration::from_secs(60)));
    }

    fn check(&self, folder: &Path) {
        let mut status = Command::new(&self.etcdutl);
        status.args(["snapshot", "status"]).arg(folder.join("saved.db"));
        expect_success(pintle_e2e::run(&mut status, "", folder));
        let mut check = Command::new(pintle_e2e::etcd_binary("bbolt"));
        check.arg("check").arg(folder.join("saved.db"));
        expect_success(pintle_e2e::run(&mut check, "", folder));
    }

    fn restore(&self, folder: &Path) {
        let mut command = Command::new(&self.etcdutl);
        command.args(["snapshot", "restore"]).arg(folder.join("saved.db"));
        command.arg("--data-dir").arg(folder.join("data"));
        command.args(pintle_e2e::member_flags());
        expect_success(pintle_e2e::run(&mut command, "", folder));
    }
}

fn expect_success(outcome: anyhow::Result<CommandOutput>) {
    let outcome = outcome.unwrap();
    assert_eq!(outcome.code, 0, "{outcome:?}");
}

/// Asserts that the restored member has the keys, hash and leases of the original at the snapshot's
/// revision.
fn compare(original: &Client, restored: &Client) {
    let found = restored.call(&pintle_e2e::all_keys(0)).unwrap();
    let revision = found.header.unwrap().revision;
    let expected = original.call(&pintle_e2e::all_keys(revision)).unwrap();
    assert_eq!(found.kvs, expected.kvs, "at revision {revision}");
    let hash = |client: &Client| {
        let reply = client.call(&HashKvRequest { revision }).unwrap();
        HashKvResponse { header: None, ..reply }
    };
    assert_eq!(hash(restored), hash(original));
    let leases = |client: &Client| {
        let mut leases = client.call(&LeaseLeasesRequest {}).unwrap().leases;
        leases.sort_by_key(|lease| lease.id);
        leases
    };
    assert_eq!(leases(restored), leases(original));
}

/// Asserts that a restored member can write, compact, delete and defragment.
fn write_and_delete(client: &Client) {
    let reply = client.call(&PutRequest { key: "new".into(), ..PutRequest::default() }).unwrap();
    let revision = reply.header.unwrap().revision;
    client.call(&CompactionRequest { revision, physical: true }).unwrap();
    let all = pintle_e2e::all_keys(0);
    let (key, range_end) = (all.key.clone(), all.range_end.clone());
    client.call(&DeleteRangeRequest { key, range_end, prev_kv: true }).unwrap();
    client.call(&CompactionRequest { revision: revision + 1, physical: true }).unwrap();
    client.call(&DefragmentRequest {}).unwrap();
    assert_eq!(client.call(&all).unwrap().count, 0);
}
