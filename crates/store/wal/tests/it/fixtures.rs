//! Tests with logs of real etcd servers (3.4 to 3.7, stopped cleanly or killed), if available.

use pintle_env::RealDisk;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{InternalRaftRequest, Metadata};
use pintle_testkit::{ETCD_DATA, TempDir, unpack_fixture};
use pintle_wal::snap;
use serde_json::Value;

use super::*;

/// Unpacks the logs and snapshot files, without db files and captured traffic.
fn unpack_logs() -> TempDir {
    unpack_fixture(
        ETCD_DATA,
        &["--exclude=*.tmp", "--exclude=db", "--exclude=*.db", "--exclude=cap"],
    )
}

#[test]
fn logs_of_real_servers_can_be_read_and_appended_to() {
    let root = unpack_logs();
    let mut checked = 0;
    for name in RealDisk.list(root.path()).unwrap() {
        if root.join(&name).join("member/wal").exists() {
            check(root.path(), &name);
            checked += 1;
        }
    }
    assert!(checked >= 6, "{checked} data directories");
}

fn check(root: &Path, name: &str) {
    let member = root.join(name).join("member");
    let (dir, snap_dir) = (member.join("wal"), member.join("snap"));
    let requests = std::fs::read(root.join(format!("{name}.requests.json"))).unwrap();
    let requests: Vec<Value> = serde_json::from_slice(&requests).unwrap();

    // Reads from the start and from each snapshot return the same entries.
    let all = read_log(&RealDisk, &dir, SnapshotId::default()).unwrap();
    let valid = Wal::valid_snapshots(&RealDisk, &dir).unwrap();
    assert!(valid.len() >= 13, "{name}: {valid:?}");
    for snapshot in &valid {
        let snapshot_id = SnapshotId::from(snapshot);
        let part = read_log(&RealDisk, &dir, snapshot_id).unwrap();
        assert_eq!(
            part.entries,
            all.entries[snapshot_id.index as usize..],
            "{name} from {snapshot_id:?}"
        );
        assert_eq!(part.hard_state, all.hard_state);
    }
    for (at, entry) in all.entries.iter().enumerate() {
        assert_eq!(entry.index, Some(at as u64 + 1));
    }
    check_identity(name, &all, &requests);
    check_puts(name, &all, &requests);

    // Every snapshot file is known to the log.
    let files = snap::list(&RealDisk, &snap_dir).unwrap();
    for file in &files {
        let snapshot = snap::read(&RealDisk, &snap_dir.join(file)).unwrap();
        let metadata = snapshot.metadata.unwrap();
        let (term, index) = (metadata.term.unwrap(), metadata.index.unwrap());
        assert_eq!(*file, snap::file_name(term, index));
        assert!(valid.iter().any(|known| SnapshotId::from(known) == SnapshotId { index, term }));
    }
    let names = snap::list(&RealDisk, &snap_dir).unwrap();
    let newest = snap::read(&RealDisk, &snap_dir.join(&names[0])).unwrap();
    assert_eq!(snap::decode(snap::encode(&newest).into()).unwrap(), newest);
    let snapshot_id = SnapshotId::from(valid.last().unwrap());
    assert_eq!(newest.metadata.unwrap().index, Some(snapshot_id.index));

    check_reopen_and_append(name, &dir, snapshot_id, &all);
}

/// Checks the member ID, cluster ID and term against the responses of the server.
fn check_identity(name: &str, all: &LoadedLog, requests: &[Value]) {
    let header = |field: &str| -> u64 {
        let header = requests.iter().rev().find_map(|request| request[3]["header"].as_object());
        header.unwrap()[field].as_str().unwrap().parse().unwrap()
    };
    let metadata = Metadata::decode(all.metadata.clone()).unwrap();
    assert_eq!(metadata.node_id, Some(header("member_id")), "{name}");
    assert_eq!(metadata.cluster_id, Some(header("cluster_id")), "{name}");
    assert!(all.hard_state.term >= Some(header("raft_term")), "{name}");
    let commit = all.hard_state.commit.unwrap();
    assert!(commit > 380 && commit <= all.entries.len() as u64, "{name}: {commit}");
}

/// Checks that the log has the puts that clients sent, in the same order.
fn check_puts(name: &str, all: &LoadedLog, requests: &[Value]) {
    let sent = requests.iter().filter(|request| request[0] == "/v3/kv/put");
    let sent: Vec<Vec<u8>> =
        sent.map(|request| base64(request[1]["key"].as_str().unwrap())).collect();
    let logged = all.entries.iter().filter(|entry| entry.r#type.unwrap_or_default() == 0);
    let logged: Vec<Vec<u8>> = logged
        .filter_map(|entry| InternalRaftRequest::decode(entry.data.clone()?).ok()?.put)
        .map(|put| put.key.to_vec())
        .collect();
    let differ = logged.iter().zip(&sent).position(|(logged, sent)| logged != sent);
    assert_eq!(differ, None, "{name}");
    // One more put was sent after the recorded requests.
    assert!((sent.len()..=sent.len() + 1).contains(&logged.len()), "{name}: {}", logged.len());
}

/// Checks that the log can be reopened and appended to.
fn check_reopen_and_append(name: &str, dir: &Path, snapshot_id: SnapshotId, all: &LoadedLog) {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let (mut wal, recovered) =
        open_at(Arc::clone(&disk), dir, snapshot_id, Options::default()).unwrap();
    assert_eq!(recovered.entries, all.entries[snapshot_id.index as usize..], "{name}");
    assert_eq!(recovered.repaired, None);
    let next = all.entries.len() as u64 + 1;
    let hard_state = state(all.hard_state.term.unwrap(), all.hard_state.vote.unwrap(), next);
    let appended = entry(hard_state.term.unwrap(), next, b"one more");
    assert_eq!(wal.append(&[appended], Some(hard_state)).unwrap(), MustSync::Yes);
    wal.save_snapshot(&snapshot_record(next, hard_state.term.unwrap())).unwrap();
    wal.close().unwrap();
    let valid = Wal::valid_snapshots(&*disk, dir).unwrap();
    assert_eq!(valid.last().unwrap().index, Some(next));
    let (_, recovered) = open_at(disk, dir, snapshot_id, Options::default()).unwrap();
    assert_eq!(recovered.entries.last().unwrap().index, Some(next));
    assert_eq!(recovered.hard_state, hard_state);
}

fn base64(text: &str) -> Vec<u8> {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut bytes = Vec::new();
    let (mut bits, mut count) = (0_u32, 0);
    for digit in text.bytes().take_while(|digit| *digit != b'=') {
        let value = DIGITS.iter().position(|known| *known == digit).unwrap();
        bits = bits << 6 | value as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}
