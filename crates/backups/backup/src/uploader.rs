//! The check of a member that uploads whether its cluster owns the target, and its claim.
//!
//! The guarantee: [`TargetStatus::Owner`] means that a plain restore takes the history of this
//! member, can open its newest base with the member's keys, and lists all that the member had
//! uploaded a minute before.

use crate::comparison::{Comparison, compare_ends, find_conflict};
use crate::facts::Fact;
use crate::{
    Candidate, Catalog, Error, HistoryId, Identity, Member, Ownership, Run, RunId, Store,
    UnixMillis, find_owner,
};

/// The status of a member in a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetStatus {
    Owner(HistoryId),
    /// It owns the target, but its earlier uploads to this URL are gone.
    Emptied,
    /// It owns the target, but the listing lacks some of its log, which a restore would miss.
    PartlyListed(HistoryId),
    OtherOwner(Candidate),
    Disputed(Vec<Candidate>),
    /// It must begin a new run, in the history with this number.
    WrongHistory(u64),
    /// The listing lacks its base, so a restore would not find it.
    Unlisted,
    /// It is cut off or behind, and must check again.
    Unknown,
}

/// A member that uploads or tries to, with a listing of the target.
pub struct Uploader<'a> {
    pub store: &'a Store,
    pub catalog: &'a Catalog,
    pub identity: &'a Identity,
    /// Its run, if that had a base before the listing. A full target may keep it from getting one.
    pub run: Option<RunId>,
    /// The [index that the listing must reach](crate::ShipperStatus::listable_index).
    pub listable_index: u64,
}

impl Uploader<'_> {
    fn own_run(&self) -> Option<&Run> {
        self.catalog.runs.iter().find(|run| Some(run.id) == self.run && !run.bases.is_empty())
    }

    /// Returns the status of the member.
    pub fn check(&self, member: &mut dyn Member) -> Result<TargetStatus, Error> {
        let Self { store, catalog, identity, .. } = *self;
        let own = self.own_run();
        let history = match own {
            Some(own) => own.history,
            None if self.run.is_some() => return Ok(TargetStatus::Unlisted),
            None if !member.is_up_to_date() => return Ok(TargetStatus::Unknown),
            None => identity.id(identity.choose_origin(catalog, member.applied()).history),
        };
        let highest = catalog.end_of(history).index;
        if member.applied() < highest && !member.is_up_to_date() {
            return Ok(TargetStatus::Unknown);
        }
        if member.applied() < highest && !catalog.last_claim().ended.contains(&history) {
            // Another cluster with the same id uploads into this history.
            return Ok(TargetStatus::WrongHistory(catalog.unused_number(identity.cluster_id)));
        }
        let missing = identity.missing_facts(catalog, history);
        if own.is_some() && !missing.is_empty() {
            missing.into_iter().try_for_each(|fact| store.put_fact(fact))?;
            return Ok(TargetStatus::Unknown);
        }
        let owner = match find_owner(store, catalog)? {
            Ownership::Empty => return Ok(TargetStatus::Unknown),
            Ownership::Disputed(candidates) => return Ok(TargetStatus::Disputed(candidates)),
            Ownership::Owned(owner) => owner,
        };
        if owner != history {
            return self.check_with_other_owner(owner);
        }
        if let Some((own, base)) = own.and_then(|own| Some((own, own.bases.last()?))) {
            own.check_base(store, base)?;
            // In a shared directory, a restore may need the run of any member that still uploads.
            let others = catalog.runs_of(owner).filter(|run| run.id != own.id);
            for run in others.filter(|run| run.highest_index() > base.position.index) {
                let checked = run.bases.last().map(|base| run.check_base(store, base));
                if let Some(Err(error @ Error::UnknownKey(_))) = checked {
                    return Err(error);
                }
            }
        }
        Ok(if catalog.is_emptied(owner) {
            TargetStatus::Emptied
        } else if own.is_some_and(|own| own.reachable_index() < self.listable_index) {
            TargetStatus::PartlyListed(owner)
        } else {
            TargetStatus::Owner(owner)
        })
    }

    /// Another member of the same cluster may have made the claim, with a higher number.
    fn check_with_other_owner(&self, owner: HistoryId) -> Result<TargetStatus, Error> {
        let newest = self.catalog.runs_of(owner).filter(|run| !run.segments.is_empty());
        if let Some((own, newest)) =
            self.own_run().zip(newest.max_by_key(|run| run.highest_index()))
            && own.history < owner
            && matches!(compare_ends(self.store, [own, newest])?, Comparison::Same(_))
        {
            return Ok(TargetStatus::WrongHistory(owner.number));
        }
        Ok(TargetStatus::OtherOwner(Candidate::of(self.catalog.runs_of(owner))))
    }

    /// Makes the history of a member that has applied this index the owner. If another cluster has
    /// uploaded into that history, it returns the number of a new one instead. The member must then
    /// begin a run in that, and claim again.
    pub fn claim(&self, applied: u64) -> Result<Option<u64>, Error> {
        let Self { store, catalog, .. } = *self;
        let Some(&Run { history, .. }) = self.own_run() else { return Ok(None) };
        if applied < catalog.end_of(history).index
            || find_conflict(store, catalog, history)?.is_some()
        {
            return Ok(Some(catalog.unused_number(history.cluster_id)));
        }
        let number = catalog.last_claim().next_number;
        let mut others = catalog.histories();
        others.remove(&history);
        for other in others.into_iter().chain([history]) {
            store.put_fact(Fact::Claim { number, history, other })?;
        }
        Ok(None)
    }
}

impl Catalog {
    /// Returns the last run of a cluster, after which its uploader watches for a clone. A run that
    /// has begun since the time `recent` does not count until it has data, which a check needs.
    pub fn last_checked_run(&self, cluster_id: u64, recent: UnixMillis) -> Option<RunId> {
        let runs = self.runs.iter().filter(|run| run.has_data() || run.id.start < recent);
        runs.map(|run| run.id).filter(|id| id.cluster_id == cluster_id).max()
    }

    /// Opens the newest base of a cluster, which another of its members may have encrypted.
    pub fn check_newest_base(&self, store: &Store, cluster_id: u64) -> Result<(), Error> {
        let runs = self.contending_runs().into_iter().filter(|run| run.id.cluster_id == cluster_id);
        let bases = runs.filter_map(|run| Some((run, run.bases.last()?)));
        // The base of `backup now` may be newer, but has no log after it.
        let rank = |run: &Run| (run.history, run.highest_index(), !run.segments.is_empty());
        let newest = bases.max_by_key(|(run, base)| (rank(run), base.position.index));
        newest.map_or(Ok(()), |(run, base)| run.check_base(store, base))
    }
}
