//! The db files that `snapshot restore` refuses.

use pintle_datadir::{MemberDir, OwnFile};
use pintle_proto::etcdserverpb::TxnRequest;

use super::*;

fn member() -> MemberDir {
    MemberDir::of(&dir(0))
}

fn is_refused(disk: &SimDisk) -> bool {
    refuse_lagging_db(disk, &member().db()).is_err()
}

fn keys_in_db(disk: &SimDisk) -> usize {
    let image = Backend::open_image(disk, &member().db(), pintle_bolt::Options::default(), None);
    let state = State::open(image.unwrap(), pintle_state::Options::default()).unwrap();
    state.views().reader.live_keys()
}

#[test]
fn a_db_file_that_is_accepted_after_a_crash_has_the_committed_writes() {
    let mut refused = 0;
    for seed in 0..24 {
        let mut cluster = Cluster::start_deferring_commits(1 + 2 * (seed % 2), seed as u64);
        cluster.acknowledge_puts(1 + seed);
        let (disk, acknowledged) = cluster.kill();
        let missing = acknowledged.len() - keys_in_db(&disk);
        // The log learns that an entry is committed with its next write.
        let is_right = if is_refused(&disk) { missing > 0 } else { missing <= 1 };
        assert!(is_right, "seed {seed}: {missing} keys are missing");
        refused += usize::from(is_refused(&disk));
    }
    assert!(refused > 0);
}

#[test]
fn entries_that_change_nothing_do_not_count() {
    let mut cluster = Cluster::start_deferring_commits(1, 1);
    cluster.acknowledge_puts(2);
    cluster.run(200);
    for _ in 0..3 {
        let txn = Some(TxnRequest::default());
        cluster.write(InternalRaftRequest { txn, ..InternalRaftRequest::default() });
    }
    assert!(!is_refused(&cluster.kill().0));
}

#[test]
fn only_a_directory_of_pintle_is_refused_even_without_its_checksums() {
    let mut cluster = Cluster::start_deferring_commits(1, 1);
    cluster.acknowledge_puts(4);
    let (disk, _) = cluster.kill();
    disk.remove_file(&member().own_file(OwnFile::DbChecksums)).unwrap();
    let error = refuse_lagging_db(&disk, &member().db()).unwrap_err().to_string();
    assert!(error.ends_with("`pintle recover /m0 --data-dir NEW_DIR`"), "{error}");
    disk.rename(&member().own_dir(), Path::new("/elsewhere")).unwrap();
    assert!(!is_refused(&disk));
}
