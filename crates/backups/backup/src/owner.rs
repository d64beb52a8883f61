//! The owner of a target: the history that a restore takes, and that alone is pruned.
//!
//! | the target has | its owner |
//! |---|---|
//! | one history | that one |
//! | also one that was restored from it, and the first has uploaded nothing since | the second |
//! | any other histories, or runs of one history that contradict each other | none |
//! | a claim | the same, without the other histories that the last claim has seen |
//!
//! The first two formats did not record a restore. Only for their runs do clocks decide. In such
//! runs, a cluster succeeds another if it began to upload after the other's last upload, and its
//! revision is not lower.
//!
//! After a dispute with a clone, the owner's runs from before the claim may count as those of
//! another cluster. A member can miss that the target was emptied, if it cannot list the target at
//! its next base, or if the directory has another path than before.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::buffer::MAX_CLOCK_LEAD;
use crate::comparison::find_conflict;
use crate::facts::Fact;
use crate::{BaseName, Candidate, Catalog, Error, HistoryEnd, HistoryId, Run, Store, UnixMillis};

/// The least by which a restore raises the revision, unless it keeps that.
const MIN_REVISION_JUMP: i64 = 1_000_000_000;

/// The owner of a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ownership {
    /// The target has no data.
    Empty,
    Owned(HistoryId),
    /// Each of these could be the owner.
    Disputed(Vec<Candidate>),
}

impl Ownership {
    /// Returns the owner, or the reason why there is none.
    pub fn into_owner(self) -> Result<HistoryId, Error> {
        match self {
            Self::Empty => Err(Error::Empty),
            Self::Owned(owner) => Ok(owner),
            Self::Disputed(candidates) => Err(Error::Disputed(candidates)),
        }
    }
}

/// Returns the owner of a target. It reads only segments in which two runs overlap.
pub fn find_owner(store: &Store, catalog: &Catalog) -> Result<Ownership, Error> {
    let (contenders, mut candidates) = (catalog.contenders(), Vec::new());
    for history in &contenders {
        candidates.extend(catalog.describe_sides(store, *history)?);
    }
    if let ([owner], 1) = (&contenders[..], candidates.len()) {
        return Ok(Ownership::Owned(*owner));
    }
    if contenders.is_empty() {
        // The claimant's data is gone.
        let histories = catalog.histories().into_iter();
        candidates.extend(histories.map(|history| Candidate::of(catalog.runs_of(history))));
    }
    Ok(if candidates.is_empty() { Ownership::Empty } else { Ownership::Disputed(candidates) })
}

impl Catalog {
    /// Returns the histories that neither a claim nor a restore has ended.
    pub(crate) fn contenders(&self) -> Vec<HistoryId> {
        let with_data = self.histories();
        let histories = &with_data - &self.last_claim().ended;
        let (mut ended, mut unvisited) = (BTreeSet::new(), Vec::from_iter(histories.clone()));
        while let Some(history) = unvisited.pop() {
            for source in
                self.sources_of(history).iter().filter(|source| !self.has_uploaded_since(source))
            {
                // A history whose runs are deleted still links its own source to its successor.
                if ended.insert(source.history) && !with_data.contains(&source.history) {
                    unvisited.push(source.history);
                }
            }
        }
        Vec::from_iter(&histories - &ended)
    }

    /// Returns the runs of the histories that neither a claim nor a restore has ended.
    pub(crate) fn contending_runs(&self) -> Vec<&Run> {
        self.contenders().into_iter().flat_map(|history| self.runs_of(history)).collect()
    }

    /// Returns whether a history has uploaded since it had this extent. The same history can have
    /// slightly different times in two targets.
    fn has_uploaded_since(&self, then: &HistoryEnd) -> bool {
        let now = self.end_of(then.history);
        now.index > then.index || now.time.minus(MAX_CLOCK_LEAD) > then.time
    }

    /// Returns the histories from which one was restored.
    pub(crate) fn sources_of(&self, history: HistoryId) -> BTreeSet<HistoryEnd> {
        let recorded = self.facts.iter().filter_map(|fact| match fact {
            Fact::Restored { history: restored, source } if *restored == history => Some(*source),
            _ => None,
        });
        recorded.chain(self.unrecorded_sources_of(history)).collect()
    }

    /// For a history that began in one of the first two formats, returns those of other clusters
    /// that had ended before its start, without a higher revision.
    fn unrecorded_sources_of(&self, history: HistoryId) -> Vec<HistoryEnd> {
        let first = self.runs_of(history).find(|run| !run.bases.is_empty());
        let Some(first) = first.filter(|run| run.member.is_none()) else { return Vec::new() };
        let is_earlier = |other: &HistoryEnd| {
            let mut ends = self.runs_of(other.history).filter_map(Run::end);
            other.history.cluster_id != history.cluster_id
                && other.time <= first.id.start
                && ends.all(|end| end.revision <= first.bases[0].position.revision)
        };
        self.histories().into_iter().map(|other| self.end_of(other)).filter(is_earlier).collect()
    }

    /// Returns the histories that lead to these ones, each with the last index that does.
    pub(crate) fn lineage(&self, histories: &[HistoryId]) -> BTreeMap<HistoryId, u64> {
        let mut lineage: BTreeMap<_, _> = histories.iter().map(|id| (*id, u64::MAX)).collect();
        let mut unvisited = histories.to_vec();
        while let Some(history) = unvisited.pop() {
            for HistoryEnd { history, index, .. } in self.sources_of(history) {
                if let Entry::Vacant(place) = lineage.entry(history) {
                    place.insert(index);
                    unvisited.push(history);
                }
            }
        }
        lineage
    }

    /// Returns the histories that only lead to a contender, and were restored before a time. Such a
    /// cluster may have kept running without clients.
    pub(crate) fn sources_ended_before(&self, time: UnixMillis) -> BTreeSet<HistoryId> {
        let contenders = self.contenders();
        let sources =
            self.lineage(&contenders).into_keys().flat_map(|history| self.sources_of(history));
        let ended = sources.filter(|source| source.time < time).map(|source| source.history);
        ended.filter(|history| !contenders.contains(history)).collect()
    }

    /// Returns whether the target has an owner, and a base is in its lineage.
    pub(crate) fn leads_to_owner(&self, store: &Store, base: &BaseName) -> Result<bool, Error> {
        let Ownership::Owned(owner) = find_owner(store, self)? else { return Ok(false) };
        let run = self.runs.iter().find(|run| run.id == base.run);
        self.is_in_lineage(
            store,
            &[owner],
            run.map_or(owner, |run| run.history),
            base.position.index,
        )
    }

    /// Returns whether an entry is of one of the contenders, or of a history that leads to them.
    /// Such a history does not count if a clone has uploaded into it too.
    pub(crate) fn is_in_lineage(
        &self,
        store: &Store,
        contenders: &[HistoryId],
        history: HistoryId,
        index: u64,
    ) -> Result<bool, Error> {
        let is_source = self.lineage(contenders).get(&history).is_some_and(|last| index <= *last);
        Ok(contenders.contains(&history)
            || (is_source && find_conflict(store, self, history)?.is_none()))
    }

    /// Returns whether a cluster that was restored from a history may have used one of its
    /// revisions again, as it does after `--keep-revision`. Its own copy may be pruned by now.
    pub(crate) fn may_be_reused(&self, history: HistoryId, revision: i64) -> bool {
        let is_successor =
            |other: &HistoryId| *other != history && self.lineage(&[*other]).contains_key(&history);
        self.lineage(&self.contenders()).into_keys().filter(is_successor).any(|successor| {
            let runs = self.runs_of(successor);
            let bases = runs.clone().flat_map(|run| &run.bases);
            let Some(first) = bases.map(|base| base.position.revision).min() else { return false };
            let has_jumped = first.saturating_sub(revision) >= MIN_REVISION_JUMP;
            let has_reached = runs.filter_map(Run::end).any(|end| end.revision >= revision);
            has_reached && !has_jumped
        })
    }

    /// Returns the last complete claim. Two that were made at the same time both count.
    pub(crate) fn last_claim(&self) -> Claim {
        let parts = self.facts.iter().filter_map(|fact| match *fact {
            Fact::Claim { number, history, other } => Some((number, history, other)),
            _ => None,
        });
        let complete = parts.clone().filter(|(_, history, other)| history == other);
        let last = complete.clone().map(|(number, ..)| number).max();
        let claimants: BTreeSet<_> =
            complete.filter(|(number, ..)| Some(*number) == last).map(|(_, id, _)| id).collect();
        let seen = parts
            .clone()
            .filter(|(number, history, _)| Some(*number) == last && claimants.contains(history));
        Claim {
            ended: &seen.map(|(.., other)| other).collect() - &claimants,
            next_number: parts.map(|(number, ..)| number.saturating_add(1)).max().unwrap_or(1),
            number: last,
        }
    }

    /// Returns whether a history, or one from which it was restored, has found the target emptied,
    /// and nobody has claimed the target since.
    pub fn is_emptied(&self, history: HistoryId) -> bool {
        let (lineage, claimed) = (self.lineage(&[history]), self.last_claim().number);
        self.facts.iter().any(|fact| match *fact {
            Fact::Emptied { history, claim } => {
                lineage.contains_key(&history) && claimed < Some(claim)
            }
            _ => false,
        })
    }
}

/// The effect of the claims of a target.
pub(crate) struct Claim {
    number: Option<u64>,
    /// The other histories that it has seen.
    pub(crate) ended: BTreeSet<HistoryId>,
    pub(crate) next_number: u64,
}
