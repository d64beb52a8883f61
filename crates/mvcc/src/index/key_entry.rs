//! The index entry of one key.

use bytes::Bytes;

use crate::kv::{KvFields, canonical_key, canonical_key_bytes};
use crate::{Revision, Usage};

/// The value of a shorter encoding is never evicted, because that would save hardly any memory.
const MIN_EVICTABLE_LEN: usize = 96;
/// The value of a longer encoding takes hardly longer to read from the db file than to send.
const LARGE_LEN: usize = 128 << 10;
/// The size of the cached values up to which such a value is cached, too.
const MAX_BYTES_BESIDE_LARGE: usize = 32 << 20;

/// The revision of a change, and its size with two flags in the low bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Change {
    main: i64,
    sub: u32,
    size_and_flags: u32,
}

const TOMBSTONE: u32 = 1;
const VALUE_EVICTED: u32 = 2;
const FLAG_BITS: u32 = 2;
/// A larger change counts as having this size, which is 1 GiB.
const MAX_SIZE: usize = (u32::MAX >> FLAG_BITS) as usize;

impl Change {
    /// `size` is that of key and value together.
    pub(crate) fn new(revision: Revision, tombstone: bool, size: usize) -> Self {
        let sub = u32::try_from(revision.sub).expect("a transaction has fewer than 2^32 changes");
        let flags = if tombstone { TOMBSTONE } else { 0 };
        Self {
            main: revision.main,
            sub,
            size_and_flags: (size.min(MAX_SIZE) as u32) << FLAG_BITS | flags,
        }
    }

    fn size(self) -> u64 {
        u64::from(self.size_and_flags >> FLAG_BITS)
    }

    fn history_size(self) -> u64 {
        self.size() + Usage::VERSION_BYTES
    }

    pub(crate) const fn main(self) -> i64 {
        self.main
    }

    pub(crate) const fn revision(self) -> Revision {
        Revision::new(self.main, self.sub as i64)
    }

    pub(crate) const fn is_tombstone(self) -> bool {
        self.size_and_flags & TOMBSTONE != 0
    }
}

/// A key with its newest state and the older changes that are not compacted yet.
///
/// Most keys have only one relevant change. It is stored inline, so that such an entry takes 56
/// bytes. The key is not stored separately but read from the encoded newest state.
#[derive(Debug)]
pub(crate) struct KeyEntry {
    /// The canonical `mvccpb.KeyValue` of the newest change. It lacks the value if the change has
    /// the flag `VALUE_EVICTED`, and has only the key for a tombstone.
    newest: Bytes,
    change: Change,
    older: Option<Box<OlderChanges>>,
}

/// The changes before the newest one, in ascending order.
#[derive(Debug, Default)]
struct OlderChanges {
    changes: Vec<Change>,
    /// The sum of their sizes.
    bytes: u64,
}

/// The state of a key at a revision.
#[derive(Debug)]
pub(crate) enum StateAt<'a> {
    /// The key did not exist.
    Absent,
    /// The current state; the complete encoded `KeyValue` is in memory.
    Cached(&'a Bytes),
    /// The current state; its value has to be read from the db file. The encoding lacks only the
    /// value.
    ValueEvicted(&'a Bytes, Revision),
    /// An older state, which has to be read from the db file.
    Historical(Revision),
}

impl KeyEntry {
    pub(super) fn new(newest: Bytes, change: Change) -> Self {
        Self { newest, change, older: None }
    }

    /// Creates an entry whose value is not in memory, unless it is small.
    pub(super) fn without_value(fields: KvFields<'_>, mut change: Change) -> Self {
        let evictable = !change.is_tombstone() && fields.encoded_len() >= MIN_EVICTABLE_LEN;
        if !evictable {
            return Self::new(fields.encode(), change);
        }
        change.size_and_flags |= VALUE_EVICTED;
        Self::new(KvFields { value: &[], ..fields }.encode(), change)
    }

    pub(crate) fn key(&self) -> &[u8] {
        canonical_key(&self.newest)
    }

    /// Returns the key as a slice that shares the memory of the newest state.
    pub(crate) fn shared_key(&self) -> Bytes {
        canonical_key_bytes(&self.newest)
    }

    pub(crate) fn change(&self) -> Change {
        self.change
    }

    /// Returns true if the key exists now.
    pub(crate) fn is_live(&self) -> bool {
        !self.change.is_tombstone()
    }

    pub(crate) fn usage(&self) -> Usage {
        let (size, older) = (self.change.size(), self.older.as_ref().map_or(0, |it| it.bytes));
        match self.is_live() {
            true => Usage { keys: 1, bytes: size, history_bytes: older },
            false => Usage { keys: 0, bytes: 0, history_bytes: older + self.change.history_size() },
        }
    }

    /// Returns true if a compaction may be able to drop something here.
    pub(super) fn is_compactable(&self) -> bool {
        self.older.is_some() || self.change.is_tombstone()
    }

    /// Returns the encoded newest state, without the value if that is evicted.
    pub(crate) fn newest(&self) -> &Bytes {
        &self.newest
    }

    /// Returns the encoded newest state and its change.
    pub(super) fn into_newest(self) -> (Bytes, Change) {
        (self.newest, self.change)
    }

    pub(crate) fn is_value_evicted(&self) -> bool {
        self.change.size_and_flags & VALUE_EVICTED != 0
    }

    /// Returns the number of bytes that count towards the value budget.
    pub(super) fn cached_value_bytes(&self) -> usize {
        let counts =
            self.is_live() && !self.is_value_evicted() && self.newest.len() >= MIN_EVICTABLE_LEN;
        if counts { self.newest.len() } else { 0 }
    }

    /// Replaces the newest state. The old one becomes part of the history.
    pub(super) fn add_change(&mut self, newest: Bytes, change: Change) {
        assert!(
            change.revision() > self.change.revision(),
            "changes of a key must be in ascending order"
        );
        self.add_older(self.change);
        self.newest = newest;
        self.change = change;
    }

    fn add_older(&mut self, mut change: Change) {
        change.size_and_flags &= !VALUE_EVICTED;
        let older = self.older.get_or_insert_default();
        older.bytes += change.history_size();
        older.changes.push(change);
    }

    /// Adds the one change of another entry of this key, which is left with the older of the two
    /// states. Returns whether its change is the newer one. [`Self::sort_changes`] must follow.
    pub(super) fn merge(&mut self, other: &mut Self) -> bool {
        debug_assert!(other.older.is_none(), "the entry has one change");
        let is_newer = other.change.revision() > self.change.revision();
        if is_newer {
            std::mem::swap(&mut self.newest, &mut other.newest);
            std::mem::swap(&mut self.change, &mut other.change);
        }
        self.add_older(other.change);
        is_newer
    }

    pub(super) fn sort_changes(&mut self) {
        if let Some(older) = &mut self.older {
            older.changes.sort_unstable_by_key(|change| change.revision());
        }
    }

    /// Takes the value from the record of a revision, if that is the newest state and is evicted.
    /// Large values stay evicted.
    pub(super) fn restore_value(&mut self, revision: Revision, record: &[u8]) {
        let is_missing = self.is_value_evicted() && self.change.revision() == revision;
        if is_missing
            && record.len() <= LARGE_LEN
            && let Ok(fields) = KvFields::parse(record)
            && fields.key == self.key()
        {
            self.newest = fields.encode();
            self.change.size_and_flags &= !VALUE_EVICTED;
        }
    }

    /// Returns the last main revision in which the key was created or deleted, as far as its
    /// changes are known.
    pub(super) fn last_create_or_delete(&self) -> i64 {
        let mut last: Option<Change> = None;
        for change in self.changes_from(0) {
            if last.is_none_or(|last| last.is_tombstone() != change.is_tombstone()) {
                last = Some(change);
            }
        }
        last.map_or(0, Change::main)
    }

    /// Drops the value from memory. It can be read from the db file.
    pub(super) fn evict_value(&mut self) {
        if self.cached_value_bytes() > 0 {
            let fields = KvFields::parse(&self.newest).expect("the index has valid KeyValues");
            self.newest = KvFields { value: &[], ..fields }.encode();
            self.change.size_and_flags |= VALUE_EVICTED;
        }
    }

    /// Drops a large value if the index already has many bytes of values in memory.
    pub(super) fn evict_large_value(&mut self, cached_bytes: usize) {
        if self.newest.len() > LARGE_LEN && cached_bytes > MAX_BYTES_BESIDE_LARGE {
            self.evict_value();
        }
    }

    /// Returns the newest change up to the main revision, which can be a tombstone.
    pub(crate) fn change_at(&self, revision: i64) -> Option<Change> {
        if self.change.main <= revision {
            return Some(self.change);
        }
        let older = &self.older.as_ref()?.changes;
        let after = older.partition_point(|change| change.main <= revision);
        after.checked_sub(1).map(|at| older[at])
    }

    /// Returns the changes from a main revision on, in ascending order.
    pub(crate) fn changes_from(&self, main: i64) -> impl Iterator<Item = Change> {
        let older = self.older.as_ref().map_or(&[][..], |older| &older.changes);
        let first = older.partition_point(|change| change.main < main);
        let newest = (self.change.main >= main).then_some(self.change);
        older[first..].iter().copied().chain(newest)
    }

    /// Returns true if the key was deleted in exactly this main revision.
    pub(crate) fn was_deleted_in(&self, main: i64) -> bool {
        let older = self.older.as_ref().map_or(&[][..], |older| &older.changes);
        let first = older.partition_point(|change| change.main < main);
        let mut changes = older[first..].iter().chain([&self.change]);
        changes.any(|change| change.main == main && change.is_tombstone())
    }

    pub(crate) fn at(&self, revision: i64) -> StateAt<'_> {
        match self.change_at(revision) {
            None => StateAt::Absent,
            Some(change) if change.is_tombstone() => StateAt::Absent,
            Some(change) if change != self.change => StateAt::Historical(change.revision()),
            Some(change) if self.is_value_evicted() => {
                StateAt::ValueEvicted(&self.newest, change.revision())
            }
            Some(_) => StateAt::Cached(&self.newest),
        }
    }

    pub(crate) fn is_live_at(&self, revision: i64) -> bool {
        self.change_at(revision).is_some_and(|change| !change.is_tombstone())
    }

    /// Returns the changes whose records a compaction to this revision deletes. It retains the
    /// state at that revision, and the tombstones of exactly that revision.
    pub(super) fn obsolete_changes(&self, revision: i64) -> impl Iterator<Item = Change> {
        let visible = self.change_at(revision);
        let changes = self.changes_from(0).take_while(move |change| change.main <= revision);
        changes.filter(move |change| match change.is_tombstone() {
            true => change.main < revision,
            false => Some(*change) != visible,
        })
    }

    /// Drops the changes that no read at or after the revision can see. Returns false if the whole
    /// entry can be removed.
    pub(super) fn compact(&mut self, revision: i64) -> bool {
        if let Some(older) = &mut self.older {
            let changes = &mut older.changes;
            let mut keep_from = changes.partition_point(|change| change.main <= revision);
            // The newest change up to the revision remains visible, unless it is a tombstone.
            if self.change.main > revision && keep_from > 0 {
                keep_from -= usize::from(!changes[keep_from - 1].is_tombstone());
            }
            // Earlier changes of the same transaction stay until the next compaction, so that
            // `was_deleted_in` returns the same before and after this one.
            let visible = changes.get(keep_from).unwrap_or(&self.change);
            if visible.main == revision && !visible.is_tombstone() {
                keep_from = changes.partition_point(|change| change.main < revision);
            }
            older.bytes -= changes.drain(..keep_from).map(Change::history_size).sum::<u64>();
            match changes.len() {
                0 => self.older = None,
                len if len < changes.capacity() / 4 => changes.shrink_to(len * 2),
                _ => {}
            }
        }
        self.older.is_some() || self.is_live() || self.change.main > revision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(main: i64, sub: i64) -> (Bytes, Change) {
        let fields = KvFields {
            key: b"k",
            mod_revision: main,
            version: 1,
            value: &[b'v'; 100],
            ..KvFields::default()
        };
        (fields.encode(), Change::new(Revision::new(main, sub), false, 101))
    }

    fn tombstone(main: i64, sub: i64) -> (Bytes, Change) {
        let fields = KvFields { key: b"k", ..KvFields::default() };
        (fields.encode(), Change::new(Revision::new(main, sub), true, 1))
    }

    fn entry(changes: &[(Bytes, Change)]) -> KeyEntry {
        let mut entry = KeyEntry::new(changes[0].0.clone(), changes[0].1);
        for (newest, change) in &changes[1..] {
            entry.add_change(newest.clone(), *change);
        }
        entry
    }

    fn mains(entry: &KeyEntry) -> Vec<i64> {
        let older = entry.older.iter().flat_map(|older| older.changes.iter());
        older.chain([&entry.change]).map(|change| change.main).collect()
    }

    #[test]
    fn an_entry_takes_56_bytes() {
        assert_eq!(size_of::<KeyEntry>(), 56);
    }

    #[test]
    fn returns_the_state_at_each_revision() {
        let entry = entry(&[put(2, 0), put(4, 1), tombstone(6, 0), put(8, 0)]);
        assert!(matches!(entry.at(1), StateAt::Absent));
        assert!(matches!(entry.at(3), StateAt::Historical(r) if r == Revision::new(2, 0)));
        assert!(matches!(entry.at(4), StateAt::Historical(r) if r == Revision::new(4, 1)));
        assert!(matches!(entry.at(6), StateAt::Absent));
        assert!(matches!(entry.at(9), StateAt::Cached(_)));
    }

    #[test]
    fn lists_changes_from_a_revision_on() {
        let entry = entry(&[put(2, 0), put(4, 1), tombstone(6, 0), put(6, 1), put(8, 0)]);
        let mains = |from| entry.changes_from(from).map(Change::main).collect::<Vec<_>>();
        assert_eq!(mains(0), [2, 4, 6, 6, 8]);
        assert_eq!(mains(5), [6, 6, 8]);
        assert_eq!(mains(8), [8]);
        assert_eq!(mains(9), [0; 0]);
    }

    #[test]
    fn the_last_change_of_a_transaction_is_visible() {
        let entry = entry(&[put(2, 0), tombstone(3, 0), put(3, 1)]);
        assert!(matches!(entry.at(3), StateAt::Cached(_)));
        assert!(entry.was_deleted_in(3));
        assert!(!entry.was_deleted_in(2));
    }

    #[test]
    fn eviction_drops_only_the_value() {
        let mut entry = entry(&[put(2, 0)]);
        assert!(entry.cached_value_bytes() > 0);
        entry.evict_value();
        assert_eq!(entry.cached_value_bytes(), 0);
        let StateAt::ValueEvicted(stub, revision) = entry.at(2) else {
            panic!("the value is not evicted")
        };
        assert_eq!(revision, Revision::new(2, 0));
        let fields = KvFields::parse(stub).expect("a valid KeyValue");
        assert_eq!((fields.key, fields.version, fields.value), (&b"k"[..], 1, &b""[..]));
        let (newest, change) = put(3, 0);
        entry.add_change(newest, change);
        assert!(!entry.is_value_evicted());
        assert!(matches!(entry.at(2), StateAt::Historical(_)));
    }

    #[test]
    fn compaction_keeps_readable_changes() {
        let changes = [put(2, 0), put(4, 0), tombstone(6, 0), put(8, 0), put(9, 0)];
        for (revision, left) in [
            (1, &[2, 4, 6, 8, 9][..]),
            (3, &[2, 4, 6, 8, 9]),
            (4, &[4, 6, 8, 9]),
            (6, &[8, 9]),
            (7, &[8, 9]),
            (8, &[8, 9]),
            (9, &[9]),
            (10, &[9]),
        ] {
            let mut entry = entry(&changes);
            assert!(entry.compact(revision));
            assert_eq!(mains(&entry), left, "compacted at {revision}");
        }
    }

    #[test]
    fn a_deletion_before_a_put_in_the_same_transaction_survives_one_compaction() {
        let mut entry = entry(&[put(2, 0), tombstone(4, 0), put(4, 1)]);
        entry.compact(4);
        assert!(entry.was_deleted_in(4));
        entry.compact(5);
        assert_eq!(mains(&entry), [4]);
    }

    #[test]
    fn compaction_drops_a_deleted_key() {
        let changes = [put(2, 0), tombstone(4, 0)];
        assert!(entry(&changes).compact(3));
        assert!(!entry(&changes).compact(4));
        assert!(!entry(&changes[1..]).compact(5));
    }
}
