//! The newest point of a target, and its comparison with that of another target.

use crate::comparison::{Comparison, compare, read_if_possible};
use crate::{Catalog, Error, Plan, Point, Routes, Run, SegmentName, Store};

/// The point that a plain restore of a target gives.
#[derive(Debug)]
pub struct NewestPoint {
    pub plan: Plan,
    /// The highest revision that any object of the target names.
    pub highest_revision: i64,
    store: Store,
    catalog: Catalog,
}

impl NewestPoint {
    /// Returns `None` if the target has neither a base nor a segment. Fails if it may be a bare
    /// mount point.
    pub fn find(store: &Store) -> Result<Option<Self>, Error> {
        let catalog = Catalog::read(store)?;
        if catalog.runs.iter().all(|run| run.end().is_none()) {
            return Ok(None);
        }
        let routes = Routes::find_for_newest(store, &catalog)?;
        let plan = routes.plan(Point::Newest, None)?;
        if catalog.is_emptied(plan.history) {
            return Err(Error::Emptied);
        }
        // A restore may find a way around other errors, but not around a wrong key.
        if let Err(error @ Error::UnknownKey(_)) = routes.check_base(&plan.base) {
            return Err(error);
        }
        let highest_revision = routes.highest_revision(None);
        Ok(Some(Self { plan, highest_revision, store: store.clone(), catalog }))
    }

    /// Returns whether the replay of this point provably passes through the other point. Ids,
    /// indexes and times prove nothing, so both logs must have the same request there.
    pub fn passes_through(&self, other: &Self) -> Result<bool, Error> {
        let index = other.plan.end.index;
        if !(self.plan.base.position.index..=self.plan.end.index).contains(&index) {
            return Ok(false);
        }
        let readers =
            [self, other].map(|point| |name: &SegmentName| read_if_possible(&point.store, name));
        for ours in self.runs_with(index) {
            for theirs in other.runs_with(index) {
                match compare([ours, theirs], index, readers)? {
                    Comparison::Same(_) => return Ok(true),
                    Comparison::Different => return Ok(false),
                    Comparison::Unknown => {}
                }
            }
        }
        Ok(false)
    }

    fn runs_with(&self, index: u64) -> impl Iterator<Item = &Run> {
        self.catalog.runs_of(self.plan.history).filter(move |run| run.segment_with(index).is_some())
    }
}
