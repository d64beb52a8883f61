//! The division of the store's free space into reservations and spare space. This is pure.
//!
//! A prefix may keep history beyond its rule only in space that no other rule has reserved. A rule
//! reserves what it has not used yet, and all reservations together take at most half of the store.
//!
//! The guarantee: while the rules need at most half of the store, a program within its rule is
//! never refused for space that another program with a limit of bytes has taken.
//!
//! Rules count keys and values, but the store counts pages. The need of a rule is that in pages,
//! which the guarantee assumes to be at least half full. It also assumes values of up to a quarter
//! of the margin.
//!
//! The size of a rule is `bytes` plus `history-bytes`. A rule with a `*` reserves space for its
//! current matches and for one more. A rule with `enforce: false` reserves nothing. The db file
//! takes about 100 further bytes for each key, and keys without a limit of `bytes` can take
//! reserved space too.
//!
//! A prefix is within its rule while its keys and its history together fit into that size, and it
//! then needs no spare space. It also needs none while its history is within `history-bytes`, or
//! within a tenth of the size if the rule has no `history-bytes`. With `history-bytes`, the history
//! may take that much space plus the unused part of `bytes`.

use pintle_node::StoreSpace;

/// The space in the db file that is assumed for one byte, because pages may be only half full.
const PAGE_FACTOR: u64 = 2;
/// A commit copies the last leaf of the db file, which can have this many values of any size.
const COPIED_VALUES: u64 = 4;

/// The space that a write needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    /// The size of its keys and values.
    pub(super) bytes: u64,
    /// The same, together with the writes in flight that compete with it.
    pub(super) in_flight_bytes: u64,
}

/// Returns the free space that is never spare. Writes within their rules may take half of it, and
/// the rest is for deletions and for keys without a rule.
fn margin(store: StoreSpace) -> u64 {
    (store.quota_bytes / 16).min(4 << 20)
}

/// Returns the space that is neither used nor reserved. `unused_bytes` is the sum of what the rules
/// have not used yet.
pub(super) fn spare_bytes(store: StoreSpace, unused_bytes: u64) -> u64 {
    let reserved = unused_bytes.saturating_mul(PAGE_FACTOR).min(store.quota_bytes / 2);
    store
        .free_bytes
        .saturating_sub(PAGE_FACTOR * store.uncommitted_bytes + reserved + margin(store))
}

/// Returns whether a write fails `fits` only by the assumption that the uncommitted changes will
/// get half-full pages. A commit then tells how much space there really is.
pub(super) fn needs_commit(store: StoreSpace, fits: impl Fn(StoreSpace) -> bool) -> bool {
    let free_bytes = store.free_bytes.saturating_sub(store.uncommitted_bytes);
    !fits(store) && fits(StoreSpace { free_bytes, uncommitted_bytes: 0, ..store })
}

impl Demand {
    /// Returns whether the write leaves all reservations free.
    pub(super) fn fits_beyond_rule(self, store: StoreSpace, unused_bytes: u64) -> bool {
        PAGE_FACTOR * self.in_flight_bytes + COPIED_VALUES * self.bytes
            < spare_bytes(store, unused_bytes)
    }

    /// Returns whether the store has room for a write within its rule. `rules_bytes` is the sum of
    /// the sizes of all rules. Large values stop before the alarm, which would stop everybody.
    pub(super) fn fits_within_rule(self, store: StoreSpace, rules_bytes: u64) -> bool {
        let is_all_reserved = rules_bytes <= store.quota_bytes / 2;
        let (copied, kept) = (COPIED_VALUES * self.bytes, margin(store) / 2);
        let extra = if is_all_reserved { copied.max(kept) } else { copied + kept };
        PAGE_FACTOR * store.uncommitted_bytes + self.in_flight_bytes + extra < store.free_bytes
    }
}

#[cfg(test)]
mod tests {
    use pintle_env::Random;

    use super::*;

    const QUOTA: u64 = 32_000_000;
    const EMPTY: StoreSpace =
        StoreSpace { quota_bytes: QUOTA, free_bytes: QUOTA, uncommitted_bytes: 0 };

    #[test]
    fn reservations_take_at_most_half_of_the_store() {
        let spare = [0, 1_000_000, QUOTA, u64::MAX].map(|unused| spare_bytes(EMPTY, unused));
        assert_eq!(spare, [30_000_000, 28_000_000, 14_000_000, 14_000_000]);
    }

    /// Runs programs that write in bursts, with commits and compactions at random times. Returns
    /// the number of refusals.
    fn run_programs(seed: u64) -> usize {
        let mut random = Random::new(seed);
        let (count, page_percent) = (2 + random.below(5), 100 + random.below(101));
        let largest = QUOTA / 2 * 100 / page_percent / count;
        let rules: Vec<_> = (0..count).map(|_| largest >> random.below(3)).collect();
        let (mut used, mut store) = (vec![0; rules.len()], EMPTY);
        let (mut writer, mut refusals) = (0, 0);
        for _ in 0..2000 {
            if random.chance(1, 100) {
                writer = random.index(rules.len());
            }
            let compacts = random.chance(1, 500);
            if compacts {
                for (used, rule) in used.iter_mut().zip(&rules) {
                    *used = random.below(*rule).min(*used);
                }
            }
            let bytes = 1 + random.below(400_000);
            let demand = Demand { bytes, in_flight_bytes: bytes };
            let unused = rules.iter().zip(&used).map(|(rule, used)| rule.saturating_sub(*used));
            let is_within = used[writer] + bytes <= rules[writer];
            let fits = |store| match is_within {
                true => demand.fits_within_rule(store, rules.iter().sum()),
                false => demand.fits_beyond_rule(store, unused.clone().sum()),
            };
            if compacts || needs_commit(store, fits) || random.chance(1, 20) {
                let pages = used.iter().sum::<u64>() * page_percent / 100;
                assert!(pages < QUOTA, "seed {seed}: the store is full");
                store = StoreSpace { free_bytes: QUOTA - pages, ..EMPTY };
            }
            if !fits(store) {
                assert!(!is_within, "seed {seed}: {writer} is refused with {used:?} of {rules:?}");
                refusals += 1;
                continue;
            }
            used[writer] += bytes;
            store.uncommitted_bytes += bytes;
        }
        refusals
    }

    #[test]
    fn a_program_within_its_rule_is_never_refused() {
        assert!((0..500).all(|seed| run_programs(seed) > 0));
    }
}
