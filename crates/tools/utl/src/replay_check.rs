//! Applies the log of etcd to a copy of an earlier snapshot, and compares the result with etcd.
//!
//! The guarantee: a replay check changes no key, member or file of etcd, and passes only if equal
//! hashes have covered replayed writes. It locks no file of a running member, and takes at most
//! half of the free space of its temporary directory.
//!
//! Files in reading order: this one, `etcd`, `replica`, `comparison`, `first_difference`.

mod comparison;
mod etcd;
mod first_difference;
mod replica;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pintle_datadir::MemberDir;
use pintle_env::{Clock as _, RealClock, RealDisk};
use pintle_mvcc::Backend;
pub use pintle_mvcc::HashKv;
use pintle_print::progress::{Progress, Unit};
use pintle_print::replay_check::ReplayCheckReport;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_state::EntryRequest;
use pintle_wal::{RecoveredLog, StoredEntries};

use crate::Error;
pub use crate::error::ReplayCheckError;
use etcd::StoppedEtcd;
pub use etcd::{Etcd, EtcdFacts};
use replica::{Replica, ScratchFile};

/// Returns the directory of a member's log: the given one, or that in the data directory.
pub fn wal_dir(data_dir: &Path, given: Option<&Path>) -> PathBuf {
    MemberDir::of(data_dir).wal_dir(given)
}

/// Runs a replay check. `announce` gets a sentence before each step.
pub fn run(
    snapshot: &Path,
    wal_dir: &Path,
    etcd: &dyn Etcd,
    announce: &dyn Fn(String),
) -> Result<ReplayCheckReport, Error> {
    let facts = etcd.facts();
    let first_index = check_snapshot(snapshot, facts)?;
    // The log comes first, since etcd may purge its files while the snapshot is copied.
    announce(format!("Reading the log after index {first_index}."));
    let entries = committed_entries(&read_log(wal_dir, first_index, facts)?, facts);
    let last_index = first_index + entries.count();
    // A running member may have gone on since its log was copied.
    if facts.term.is_none() && last_index < facts.applied_index {
        return Err(ReplayCheckError::LogEndsEarly(last_index, facts.applied_index).into());
    }
    let scratch = ScratchFile::copy_of(snapshot, announce)?;
    let clock = RealClock::new();
    let begun = clock.now();
    let mut replica = Replica::open(scratch)?;
    let opened = clock.now();
    announce(format!("Applying {} log entries.", entries.count()));
    let kinds = replay(&mut replica, &entries)?;
    let replay_time = clock.now() - opened;
    let verdict = comparison::compare(&mut replica, etcd, announce)?;
    Ok(ReplayCheckReport {
        compared_with: facts.name.clone(),
        indexes: (first_index, last_index),
        revisions: (replica.first_revision, replica.reader().current_revision()),
        etcd_index: facts.applied_index,
        entries: kinds,
        verdict,
        open_time: opened - begun,
        replay_time,
        memory_bytes: (peak_memory_bytes(), facts.memory_bytes),
        db_bytes: (replica.reader().backend().db().size_in_use(), facts.db_bytes),
    })
}

/// Runs a replay check against the db file of a stopped member, which is not kept from starting.
pub fn run_on_stopped(
    snapshot: &Path,
    wal_dir: &Path,
    data_dir: &Path,
    announce: &dyn Fn(String),
) -> Result<ReplayCheckReport, Error> {
    let modified = || MemberDir::of(data_dir).db().metadata().and_then(|it| it.modified()).ok();
    let before = modified();
    let result = run(snapshot, wal_dir, &StoppedEtcd::open(data_dir)?, announce);
    if modified() == before { result } else { Err(ReplayCheckError::HasStarted.into()) }
}

/// Returns the log index of a snapshot. It has no cluster id, so its members must identify it.
fn check_snapshot(path: &Path, facts: &EtcdFacts) -> Result<u64, Error> {
    let backend = Backend::open_image(&RealDisk, path, pintle_bolt::Options::default(), None)?;
    let index = pintle_state::stored_applied(&backend)?.index;
    let foreign =
        |reason| Err(ReplayCheckError::ForeignSnapshot(facts.name.clone(), reason).into());
    if !pintle_state::stored_member_ids(&backend)?.iter().any(|id| facts.member_ids.contains(id)) {
        return foreign("they have no member in common");
    }
    if index > facts.applied_index {
        return foreign("it has a higher log index");
    }
    Ok(index)
}

fn read_log(dir: &Path, index: u64, facts: &EtcdFacts) -> Result<RecoveredLog, Error> {
    use pintle_wal::Error::{Gap, MissingSegment, NoSegmentFor, NoSegments};
    let log = pintle_wal::read_after(&RealDisk, dir, index).map_err(|error| match error {
        NoSegments(dir) => ReplayCheckError::NoLog(dir).into(),
        Gap { .. } | MissingSegment(_) | NoSegmentFor(_) => {
            ReplayCheckError::LogMissing { index, source: error }.into()
        }
        error => Error::from(error),
    })?;
    let cluster_id = Metadata::decode(log.metadata.clone()).unwrap_or_default().cluster_id();
    if facts.cluster_id.is_some_and(|id| id != cluster_id) {
        return Err(ReplayCheckError::ForeignLog(facts.name.clone()).into());
    }
    Ok(log)
}

/// Returns the entries that etcd has applied. The log may end with others, which a later leader
/// replaces.
fn committed_entries(log: &RecoveredLog, facts: &EtcdFacts) -> StoredEntries {
    let entries = log.entries.up_to(facts.applied_index);
    // etcd stores the commit index only with its next write. But an entry from the leader of the
    // member's own term must be the one that the member has applied.
    let is_applied = entries.last().is_some_and(|(_, term)| facts.term.is_none_or(|it| it == term));
    if is_applied { entries } else { entries.up_to(log.hard_state.commit()) }
}

/// Applies the entries, and returns their number by kind.
fn replay(
    replica: &mut Replica,
    entries: &StoredEntries,
) -> Result<BTreeMap<&'static str, u64>, Error> {
    let progress = Progress::new("Applying", Unit::Items, Some(entries.count()));
    let mut kinds = BTreeMap::new();
    replica.resume_compaction()?;
    for entry in entries.read() {
        let entry = entry?;
        replica.apply(&entry)?;
        *kinds.entry(kind_of(&entry)).or_default() += 1;
        progress.add(1);
    }
    replica.commit()?;
    Ok(kinds)
}

fn kind_of(entry: &Entry) -> &'static str {
    if entry.r#type() != EntryType::EntryNormal {
        return "member-change";
    }
    let request = match EntryRequest::read(&entry.data.clone().unwrap_or_default()) {
        Ok(EntryRequest::Request(request)) => request,
        Ok(EntryRequest::V2(_)) => return "v2",
        _ => return "other",
    };
    let kinds = [
        (request.put.is_some(), "put"),
        (request.txn.is_some(), "txn"),
        (request.delete_range.is_some(), "delete"),
        (request.compaction.is_some(), "compaction"),
        (request.lease_grant.is_some(), "lease-grant"),
        (request.lease_revoke.is_some(), "lease-revoke"),
        (request.authenticate.is_some(), "login"),
    ];
    kinds.into_iter().find_map(|(is_kind, kind)| is_kind.then_some(kind)).unwrap_or("other")
}

fn peak_memory_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}
