//! A table of load with a limited number of rows, which keeps the largest ones.
//!
//! This is the algorithm of Misra and Gries, for four measures at once. Each row has a score per
//! measure. When the table is full, all scores are lowered until at most [`KEPT`] of each measure
//! are above zero, and rows without any score are moved to `others`. Lowering by 1 takes at least
//! `KEPT` from the total, so no name loses more than the total divided by `KEPT`, however late it
//! appears.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use bytes::Bytes;
use pintle_proto::pintlepb::{Load, LoadRow, LoadTable};

const KEPT: usize = 250;
const MEASURES: usize = 4;
const MAX_ROWS: usize = 2 * MEASURES * KEPT;

/// Load by name.
pub(crate) struct Table<Name> {
    rows: HashMap<Name, Row>,
    others: Load,
}

#[derive(Default)]
struct Row {
    load: Load,
    scores: [u64; MEASURES],
}

impl<Name> Default for Table<Name> {
    fn default() -> Self {
        Self { rows: HashMap::new(), others: Load::default() }
    }
}

impl<Name: Hash + Eq> Table<Name> {
    pub(super) fn add<Borrowed>(&mut self, name: &Borrowed, load: Load)
    where
        Borrowed: Hash + Eq + ToOwned<Owned = Name> + ?Sized,
        Name: Borrow<Borrowed>,
    {
        if let Some(row) = self.rows.get_mut(name) {
            return row.add(load);
        }
        if self.rows.len() == MAX_ROWS {
            self.remove_small_rows();
        }
        self.rows.entry(name.to_owned()).or_default().add(load);
    }

    fn remove_small_rows(&mut self) {
        for measure in 0..MEASURES {
            let mut scores: Vec<_> = self.rows.values().map(|row| row.scores[measure]).collect();
            let (_, &mut lowering, _) = scores.select_nth_unstable_by(KEPT, |a, b| b.cmp(a));
            for row in self.rows.values_mut() {
                row.scores[measure] = row.scores[measure].saturating_sub(lowering);
            }
        }
        for (_, row) in self.rows.extract_if(|_, row| row.scores == [0; MEASURES]) {
            add(&mut self.others, row.load);
        }
    }

    pub(crate) fn into_message(self, encode_name: impl Fn(Name) -> Bytes) -> LoadTable {
        let rows = self.rows.into_iter();
        let rows =
            rows.map(|(name, row)| LoadRow { name: encode_name(name), load: Some(row.load) });
        LoadTable { rows: rows.collect(), others: Some(self.others) }
    }
}

impl Row {
    fn add(&mut self, load: Load) {
        add(&mut self.load, load);
        for (score, added) in self.scores.iter_mut().zip(measures(load)) {
            *score += added;
        }
    }
}

fn measures(load: Load) -> [u64; MEASURES] {
    [load.requests, load.received_bytes + load.sent_bytes, load.wait_us, load.watches]
}

fn add(sum: &mut Load, load: Load) {
    sum.requests += load.requests;
    sum.received_bytes += load.received_bytes;
    sum.sent_bytes += load.sent_bytes;
    sum.wait_us += load.wait_us;
    sum.watches += load.watches;
}

#[cfg(test)]
mod tests {
    use pintle_env::Random;

    use super::*;

    #[test]
    fn large_rows_are_kept_among_any_number_of_names() {
        let (mut table, mut exact) = (Table::<u64>::default(), HashMap::<u64, Load>::new());
        let (mut random, mut total) = (Random::new(1), Load::default());
        let one = Load { requests: 1, received_bytes: 10, sent_bytes: 10, wait_us: 5, watches: 0 };
        for step in 0..100_000 {
            // The first names are larger than what the later ones reach between two removals.
            let (name, load) = match random.below(100) {
                _ if step < 300 => (100 + step, Load { requests: 200, ..one }),
                0..5 => (0, one),
                5 => (1, Load { sent_bytes: 1000, ..one }),
                6 => (2, Load { wait_us: 1000, ..one }),
                7 => (3, Load { watches: 1, ..Load::default() }),
                _ => (100 + step, one),
            };
            table.add(&name, load);
            add(exact.entry(name).or_default(), load);
            add(&mut total, load);
            assert!(table.rows.len() <= MAX_ROWS);
        }
        for (name, load) in exact {
            let found = measures(table.rows.get(&name).map(|row| row.load).unwrap_or_default());
            for (at, found) in found.into_iter().enumerate() {
                assert!(measures(load)[at] - found <= measures(total)[at] / KEPT as u64, "{name}");
            }
        }
        let mut sum = table.others;
        table.rows.values().for_each(|row| add(&mut sum, row.load));
        assert_eq!(sum, total);
    }
}
