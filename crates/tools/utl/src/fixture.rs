//! A snapshot of etcd 3.7.1 for tests. The expected results were recorded from etcdutl 3.7.1.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{Access, Disk, SimDisk};
use pintle_net::InitialCluster;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Request;
use pintle_proto::raftpb::Entry;
use pintle_restore::{RestoreOptions, Steps};
use pintle_wal::{SnapshotId, Wal};
use sha2::{Digest as _, Sha256};

use crate::DbOpener;

const BUCKETS: [&[u8]; 10] = [
    b"alarm",
    b"auth",
    b"authRoles",
    b"authUsers",
    b"cluster",
    b"key",
    b"lease",
    b"members",
    b"members_removed",
    b"meta",
];

/// Bucket, key and value of all records.
const RECORDS: [(&[u8], &[u8], &[u8]); 18] = [
    (b"auth", b"authRevision", b"\0\0\0\0\0\0\0\x01"),
    (b"cluster", b"clusterVersion", b"3.7.0"),
    (b"key", b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0", b"\x0a\x02k1\x10\x02\x18\x02 \x01*\x02v1"),
    (b"key", b"\0\0\0\0\0\0\0\x03_\0\0\0\0\0\0\0\0", b"\x0a\x02k2\x10\x03\x18\x03 \x01*\x02v2"),
    (b"key", b"\0\0\0\0\0\0\0\x04_\0\0\0\0\0\0\0\0", b"\x0a\x02k3\x10\x04\x18\x04 \x01*\x02v3"),
    (b"key", b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0", b"\x0a\x02k4\x10\x05\x18\x05 \x01*\x02v4"),
    (b"key", b"\0\0\0\0\0\0\0\x06_\0\0\0\0\0\0\0\0", b"\x0a\x02k5\x10\x06\x18\x06 \x01*\x02v5"),
    (b"key", b"\0\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\0", b"\x0a\x02k1\x10\x02\x18\x07 \x02*\x03v1b"),
    (b"key", b"\0\0\0\0\0\0\0\x08_\0\0\0\0\0\0\0\0t", b"\x0a\x02k5"),
    (b"key", b"\0\0\0\0\0\0\0\x09_\0\0\0\0\0\0\0\0", b"\x0a\x02k9\x10\x09\x18\x09 \x01*\x01x"),
    (b"lease", b"Q\xc6\xa2\xa3Bl\x8a\x0c", b"\x08\x8c\x94\xb2\x93\xb4\xd4\xa8\xe3Q\x10\xe8\x07"),
    (
        b"members",
        b"8876210cd96651c6",
        concat!(
            r#"{"id":9833083175480742342,"peerURLs":["http://127.0.0.1:26380"],"name":"n1","#,
            r#""clientURLs":["http://127.0.0.1:26379"]}"#
        )
        .as_bytes(),
    ),
    (b"meta", b"confState", br#"{"voters":[9833083175480742342],"auto_leave":false}"#),
    (b"meta", b"consistent_index", b"\0\0\0\0\0\0\0\x0e"),
    (b"meta", b"finishedCompactRev", b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0"),
    (b"meta", b"scheduledCompactRev", b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0"),
    (b"meta", b"storageVersion", b"3.7.0"),
    (b"meta", b"term", b"\0\0\0\0\0\0\0\x02"),
];

/// A simulated disk with a snapshot.
pub(crate) struct Fixture {
    pub(crate) disk: SimDisk,
    pub(crate) snapshot: PathBuf,
    /// The length of the snapshot without its checksum.
    pub(crate) db_len: u64,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let disk = SimDisk::new(1);
        let (snapshot, db) = (PathBuf::from("/s.db"), Path::new("/original"));
        write_db(&disk, db);
        let image = pintle_bolt::Db::open_image(&disk, db, pintle_bolt::Options::default());
        let image = image.expect("the db file is valid");
        let db_len = image.image_len();
        let mut bytes = vec![0; db_len as usize];
        image.read_image(0, &mut bytes).expect("the db file is readable");
        let digest = Sha256::digest(&bytes);
        bytes.extend_from_slice(&digest);
        write_file(&disk, &snapshot, &bytes);
        disk.sync_dir(Path::new("/")).expect("the disk works");
        Self { disk, snapshot, db_len }
    }

    /// Returns an opener that does not wait for locks.
    pub(crate) fn opener(&self) -> DbOpener {
        DbOpener { disk: Arc::new(self.disk.clone()), lock_timeout: Some(Duration::ZERO) }
    }

    /// Restores the snapshot to a new data directory.
    pub(crate) fn restore(&self, data_dir: &Path) {
        restore(&(Arc::new(self.disk.clone()) as Arc<dyn Disk>), &self.snapshot, data_dir);
    }

    /// Returns the content of the snapshot.
    pub(crate) fn snapshot_bytes(&self) -> Vec<u8> {
        let file = self.disk.open(&self.snapshot, Access::Read).expect("the file exists");
        let mut bytes = vec![0; file.len().expect("the disk works") as usize];
        file.read_exact_at(&mut bytes, 0).expect("the disk works");
        bytes
    }

    /// Writes the first `len` bytes of the snapshot to another file, and returns its path.
    pub(crate) fn truncated_snapshot(&self, len: usize) -> PathBuf {
        let mut bytes = self.snapshot_bytes();
        bytes.truncate(len);
        let path = PathBuf::from("/truncated.db");
        write_file(&self.disk, &path, &bytes);
        path
    }
}

/// Restores a snapshot to a new data directory, with small log segments.
pub(crate) fn restore(disk: &Arc<dyn Disk>, snapshot: &Path, data_dir: &Path) {
    let steps = Steps { segment_bytes: 64 << 10, ..Steps::default() };
    let options = restore_options(snapshot, data_dir);
    pintle_restore::restore(disk, &options, steps).expect("the snapshot is valid");
}

/// Returns the options for a cluster of one member.
pub(crate) fn restore_options(snapshot: &Path, data_dir: &Path) -> RestoreOptions {
    let url = "http://localhost:2380";
    RestoreOptions {
        snapshot: snapshot.to_owned(),
        data_dir: data_dir.to_owned(),
        wal_dir: None,
        name: "default".to_owned(),
        initial_cluster: InitialCluster::parse(&format!("default={url}")).expect("valid"),
        cluster_token: "etcd-cluster".to_owned(),
        peer_urls: pintle_net::parse_urls(url).expect("a valid URL"),
        skip_hash_check: false,
        bump_revision: 0,
    }
}

/// Appends a write of the v2 API to the log of a restored member, without a new commit index.
pub(crate) fn append_v2_put(disk: &Arc<dyn Disk>, data_dir: &Path) -> Entry {
    let (method, path) = (Some("PUT".to_owned()), Some("/1/key".into()));
    let request = Request { method, path, ..pintle_state::empty_v2_request() };
    let entry = Entry {
        r#type: None,
        term: Some(2),
        index: Some(2),
        data: Some(request.encode_to_vec().into()),
    };
    let dir = pintle_datadir::MemberDir::of(data_dir).wal_dir(None);
    let options = pintle_wal::Options { segment_bytes: 64 << 10, sync: true };
    let opened = Wal::open_with(Arc::clone(disk), &dir, SnapshotId::default(), options);
    let (mut wal, _) = opened.expect("the log is valid");
    let _ = wal.append(&[(&entry).into()], None).expect("the disk works");
    wal.close().expect("the disk works");
    entry
}

/// Writes the db file of the member from which the snapshot is.
pub(crate) fn write_db(disk: &SimDisk, path: &Path) {
    let options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
    let db = pintle_bolt::Db::open(Arc::new(disk.clone()), path, options).expect("a new db file");
    let mut tx = db.write();
    for name in BUCKETS {
        tx.create_bucket(name).expect("the name is valid");
    }
    for (bucket, key, value) in RECORDS {
        let put = tx.put(bucket, Bytes::from_static(key), Bytes::from_static(value));
        put.expect("the record is valid");
    }
    tx.commit().expect("the disk works");
}

/// Creates or overwrites a file.
pub(crate) fn write_file(disk: &SimDisk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, Access::Create).expect("the disk works");
    file.set_len(0).expect("the disk works");
    file.write_all_at(bytes, 0).expect("the disk works");
    file.sync_data().expect("the disk works");
}
