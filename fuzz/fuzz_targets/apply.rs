//! Applies log entries to a new state. Each chunk of the input is the data of an entry.
//!
//! When the state is opened again from the db file, keys, their history, leases and members must be
//! unchanged.
#![no_main]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fuzz::take_chunk;
use libfuzzer_sys::fuzz_target;
use pintle_env::{Disk, SimDisk};
use pintle_mvcc::{Backend, CompactionProgress, KeyRange, Range};
use pintle_proto::etcdserverpb::AlarmType;
use pintle_state::{Effect, EntryId, EntryRequest, Options, QuotaBytes, State};
use pintle_v2store::UnixTime;

fuzz_target!(|data: &[u8]| {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let mut state = open(&disk);
    let mut rest = data;
    let mut index = 0;
    while !rest.is_empty() && index < 64 {
        index += 1;
        let entry = EntryId { index, term: 1 };
        match EntryRequest::read(&Bytes::copy_from_slice(take_chunk(&mut rest))) {
            Ok(EntryRequest::Request(request) | EntryRequest::FromV2(request)) => {
                let Ok(result) = state.apply(entry, &request, true) else { return };
                if let Effect::Compaction(job) = result.effect {
                    run_compaction(job);
                }
            }
            Ok(EntryRequest::V2(request)) => {
                state.apply_v2(entry, &request, UnixTime(0));
            }
            Ok(EntryRequest::Empty) => state.apply_empty(entry),
            Err(_) => return,
        }
        if index % 8 == 0 {
            commit(&mut state);
        }
    }
    commit(&mut state);
    let before = state_text(&state);
    drop(state);
    let state = open(&disk);
    assert_eq!(state_text(&state), before);
    assert_eq!(state.views().backend.db().check(), []);
});

fn open(disk: &Arc<dyn Disk>) -> State {
    let options =
        pintle_bolt::Options { grow_bytes: 0, cache_bytes: 1 << 20, ..Default::default() };
    let backend =
        Backend::open(Arc::clone(disk), Path::new("/db"), options).expect("a new db file is valid");
    let quota = QuotaBytes::from_flag(1 << 20);
    State::open(backend, Options { quota, ..Options::default() }).expect("a new db file is valid")
}

fn run_compaction(mut job: pintle_mvcc::CompactJob) {
    for _ in 0..1000 {
        // It may wait forever for an earlier compaction, which this limit has interrupted.
        match job.step(10) {
            Ok(CompactionProgress::More) => {}
            Ok(CompactionProgress::Done | CompactionProgress::Waiting) | Err(_) => break,
        }
    }
}

fn commit(state: &mut State) {
    state.seal();
    state.views().backend.commit_sealed().expect("the simulated disk does not fail");
}

/// Describes the state as text.
fn state_text(state: &State) -> Vec<String> {
    let views = state.views();
    let (current, compacted) = (views.reader.current_revision(), views.reader.compact_revision());
    let mut text = vec![format!(
        "{:?} {current} {compacted} {:?} {:?} {:?}",
        state.applied(),
        views.leases.list(),
        views.members.list(),
        views.alarms.get(AlarmType::None),
    )];
    // Includes the empty key, which clients cannot write.
    let keys = KeyRange::From(Bytes::new());
    for revision in compacted.max(1).max(current - 10)..=current {
        let ranged = views.reader.range(&Range { revision, ..Range::of(keys.clone()) });
        let ranged = ranged.expect("the revision is not compacted");
        text.push(format!("{revision} {} {:?}", ranged.count, ranged.kvs));
    }
    text
}
