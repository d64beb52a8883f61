//! The comparison of copies with the keys of the source, and the decision whether the source still
//! has the history that was copied. Cluster ID and revision cannot tell: a wiped or restored
//! cluster uses them again.
//!
//! The mirror stops if the source has another cluster ID or a lower revision, or if a copy differs
//! from the source at the copied revision. If that revision is compacted, only unchanged keys can
//! be compared. Before the mirror overwrites or deletes the others, it also stops at these signs:
//!
//! - An earlier run has found another history.
//! - The revision has grown by more than the raft index, as after `--bump-revision`.
//! - An old key without a lease has no copy.
//! - Keys without a lease are gone, and no member of the source has kept running.
//!
//! One restore goes unnoticed: the mirror is disconnected during it, clients write all lost keys
//! again, and the source compacts past the last copied revision. The source's values then overwrite
//! the copies.

use bytes::Bytes;
use pintle_proto::mvccpb::KeyValue;

use super::position::Position;

/// A key of the source and its copy. At least one of them exists.
#[derive(Debug)]
pub(super) struct Pair {
    /// The name in the target.
    pub(super) name: Bytes,
    pub(super) key: Option<KeyValue>,
    pub(super) copy: Option<KeyValue>,
    /// A copy of all keys is in progress and has not reached this one, so the target has an unknown
    /// revision of it.
    pub(super) is_pending: bool,
}

impl Pair {
    /// Returns true if the position covers the key, but there is no copy.
    pub(super) fn is_missing(&self, position: &Position) -> bool {
        let covered = position.start..=position.revision;
        let is_covered = self.key.as_ref().is_some_and(|key| covered.contains(&key.mod_revision));
        is_covered && self.copy.is_none() && !self.is_pending
    }
}

/// A number of keys, with the name of the first one.
#[derive(Debug, Default)]
pub(super) struct KeyCount {
    pub(super) count: usize,
    first: String,
}

impl KeyCount {
    fn add(&mut self, name: &[u8]) {
        if self.count == 0 {
            self.first = String::from_utf8_lossy(name).into_owned();
        }
        self.count += 1;
    }
}

impl std::fmt::Display for KeyCount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.count {
            1 => write!(f, "the key {:?}", self.first),
            count => write!(f, "{count} keys, such as {:?}", self.first),
        }
    }
}

/// The differences between the target and one revision of the source.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// Copies that cannot come from the history of the source.
    pub(super) conflicts: KeyCount,
    /// Keys that should have a copy.
    pub(super) missing: KeyCount,
    /// Keys that others have written with another value or lease.
    pub(super) overwritten: KeyCount,
    /// Keys that others have written, and that the source does not have.
    pub(super) foreign: KeyCount,
    /// Copies whose keys have changed in revisions that cannot be read.
    outdated: KeyCount,
    /// Copies without a lease whose keys have disappeared in such revisions.
    deleted: KeyCount,
    /// A key is missing, and no lease explains that.
    has_skipped_key: bool,
    /// A member of the source has been running since the position was stored.
    pub(super) has_kept_running: bool,
    /// The revision of the source has grown faster than its log.
    pub(super) has_shorter_log: bool,
}

impl Comparison {
    /// Adds a pair whose key was read at `revision`: that of the position, or a later one.
    pub(super) fn add(&mut self, pair: &Pair, position: &Position, revision: i64) {
        let Some(copy) = &pair.copy else {
            if pair.is_missing(position) {
                self.missing.add(&pair.name);
                self.has_skipped_key |= pair.key.as_ref().is_some_and(|key| key.lease == 0);
            }
            return;
        };
        let is_own = position.written.contains(copy.mod_revision);
        let count = match &pair.key {
            Some(key) if key.value == copy.value && (is_own || key.lease == copy.lease) => return,
            Some(key) if !is_own && (key.mod_revision < position.start || pair.is_pending) => {
                return;
            }
            Some(_) if !is_own => &mut self.overwritten,
            None if !is_own => &mut self.foreign,
            Some(key) if key.mod_revision <= position.revision && !pair.is_pending => {
                &mut self.conflicts
            }
            None if revision == position.revision && !pair.is_pending => &mut self.conflicts,
            None if copy.lease == 0 => &mut self.deleted,
            _ => &mut self.outdated,
        };
        count.add(&pair.name);
    }

    /// Returns true if copies would be overwritten or deleted without an event of the source.
    pub(super) fn has_unexplained_changes(&self) -> bool {
        self.outdated.count + self.deleted.count > 0
    }

    /// Returns the reason to assume that the source has another history, if there is one.
    pub(super) fn divergence(&self, position: &Position) -> Option<String> {
        let Comparison { conflicts, missing, deleted, .. } = self;
        let revision = position.revision;
        if conflicts.count > 0 {
            Some(format!("its revision {revision} differs from the copied one in {conflicts}"))
        } else if !self.has_unexplained_changes() {
            None
        } else if position.diverged {
            Some("an earlier run has found that".to_owned())
        } else if self.has_shorter_log {
            Some("its raft index is too low for its revision".to_owned())
        } else if self.has_skipped_key {
            Some(format!("its revision {revision} has more than the copied one: {missing}"))
        } else if deleted.count > 0 && !self.has_kept_running {
            Some(format!(
                "it lacks {deleted}, the events are compacted, and all members may have restarted"
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use pintle_env::Random;

    use super::{Comparison, KeyValue, Pair, Position};

    type Keys = BTreeMap<u64, KeyValue>;

    /// Adds random revisions to a history, whose indexes are its revisions.
    fn extend(history: &mut Vec<Keys>, len: usize, random: &mut Random) {
        while history.len() < len {
            let (mut keys, name) = (history.last().cloned().unwrap_or_default(), random.below(6));
            let mod_revision = history.len() as i64;
            let create_revision = keys.remove(&name).map_or(mod_revision, |kv| kv.create_revision);
            if random.chance(3, 4) {
                let value = random.below(3).to_string().into();
                let kv = KeyValue { create_revision, mod_revision, value, ..Default::default() };
                keys.insert(name, kv);
            }
            history.push(keys);
        }
    }

    /// Compares copies of revision 10 with the keys of a revision.
    fn compare(copies: &Keys, keys: &Keys, revision: i64) -> (Comparison, Position) {
        let mut position = Position { revision: 10, ..Position::default() };
        position.written.add(0, 10);
        let mut comparison = Comparison::default();
        for name in copies.keys().chain(keys.keys()).collect::<BTreeSet<_>>() {
            let (key, copy) = (keys.get(name).cloned(), copies.get(name).cloned());
            let pair = Pair { name: name.to_string().into(), key, copy, is_pending: false };
            comparison.add(&pair, &position, revision);
        }
        (comparison, position)
    }

    #[test]
    fn another_history_neither_costs_a_copy_nor_hides_a_key() {
        for seed in 0..2000 {
            let (mut random, mut history) = (Random::new(seed), Vec::new());
            extend(&mut history, 11, &mut random);
            let copies = history[10].clone();
            history.truncate(random.index(12));
            extend(&mut history, 11, &mut random);
            let keys = &history[10];
            let (comparison, position) = compare(&copies, keys, 10);
            let has_all = copies
                .iter()
                .all(|(name, copy)| keys.get(name).is_some_and(|key| key.value == copy.value));
            assert_eq!(comparison.divergence(&position).is_none(), has_all, "seed {seed}");
            let new = keys.keys().filter(|name| !copies.contains_key(name)).count();
            assert_eq!(comparison.missing.count, new, "seed {seed}");
        }
    }

    #[test]
    fn a_compacted_source_deletes_copies_only_if_it_has_kept_running() {
        for seed in 0..2000 {
            let (mut random, mut history) = (Random::new(seed), Vec::new());
            extend(&mut history, 21, &mut random);
            let (mut comparison, mut position) = compare(&history[10], &history[20], 20);
            let has_all = history[10].keys().all(|name| history[20].contains_key(name));
            assert_eq!(comparison.divergence(&position).is_none(), has_all, "seed {seed}");
            comparison.has_kept_running = true;
            assert_eq!(comparison.divergence(&position), None, "seed {seed}");
            let (empty, _) = compare(&history[10], &Keys::new(), 20);
            assert_eq!(empty.divergence(&position).is_none(), history[10].is_empty());
            (position.diverged, comparison.has_shorter_log) = (seed % 2 == 0, seed % 2 == 1);
            let stops = comparison.divergence(&position).is_some();
            assert_eq!(stops, comparison.has_unexplained_changes(), "seed {seed}");
        }
    }
}
