//! Replaying the log of a real etcd in pintle gives the same db file, byte for byte.
//!
//! Each round starts etcd on an empty directory, sends random requests, stops it, and applies its
//! log to [`pintle_state::State`]. Hashes that etcd returned in between are compared too, while
//! compactions are still running.
//!
//! Long run: `PINTLE_ROUNDS=2000 cargo test --release -p pintle-e2e replay -- --include-ignored`.

mod state_machine;

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_e2e::{Client, Member, Request, RequestGenerator, RequestMix, Server, TempDir};
use pintle_env::{Random, RealDisk};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    CompactionRequest, HashKvRequest, HashKvResponse, PutRequest, StatusRequest,
};
use state_machine::StateMachine;

/// Without fsync, because no power failure is tested and there are many rounds.
const FLAGS: [&str; 4] =
    ["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync", "--bcrypt-cost=4"];

#[test]
#[ignore = "needs etcd"]
fn replaying_the_log_of_etcd_gives_its_db() {
    let etcd = Server::etcd();
    for seed in pintle_e2e::round_seeds("replay", 5) {
        replay(&etcd, seed);
    }
}

/// Hashes that etcd returned, by the number of applied entries.
type Hashes = HashMap<u64, Vec<HashKvResponse>>;

fn replay(etcd: &Server, seed: u64) {
    let temp_dir = TempDir::new("replay");
    let hashes = run_requests(etcd, temp_dir.path(), seed);
    assert!(!hashes.is_empty(), "seed {seed}: etcd has returned no hash");
    let theirs = temp_dir.join("data/member/snap/db");
    let ours = temp_dir.join("db");
    let mut state_machine = StateMachine::open(&ours, Random::new(seed));
    let wal = temp_dir.join("data/member/wal");
    let log = pintle_wal::read(&RealDisk, &wal, pintle_wal::SnapshotId::default())
        .and_then(pintle_wal::RecoveredLog::load)
        .expect("the log is readable");
    for entry in &log.entries {
        state_machine.apply(entry);
        for expected in hashes.get(&entry.index()).into_iter().flatten() {
            let hash = state_machine.hash_kv(expected.hash_revision);
            // At a revision without live keys, etcd hashes all records that still exist, so the
            // result depends on the progress of its compaction. pintle returns the hash after the
            // compaction.
            if hash.hash != expected.hash && state_machine.is_empty_at(expected.hash_revision) {
                let recomputed = HashKvResponse { hash: hash.hash, ..*expected };
                assert_eq!(hash, recomputed, "seed {seed}, after entry {}", entry.index());
                eprintln!("replay: a compaction of etcd was running, seed {seed}");
                continue;
            }
            assert_eq!(hash, *expected, "seed {seed}, after entry {}", entry.index());
        }
    }
    state_machine.finish();
    compare(&ours, &theirs, seed);
}

/// Sends a few hundred random requests and stops the server. Returns the hashes that it gave.
fn run_requests(etcd: &Server, folder: &Path, seed: u64) -> Hashes {
    let mut member = Member::start(etcd, folder, &FLAGS).unwrap();
    let client = Client::connect(&member).unwrap();
    let mut generator = RequestGenerator::new(seed, RequestMix { auth: true, reads: false });
    let mut hashes = Hashes::new();
    let count = 50 + Random::new(seed).below(400);
    for _ in 0..count {
        let request = generator.next_request();
        if let Request::HashKv(request) = &request {
            record_hash(&client, request, &mut hashes);
            continue;
        }
        let answer = request.ask(&client);
        assert!(!answer.is_lost(), "seed {seed}: {request:?}: {answer:?}\n{}", member.log_tail());
        generator.observe(&request, &answer);
    }
    finish(&client, generator.compacted(), &mut hashes);
    member.stop().unwrap();
    hashes
}

fn record_hash(client: &Client, request: &HashKvRequest, hashes: &mut Hashes) {
    let Ok(reply) = client.call(request) else { return };
    // This is the only client and it waits for each reply, so all committed entries are applied.
    // The applied index in the status is updated a little later.
    let index = client.call(&StatusRequest {}).unwrap().raft_index;
    hashes.entry(index).or_default().push(HashKvResponse { header: None, ..reply });
}

/// Waits for a last compaction, since a shutdown would leave a running one unfinished. Then enables
/// authentication, after which all requests without a user are refused.
fn finish(client: &Client, compacted: i64, hashes: &mut Hashes) {
    client.deactivate_alarms().unwrap();
    let reply = client.call(&PutRequest { key: "last".into(), ..PutRequest::default() }).unwrap();
    let revision = reply.header.unwrap().revision;
    if compacted > 0 {
        client.call(&CompactionRequest { revision, physical: true }).unwrap();
    }
    let reply = client.call(&PutRequest { key: "last".into(), ..PutRequest::default() }).unwrap();
    let revision = reply.header.unwrap().revision;
    record_hash(client, &HashKvRequest { revision }, hashes);
    let root = || "root".to_owned();
    // User and role may exist already.
    let user =
        AuthUserAddRequest { name: root(), password: root(), ..AuthUserAddRequest::default() };
    let _ = client.call(&user);
    let _ = client.call(&AuthRoleAddRequest { name: root() });
    let _ = client.call(&AuthUserGrantRoleRequest { user: root(), role: root() });
    client.call(&AuthEnableRequest {}).unwrap();
    let denied = client.call(&PutRequest { key: "denied".into(), ..PutRequest::default() });
    assert!(denied.is_err());
}

/// etcd writes this key every four seconds, so a short round may end without it.
const STORAGE_VERSION: &[u8] = b"storageVersion";

type Records = BTreeMap<Bytes, Bytes>;

/// Compares all records of all buckets, including the index of the last entry.
fn compare(ours: &Path, theirs: &Path, seed: u64) {
    let open = |path: &Path| {
        pintle_bolt::Db::open(Arc::new(RealDisk), path, pintle_bolt::Options::default())
            .expect("the db file is readable")
    };
    let (our_db, their_db) = (open(ours), open(theirs));
    let (our_tx, their_tx) = (our_db.read(), their_db.read());
    let names = their_tx.buckets().expect("the buckets are readable");
    assert_eq!(our_tx.buckets().expect("the buckets are readable"), names, "seed {seed}");
    for name in names {
        let (mut ours, theirs) = (records(&our_tx, &name), records(&their_tx, &name));
        if !theirs.contains_key(STORAGE_VERSION) {
            ours.remove(STORAGE_VERSION);
        }
        let name = name.escape_ascii();
        for (key, value) in &theirs {
            let found = ours.get(key);
            assert_eq!(found, Some(value), "seed {seed}, {name}: {}", key.escape_ascii());
        }
        assert_eq!(ours.len(), theirs.len(), "seed {seed}: records of {name}");
    }
    assert_eq!(our_db.check(), []);
}

fn records(tx: &pintle_bolt::ReadTx, bucket: &[u8]) -> Records {
    let bucket = tx.bucket(bucket).expect("the records are readable").expect("the bucket exists");
    let records = bucket.range(Bound::Unbounded, Bound::Unbounded);
    records.collect::<Result<_, _>>().expect("the records are readable")
}
