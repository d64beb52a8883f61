//! Replays the log of a real etcd. The resulting db file must have the same records as etcd's, byte
//! for byte, and the same hashes and keys.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;

use bytes::Bytes;
use pintle_env::RealDisk;
use pintle_mvcc::{Backend, Bucket, KeyRange, KvFields, Range};
use pintle_proto::raftpb::{Entry, Snapshot, SnapshotMetadata};
use pintle_state::{Options, Version, Views, read_membership};
use pintle_v2store::{DEFAULT_HISTORY_LEN, Store};
use pintle_wal::snap;
use serde_json::Value;

use crate::fixture::{Fixture, base64};
use crate::helpers::{Machine, open_backend};

#[test]
fn replaying_the_log_of_etcd_3_7_1_gives_its_db() {
    replay("3.7.1-clean", Version::new(3, 7));
}

#[test]
fn replaying_the_log_of_etcd_3_6_14_gives_its_db() {
    replay("3.6.14-clean", Version::new(3, 6));
}

/// The log has v2 requests.
#[test]
fn replaying_the_log_of_etcd_3_5_1_gives_its_db() {
    replay("3.5.1-clean", Version::new(3, 5));
}

#[test]
fn replaying_the_log_of_a_killed_etcd_3_5_1_gives_its_db() {
    replay("3.5.1-kill9", Version::new(3, 5));
}

fn replay(name: &'static str, version: Version) {
    let fixture = Fixture::unpack(name);
    let theirs = open_backend(&fixture.db());
    let last = number(&theirs, b"consistent_index");

    // A killed etcd may not have written a snapshot.
    let names = snap::list(&RealDisk, &fixture.snap()).expect("readable");
    let read = |name| snap::read(&RealDisk, &fixture.snap().join(name)).expect("readable");
    let snapshot = names.first().map(read);
    let mut machine = Machine::open(&fixture.new_db(), Options::default());
    for entry in entries(&fixture.wal()).iter().filter(|entry| entry.index() <= last) {
        machine.apply_entry(entry);
        if let Some(snapshot) = &snapshot
            && snapshot.metadata.as_ref().map(SnapshotMetadata::index) == Some(entry.index())
        {
            compare_snapshot(machine.state.views(), snapshot, version);
        }
    }
    assert_eq!(machine.state.applied().index, last, "the log ends before the stored index");
    machine.commit();

    let views = machine.state.views().clone();
    assert_eq!(views.members.cluster_version(), Some(version));
    compare_buckets(&views.backend, &theirs, version);
    for (revision, reply) in fixture.hashes() {
        let hash = views.reader.hash_kv(revision).expect("a revision that is kept");
        assert_eq!(Value::from(hash.hash), reply["hash"], "hash at {revision}");
        assert_eq!(Value::from(hash.compact_revision), reply["compact_revision"]);
    }
    compare_rows(&views.reader, &fixture.range());
}

/// Compares members and v2 keys with those in the snapshot file. Up to 3.5 the file has the same
/// bytes, except for the numbers of requests.
fn compare_snapshot(ours: &Views, theirs: &Snapshot, version: Version) {
    let mut store = Store::new(DEFAULT_HISTORY_LEN);
    store.restore(pintle_v2store::Snapshot::decode(theirs.data()).expect("a v2 store"));
    let members = read_membership(&store.reader()).expect("a valid membership");
    assert_eq!(members, ours.members.membership());
    if version < Version::new(3, 6) {
        let without_stats = |json: &[u8]| {
            let json = String::from_utf8_lossy(json);
            json.split(r#","Stats":"#).next().map(str::to_owned)
        };
        assert_eq!(without_stats(&ours.v2_tree.snapshot().encode()), without_stats(theirs.data()));
    }
}

fn compare_buckets(ours: &Backend, theirs: &Backend, version: Version) {
    let is_old = version < Version::new(3, 6);
    for bucket in Bucket::ALL {
        // Up to 3.5.19 the record of an existing member was never updated.
        if bucket != Bucket::Members || !is_old {
            compare(bucket.name(), records(ours, bucket.name()), records(theirs, bucket.name()));
        }
    }
    let (mut our_keys, mut their_keys) = (records(ours, b"key"), records(theirs, b"key"));
    if is_old {
        // Older versions also remove the tombstones at the compacted revision itself.
        let compacted = our_keys.len();
        for keys in [&mut our_keys, &mut their_keys] {
            keys.retain(|key, _| key.last() != Some(&b't'));
        }
        assert!(our_keys.len() < compacted, "there are no tombstones");
    }
    compare(b"key", our_keys, their_keys);
}

type Records = BTreeMap<Bytes, Bytes>;

fn compare(bucket: &[u8], ours: Records, theirs: Records) {
    for (key, value) in &theirs {
        let bucket = bucket.escape_ascii();
        assert_eq!(ours.get(key), Some(value), "{bucket}: {}", key.escape_ascii());
    }
    assert_eq!(ours.len(), theirs.len(), "records of {}", bucket.escape_ascii());
}

fn compare_rows(reader: &pintle_mvcc::Reader, theirs: &Value) {
    let ours = reader.range(&Range::of(KeyRange::all())).expect("all rows");
    assert_eq!(Value::from(ours.revision), theirs["header"]["revision"]);
    let rows = theirs["kvs"].as_array().expect("rows");
    assert_eq!(ours.kvs.len(), rows.len());
    for (kv, row) in ours.kvs.iter().zip(rows) {
        let kv = KvFields::parse(kv).expect("a row");
        let number = |name: &str| row.get(name).and_then(Value::as_i64).unwrap_or(0);
        let text = |name: &str| row.get(name).and_then(Value::as_str).unwrap_or("").to_owned();
        assert_eq!(base64(kv.key), text("key"));
        assert_eq!(base64(kv.value), text("value"));
        assert_eq!(kv.create_revision, number("create_revision"));
        assert_eq!(kv.mod_revision, number("mod_revision"));
        assert_eq!((kv.version, kv.lease), (number("version"), number("lease")));
    }
}

fn entries(wal: &Path) -> Vec<Entry> {
    pintle_wal::read(&RealDisk, wal, pintle_wal::SnapshotId::default())
        .and_then(pintle_wal::RecoveredLog::load)
        .expect("a readable log")
        .entries
}

fn number(backend: &Backend, key: &[u8]) -> u64 {
    let value = backend.get(Bucket::Meta, key).expect("readable").expect("a db file with entries");
    u64::from_be_bytes(value.as_ref().try_into().expect("eight bytes"))
}

fn records(backend: &Backend, bucket: &[u8]) -> Records {
    let bucket = backend.snapshot().bucket(bucket).expect("readable").expect("the bucket exists");
    let records = bucket.range(Bound::Unbounded, Bound::Unbounded);
    records.collect::<Result<_, _>>().expect("readable")
}
