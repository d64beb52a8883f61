//! The histories in a target, and the order of runs within one. Neither depends on a clock.
//!
//! A *history* is one sequence of log entries. Clusters with different ids have different ones. So
//! do clusters with the same id after a wipe, a rollback or a clone: these get different numbers.
//!
//! A run has no origin if it is of format 1, or if a new member could not list the target. It then
//! belongs to the history of the cluster's previous run, and may be pruned early if its clock was
//! far behind.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::manifest::Manifest;
use crate::{BaseName, Catalog, Error, Run, Store, UnixMillis};

/// The name of a history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryId {
    pub cluster_id: u64,
    /// Tells the histories of one cluster id apart. The first has 0.
    pub number: u64,
}

/// The extent of a history in a target at some moment. Each later upload raises its index or time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryEnd {
    pub history: HistoryId,
    pub index: u64,
    /// The latest time in the names of the runs that have this index.
    pub time: UnixMillis,
}

/// The place of a run among the others of its cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The number of its history.
    pub history: u64,
    /// The highest index that the target had of it when the run began. The member has all entries
    /// up to there.
    pub index: u64,
}

impl HistoryId {
    /// Reverses its text.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (cluster_id, number) = text.split_once('.')?;
        let cluster_id = u64::from_str_radix(cluster_id, 16).ok()?;
        Some(Self { cluster_id, number: number.parse().ok()? })
    }
}

impl HistoryEnd {
    /// Reverses its text.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [history, index, time] = crate::names::fields(text)?;
        let (history, time) = (HistoryId::parse(history)?, UnixMillis(time.parse().ok()?));
        Some(Self { history, index: index.parse().ok()?, time })
    }
}

impl fmt::Display for HistoryId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}.{}", self.cluster_id, self.number)
    }
}

impl fmt::Display for HistoryEnd {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}-{}", self.history, self.index, self.time.0)
    }
}

impl Origin {
    /// Returns the origin of a run from the manifest of any of its bases that can be read.
    pub(crate) fn read_copy(store: &Store, bases: &[BaseName]) -> Result<Option<Self>, Error> {
        let is_unreadable = |error: &Error| error.unreadable_object().is_some();
        let mut manifests = bases.iter().rev().map(|base| Manifest::read(store, base));
        let manifest = manifests.find(|read| !read.as_ref().is_err_and(is_unreadable));
        Ok(manifest.transpose()?.and_then(|manifest| manifest.origin))
    }
}

impl Catalog {
    /// Returns the histories of which there is any data.
    pub(crate) fn histories(&self) -> BTreeSet<HistoryId> {
        self.runs.iter().filter(|run| run.has_data()).map(|run| run.history).collect()
    }

    pub(crate) fn runs_of(&self, history: HistoryId) -> impl Iterator<Item = &Run> + Clone {
        self.runs.iter().filter(move |run| run.history == history)
    }

    /// Returns the present extent of a history.
    pub(crate) fn end_of(&self, history: HistoryId) -> HistoryEnd {
        let end = |run: &Run| (run.highest_index(), run.end().map_or(run.id.start, |end| end.time));
        let (index, time) = self.runs_of(history).map(end).max().unwrap_or_default();
        HistoryEnd { history, index, time }
    }
}
