//! The index entry of one key.

use bytes::Bytes;

use super::older_changes::{OlderChanges, PutFields};
use crate::kv::{KvFields, canonical_key, canonical_key_bytes, field_len};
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

    pub(super) fn history_size(self) -> u64 {
        self.size() + Usage::VERSION_BYTES
    }

    pub(crate) const fn main(self) -> i64 {
        self.main
    }

    pub(crate) const fn revision(self) -> Revision {
        Revision::new(self.main, self.sub as i64)
    }

    pub(super) fn is_before(self, other: Self) -> bool {
        self.revision() < other.revision()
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

/// The state of a key at a revision at which it existed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StateAt<'a> {
    /// The current state; the complete encoded `KeyValue` is in memory.
    Cached(&'a Bytes),
    /// The current state; its value has to be read from the db file. The encoding lacks only the
    /// value.
    ValueEvicted(&'a Bytes, Change),
    /// An older state, whose value has to be read from the db file.
    Historical(&'a KeyEntry, Change),
}

impl<'a> StateAt<'a> {
    /// Returns all fields. The value is empty if it is not in memory.
    pub(crate) fn fields(self) -> KvFields<'a> {
        match self {
            Self::Cached(kv) | Self::ValueEvicted(kv, _) => parse(kv),
            Self::Historical(entry, change) => {
                let older = entry.older.as_ref().expect("the change is an older one");
                let PutFields { create_revision, version, lease } =
                    older.fields_of(change, || entry.put_fields());
                let (key, mod_revision) = (entry.key(), change.main);
                KvFields { key, create_revision, mod_revision, version, value: &[], lease }
            }
        }
    }

    /// Returns the revision of the record with the value, if that is not in memory.
    pub(crate) fn record(self) -> Option<Revision> {
        match self {
            Self::Cached(_) => None,
            Self::ValueEvicted(_, change) | Self::Historical(_, change) => Some(change.revision()),
        }
    }

    /// Returns the encoded `KeyValue` without its value.
    pub(crate) fn without_value(self) -> Bytes {
        match self {
            Self::ValueEvicted(kv, _) => kv.clone(),
            _ => KvFields { value: &[], ..self.fields() }.encode(),
        }
    }

    /// Returns the length of the encoded `KeyValue`, with or without its value.
    pub(crate) fn encoded_len(self, with_value: bool) -> usize {
        if let (Self::Cached(kv), true) = (self, with_value) {
            return kv.len();
        }
        let fields = KvFields { value: &[], ..self.fields() };
        let value_len = match self {
            Self::ValueEvicted(_, change) | Self::Historical(_, change) if with_value => {
                (change.size() as usize).saturating_sub(fields.key.len())
            }
            _ => 0,
        };
        fields.encoded_len() + if value_len == 0 { 0 } else { field_len(value_len) }
    }
}

fn parse(kv: &[u8]) -> KvFields<'_> {
    KvFields::parse(kv).expect("the index has valid KeyValues")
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
        let (size, older) = (self.change.size(), self.older.as_ref().map_or(0, |it| it.bytes()));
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
        let previous = std::mem::replace(self, Self::new(newest, change));
        let (change, put) = (previous.change, previous.put_fields());
        self.older = previous.older;
        self.add_older(change, put);
    }

    /// Returns the fields of the newest change, unless that is a tombstone.
    fn put_fields(&self) -> Option<PutFields> {
        self.is_live().then(|| PutFields::of(parse(&self.newest)))
    }

    fn add_older(&mut self, mut change: Change, put: Option<PutFields>) {
        change.size_and_flags &= !VALUE_EVICTED;
        let newest = self.put_fields();
        self.older.get_or_insert_default().push(change, put, newest);
    }

    fn older_changes(&self) -> &[Change] {
        self.older.as_ref().map_or(&[], |older| older.changes())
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
        self.add_older(other.change, other.put_fields());
        if self.older.as_ref().is_some_and(|older| older.is_fragmented()) {
            self.sort_changes();
        }
        is_newer
    }

    pub(super) fn sort_changes(&mut self) {
        if let Some(mut older) = self.older.take() {
            older.sort(self.put_fields());
            self.older = Some(older);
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
            let fields = parse(&self.newest);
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
        let older = self.older_changes();
        let after = older.partition_point(|change| change.main <= revision);
        after.checked_sub(1).map(|at| older[at])
    }

    /// Returns the changes from a main revision on, in ascending order.
    pub(crate) fn changes_from(&self, main: i64) -> impl Iterator<Item = Change> {
        let older = self.older_changes();
        let first = older.partition_point(|change| change.main < main);
        let newest = (self.change.main >= main).then_some(self.change);
        older[first..].iter().copied().chain(newest)
    }

    /// Returns true if the key was deleted in exactly this main revision.
    pub(crate) fn was_deleted_in(&self, main: i64) -> bool {
        let older = self.older_changes();
        let first = older.partition_point(|change| change.main < main);
        let mut changes = older[first..].iter().chain([&self.change]);
        changes.any(|change| change.main == main && change.is_tombstone())
    }

    /// Returns the state at a revision, or `None` if the key did not exist then.
    pub(crate) fn at(&self, revision: i64) -> Option<StateAt<'_>> {
        Some(match self.change_at(revision).filter(|change| !change.is_tombstone())? {
            change if change != self.change => StateAt::Historical(self, change),
            change if self.is_value_evicted() => StateAt::ValueEvicted(&self.newest, change),
            _ => StateAt::Cached(&self.newest),
        })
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
            let changes = older.changes();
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
            match keep_from == changes.len() {
                true => self.older = None,
                false => older.drop_first(keep_from),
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
        entry.changes_from(0).map(Change::main).collect()
    }

    #[test]
    fn an_entry_takes_56_bytes() {
        assert_eq!(size_of::<KeyEntry>(), 56);
    }

    #[test]
    fn returns_the_state_at_each_revision() {
        let entry = entry(&[put(2, 0), put(4, 1), tombstone(6, 0), put(8, 0)]);
        assert!(entry.at(1).is_none());
        assert_eq!(entry.at(3).and_then(StateAt::record), Some(Revision::new(2, 0)));
        assert_eq!(entry.at(4).and_then(StateAt::record), Some(Revision::new(4, 1)));
        assert!(entry.at(6).is_none());
        assert!(matches!(entry.at(9), Some(StateAt::Cached(_))));
    }

    #[test]
    fn knows_all_fields_of_older_puts_in_whatever_order_they_come() {
        for seed in 0..200 {
            let mut random = pintle_env::Random::new(seed);
            let (mut fields, mut changes) = (KvFields { key: b"k", ..KvFields::default() }, vec![]);
            for main in 2..100 {
                if fields.version > 0 && random.chance(1, 20) {
                    fields.version = 0;
                    changes.push(tombstone(main, 0));
                    continue;
                }
                let create_revision =
                    if fields.version == 0 { main } else { fields.create_revision };
                let lease =
                    if random.chance(1, 10) { random.below(3) as i64 } else { fields.lease };
                let (version, mod_revision) = (fields.version + 1, main);
                fields = KvFields { create_revision, mod_revision, version, lease, ..fields };
                changes.push((fields.encode(), Change::new(Revision::new(main, 0), false, 1)));
            }
            let mut shuffled = changes.clone();
            shuffled.sort_by_cached_key(|it| it.1.main as u64 + random.below(1 + seed));
            let mut restored = entry(&shuffled[..1]);
            for (kv, change) in &shuffled[1..] {
                restored.merge(&mut KeyEntry::new(kv.clone(), *change));
            }
            restored.sort_changes();
            let compacted = random.below(99) as i64;
            for mut entry in [entry(&changes), restored] {
                entry.compact(compacted);
                for (kv, change) in changes.iter().filter(|it| it.1.main >= compacted) {
                    let found = entry.at(change.main).map(StateAt::without_value);
                    assert_eq!(found.as_ref(), (!change.is_tombstone()).then_some(kv), "{seed}");
                }
            }
        }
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
        assert!(matches!(entry.at(3), Some(StateAt::Cached(_))));
        assert!(entry.was_deleted_in(3));
        assert!(!entry.was_deleted_in(2));
    }

    #[test]
    fn eviction_drops_only_the_value() {
        let mut entry = entry(&[put(2, 0)]);
        assert!(entry.cached_value_bytes() > 0);
        entry.evict_value();
        assert_eq!(entry.cached_value_bytes(), 0);
        let Some(StateAt::ValueEvicted(stub, change)) = entry.at(2) else {
            panic!("the value is not evicted")
        };
        assert_eq!(change.revision(), Revision::new(2, 0));
        let fields = KvFields::parse(stub).expect("a valid KeyValue");
        assert_eq!((fields.key, fields.version, fields.value), (&b"k"[..], 1, &b""[..]));
        let (newest, change) = put(3, 0);
        entry.add_change(newest, change);
        assert!(!entry.is_value_evicted());
        assert!(matches!(entry.at(2), Some(StateAt::Historical(..))));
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
