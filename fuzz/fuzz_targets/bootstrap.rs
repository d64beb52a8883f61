//! Starts a member on a WAL with any entries, hard states and snapshot records, makes a request,
//! and stops it.
//!
//! The start succeeds or returns an error. After a clean stop, the next start must continue at a
//! higher index.
#![no_main]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fuzz::{take_byte, take_chunk, wal_segment};
use libfuzzer_sys::fuzz_target;
use pintle_env::{Access, Clock, Disk, ManualClock, SimDisk};
use pintle_node::{Bootstrap, Environment, Options, RaftOptions, Stepped};
use pintle_proto::etcdserverpb::{InternalRaftRequest, Metadata, PutRequest};
use pintle_proto::{Message, raftpb, walpb};
use pintle_state::Member;

const URL: &str = "http://localhost:2380";

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let records = records(&mut rest);
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let dir = Path::new("/data/member/wal");
    disk.create_dir_all(dir).expect("the disk is empty");
    let first = dir.join("0000000000000000-0000000000000000.wal");
    let file = disk.open(&first, Access::Create).expect("the disk is empty");
    let framed = wal_segment(records.iter().map(|(kind, data)| (*kind, &data[..])));
    file.write_all_at(&framed, 0).expect("the disk has room");
    drop(file);

    let clock = ManualClock::default();
    let Some(index) = run_member(&disk, &clock) else { return };
    let restarted = run_member(&disk, &clock);
    assert!(restarted.is_some_and(|restarted| restarted > index), "{restarted:?} after {index}");
});

/// Returns the first records of a WAL, an optional entry that adds this member to the cluster, and
/// the records from the input.
fn records(rest: &mut &[u8]) -> Vec<(u8, Vec<u8>)> {
    let id = pintle_state::member_id(&[URL.to_owned()], "", None);
    let cluster_id = Some(pintle_state::cluster_id([id]));
    let metadata = Metadata { node_id: Some(id.0), cluster_id };
    let no_snapshot = walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None };
    let mut records =
        vec![(4, Vec::new()), (1, metadata.encode_to_vec()), (5, no_snapshot.encode_to_vec())];
    let mut index = 0;
    if take_byte(rest) & 1 == 0 {
        let peer_urls = vec![URL.to_owned()];
        let member = Member { id, peer_urls, name: "me".to_owned(), ..Member::default() };
        let change = raftpb::ConfChange {
            r#type: Some(0),
            node_id: Some(id.0),
            context: Some(member.to_json().into()),
            ..Default::default()
        };
        index = 1;
        records.push((2, entry(1, index, &change.encode_to_vec())));
        records.push((3, hard_state(id.0, index)));
    }
    while !rest.is_empty() && records.len() < 64 {
        let selector = take_byte(rest);
        let data = take_chunk(rest);
        match selector % 8 {
            0..4 => {
                index += 1;
                records.push((2, entry(selector % 4, index, data)));
            }
            4 => records.push((3, hard_state(id.0, index))),
            kind => records.push((kind - 3, data.to_vec())),
        }
    }
    records
}

fn entry(kind: u8, index: u64, data: &[u8]) -> Vec<u8> {
    let entry = raftpb::Entry {
        r#type: Some(i32::from(kind)),
        term: Some(1),
        index: Some(index),
        data: Some(Bytes::copy_from_slice(data)),
    };
    entry.encode_to_vec()
}

fn hard_state(vote: u64, commit: u64) -> Vec<u8> {
    let state = raftpb::HardState { term: Some(1), vote: Some(vote), commit: Some(commit) };
    state.encode_to_vec()
}

/// Starts a member and stops it cleanly. Returns the index of its last applied entry.
fn run_member(disk: &Arc<dyn Disk>, clock: &ManualClock) -> Option<u64> {
    let environment = Environment { disk: Arc::clone(disk), clock: Arc::new(clock.clone()) };
    let mut member = Stepped::bootstrap(&environment, &options(), 64 << 10).ok()?;
    for round in 0..4 {
        clock.advance(Duration::from_secs(1));
        if round == 2 {
            let key = Bytes::from_static(b"key");
            let put = PutRequest { key, ..PutRequest::default() };
            member.propose(InternalRaftRequest { put: Some(put), ..Default::default() });
        }
        member.step(clock.now()).ok()?;
        if member.seal() {
            member.commit_sealed().ok()?;
        }
        while member.step_compaction(100).ok()? == Some(pintle_mvcc::CompactionProgress::More) {}
    }
    let index = member.applied().index;
    member.close().ok()?;
    assert_eq!(member.views().backend.db().check(), []);
    member.reads_without_quorum().then_some(index)
}

fn options() -> Options {
    Options {
        bootstrap: Some(Bootstrap::with_new([("me", [URL])], "")),
        raft: RaftOptions {
            snapshot_count: 5,
            max_snapshots: 1,
            max_wals: 1,
            initial_election_tick_advance: false,
            ..RaftOptions::default()
        },
        request_bytes: 1 << 20,
        value_budget_bytes: 1 << 20,
        warning_apply_duration: Duration::from_secs(1),
        page_cache_bytes: 1 << 20,
        ..Options::new("me", "/data")
    }
}
