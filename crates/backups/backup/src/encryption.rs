//! Keeps a member without a key from adding readable data to an encrypted backup.
//!
//! The guarantee: such a member uploads nothing before the target has shown that its newest base
//! is not encrypted, or has denied the right to look.
//!
//! It looks before its first upload and before each base. If another member begins to encrypt, it
//! stops within about two minutes.

use std::cmp::Reverse;

use crate::manifest::Manifest;
use crate::{BaseName, Catalog, Error, Run, Store};

impl Catalog {
    /// Fails with [`Error::Encrypted`] if the store has no key, and the newest base is encrypted.
    /// In a directory, several members have runs side by side, so the last base of each run that
    /// reaches the newest one counts too.
    pub fn check_encryption(&self, store: &Store) -> Result<(), Error> {
        if store.has_key() {
            return Ok(());
        }
        let bases = self.runs.iter().flat_map(|run| run.bases.iter().map(move |base| (run, base)));
        let mut bases: Vec<(&Run, &BaseName)> = bases.collect();
        // Only clocks order the bases of different histories.
        let history =
            bases.iter().max_by_key(|(_, base)| base.position.time).map(|it| it.0.history);
        bases.sort_by_key(|(run, base)| {
            let position = base.position;
            let index = (Some(run.history) == history).then_some(position.index);
            Reverse((index, position.time))
        });
        let (mut newest, mut plain_runs) = (None, Vec::new());
        for (run, base) in bases {
            let is_current = newest.is_none_or(|(history, index)| {
                run.history == history && run.highest_index() >= index
            });
            if !is_current || plain_runs.contains(&run.id) {
                continue;
            }
            match Manifest::read(store, base) {
                Err(Error::UnknownKey(name)) => return Err(Error::Encrypted(name)),
                // The base before a damaged one takes its place.
                Err(error) if error.bad_object().is_some() => continue,
                Err(error) if error.unreadable_object().is_none() => return Err(error),
                _ => plain_runs.push(run.id),
            }
            newest.get_or_insert((run.history, base.position.index));
        }
        Ok(())
    }
}
