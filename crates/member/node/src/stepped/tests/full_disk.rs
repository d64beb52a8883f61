//! A volume that has nothing but the member's own files.

use std::io;

use pintle_env::{Disk, DiskSpace, File};
use pintle_proto::etcdserverpb::CompactionRequest;

use super::*;

const SEGMENT_BYTES: u64 = 256 << 10;

/// A simulated disk that tells its space.
#[derive(Debug)]
struct Volume {
    disk: SimDisk,
    total_bytes: u64,
}

impl Disk for Volume {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, access)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn space(&self, _: &Path) -> Option<DiskSpace> {
        let available_bytes = self.total_bytes.saturating_sub(self.disk.used());
        Some(DiskSpace { total_bytes: self.total_bytes, available_bytes })
    }
}

/// Starts a member that saves no snapshots by itself.
fn start(disk: &SimDisk, clock: &ManualClock, total_bytes: u64) -> Result<Stepped, Fatal> {
    disk.set_capacity(Some(total_bytes));
    let disk = Arc::new(Volume { disk: disk.clone(), total_bytes });
    let environment = Environment { disk, clock: Arc::new(clock.clone()) };
    let mut options = options("http://localhost:2380");
    options.raft.snapshot_count = 10_000;
    let mut member = Stepped::bootstrap(&environment, &options, SEGMENT_BYTES)?;
    member.step(clock.now())?;
    Ok(member)
}

fn commit(member: &mut Stepped) -> Result<bool, Fatal> {
    member.prepare_segment();
    member.seal();
    member.commit_sealed()
}

/// Overwrites a key until the member fails. Returns the last acknowledged revision.
fn fill(mut member: Stepped, clock: &ManualClock) -> i64 {
    while commit(&mut member).is_ok() {
        // As in a real segment, a write is much larger than the file of a snapshot.
        let value = vec![7; 30_000].into();
        let put = PutRequest { key: "k".into(), value, ..Default::default() };
        member.propose(InternalRaftRequest { put: Some(put), ..Default::default() });
        if member.step(clock.now()).is_err() {
            break;
        }
    }
    member.views().reader.current_revision()
}

#[test]
fn a_member_that_has_filled_its_volume_starts_and_can_be_compacted() {
    for eighths in 24..56 {
        let (disk, clock) = (SimDisk::new(eighths), ManualClock::default());
        let total_bytes = eighths * SEGMENT_BYTES / 8;
        let revision = fill(start(&disk, &clock, total_bytes).unwrap(), &clock);
        let disk = disk.kill();
        let mut member = start(&disk, &clock, total_bytes).unwrap();
        commit(&mut member).unwrap();
        assert!(member.views().reader.current_revision() >= revision, "{eighths}");

        let compaction = Some(CompactionRequest { revision, physical: true });
        member.propose(InternalRaftRequest { compaction, ..Default::default() });
        member.step(clock.now()).unwrap();
        assert!(matches!(member.outcomes()[..], [(_, Ok(_))]), "{eighths}");
        while member.step_compaction(1000).unwrap().is_some() {
            commit(&mut member).unwrap();
        }
        let revision = put_times(&mut member, &clock, 3);
        drop(member);
        let mut member = start(&disk.crash(), &clock, total_bytes).unwrap();
        assert_eq!(put_acknowledged(&mut member, &clock), revision + 1, "{eighths}");
    }
}

#[test]
fn a_power_failure_during_a_start_on_a_full_volume_loses_nothing() {
    for calls in 0.. {
        let (disk, clock) = (SimDisk::new(calls), ManualClock::default());
        let total_bytes = 4 * SEGMENT_BYTES;
        let revision = fill(start(&disk, &clock, total_bytes).unwrap(), &clock);
        let disk = disk.kill();
        disk.crash_after(calls);
        let has_started = start(&disk, &clock, total_bytes).is_ok();
        let mut member = start(&disk.crash(), &clock, total_bytes).unwrap();
        assert!(put_acknowledged(&mut member, &clock) > revision, "{calls}");
        if has_started {
            break;
        }
    }
}

#[test]
fn a_snapshot_without_space_is_saved_later() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let snapshots = || names(&disk, "/srv/etcd/data/member/snap", ".snap").len();
    let mut member = bootstrap(&disk, &clock);
    put_times(&mut member, &clock, 1);
    disk.set_capacity(Some(0));
    put_times(&mut member, &clock, 20);
    disk.set_capacity(None);
    put_times(&mut member, &clock, 2);
    assert_eq!(snapshots(), 0);
    clock.advance(Duration::from_secs(10));
    put_times(&mut member, &clock, 2);
    assert_eq!(snapshots(), 1);
}
