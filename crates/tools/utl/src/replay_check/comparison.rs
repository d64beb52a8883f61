//! Compares the revision and the hashes of a replay with those of etcd.
//!
//! A hash covers the writes after the previous compaction, up to its own revision. etcd keeps the
//! hashes of its last ten compactions, so these cost it nothing. Only if none of them covers a
//! replayed write is etcd asked to hash its store.
//!
//! A follower is asked for that, or the leader if there is none. The hashes cover no leases, users
//! or v2 keys. If they cover only some of the writes, the 50 newest keys of the other writes are
//! compared. If the log files end before etcd's log does, the check can pass although etcd has
//! executed their last writes and pintle has refused them.

use pintle_mvcc::HashKv;
use pintle_print::replay_check::{Difference, Verdict};

use super::etcd::Etcd;
use super::first_difference;
use super::replica::Replica;
use crate::Error;

const NO_WRITES: &str = "The log has no write after the snapshot.\n\
    Repeat the command when clients have written, and with all log files.";
const ALL_COMPACTED: &str = "etcd has compacted the replayed writes, and has no hash of them.\n\
    Repeat the command with the current log, when clients have written again.";
const OLD_HASHES: &str = "The hashes differ, but no key was found that does.\n\
    This version of etcd has other hashes after a compaction at a deletion.\n\
    Repeat the command after the next compaction.";

/// The hashes that both sides have of the same revisions.
#[derive(Default)]
struct Tally {
    /// The number of replayed revisions in equal hashes.
    covered: i64,
    /// The first hash of the replay that etcd contradicts.
    unequal: Option<HashKv>,
}

impl Tally {
    fn add(&mut self, own: HashKv, theirs: HashKv, first_revision: i64) {
        if own.compact_revision.max(0) != theirs.compact_revision.max(0) {
            return;
        }
        if own.hash == theirs.hash {
            self.covered += own.revision - own.compact_revision.max(first_revision);
        } else if own.revision > own.compact_revision {
            self.unequal.get_or_insert(own);
        }
    }
}

pub(super) fn compare(
    replica: &mut Replica,
    etcd: &dyn Etcd,
    announce: &dyn Fn(String),
) -> Result<Verdict, Error> {
    let (facts, own) = (etcd.facts(), replica.reader().current_revision());
    let find_key = |replica: &Replica, etcd_revision| {
        announce(format!("Reading all keys of {} to find the difference.", facts.name));
        first_difference::find(replica, etcd, etcd_revision)
    };
    if let Some(theirs) = contradicting_revision(replica, etcd)? {
        let text = format!("The same log has led to revision {own} here, and to {theirs} in etcd.");
        let by_revision = Difference { revision: own.min(theirs) + 1, key: None, text };
        return Ok(Verdict::Different(find_key(replica, theirs)?.unwrap_or(by_revision)));
    }
    if own == replica.first_revision {
        return Ok(Verdict::Unknown(NO_WRITES));
    }
    let Tally { covered, unequal } = compare_hashes(replica, etcd, announce)?;
    let Some(HashKv { compact_revision, revision, .. }) = unequal else {
        if covered < own - replica.first_revision
            && let Some(newest) = first_difference::among_newest(replica, etcd)?
        {
            return Ok(Verdict::Different(find_key(replica, own)?.unwrap_or(newest)));
        }
        return Ok(if covered > 0 {
            Verdict::Equal(covered)
        } else {
            Verdict::Unknown(ALL_COMPACTED)
        });
    };
    Ok(match find_key(replica, own)? {
        Some(difference) => Verdict::Different(difference),
        None if facts.may_have_old_hashes && compact_revision > 0 => Verdict::Unknown(OLD_HASHES),
        None => {
            let first = compact_revision.max(0) + 1;
            let text = format!("The hashes of the revisions {first} to {revision} differ.");
            Verdict::Different(Difference { revision, key: None, text })
        }
    })
}

/// Returns a revision of etcd that shows that only one side has executed a write. If that was the
/// last write, no hash would show it.
fn contradicting_revision(replica: &Replica, etcd: &dyn Etcd) -> Result<Option<i64>, Error> {
    let (facts, own) = (etcd.facts(), replica.reader().current_revision());
    if replica.applied_index() >= facts.applied_index && own < facts.revision {
        return Ok(Some(facts.revision));
    }
    Ok(Some(etcd.current_revision()?).filter(|theirs| *theirs < own))
}

fn compare_hashes(
    replica: &mut Replica,
    etcd: &dyn Etcd,
    announce: &dyn Fn(String),
) -> Result<Tally, Error> {
    let (name, first_revision, mut tally) =
        (&etcd.facts().name, replica.first_revision, Tally::default());
    let mut compactions = replica.reader().compaction_hashes();
    compactions.retain(|own| own.revision > first_revision);
    if !compactions.is_empty() {
        announce(format!(
            "Asking {name} for the hashes of its compactions. If it has not kept the last one, it \
             may read its whole store."
        ));
    }
    for own in compactions {
        if let Some(theirs) = etcd.hash(own.revision)? {
            tally.add(own, theirs, first_revision);
        }
    }
    let revision = replica.reader().current_revision();
    if tally.covered > 0
        || tally.unequal.is_some()
        || replica.reader().compact_revision() == revision
    {
        return Ok(tally);
    }
    announce(match etcd.facts().term {
        Some(_) => format!(
            "Asking {name} for a hash. This reads its whole store, and can pause its writes."
        ),
        None => format!("Hashing {name}."),
    });
    if let Some(theirs) = etcd.hash(revision)? {
        if theirs.compact_revision > replica.reader().compact_revision().max(0) {
            replica.compact(theirs.compact_revision)?;
        }
        tally.add(replica.reader().hash_kv(revision)?, theirs, first_revision);
    }
    Ok(tally)
}
