//! The place of a run among the others of its cluster, which does not depend on any clock.
//!
//! Before a run begins, its member lists the target, and then catches up with its cluster. If it
//! has fewer entries than the target even so, the cluster was wiped or rolled back, and a new
//! *history* begins. The points of a cluster are ordered by history and index.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::names::{Name, ROOT};
use crate::{Error, ListedObject, RunId, Store};

/// The number of objects at which a listing would hold a run up for too long. Only a target whose
/// segments are not merged has so many.
const MAX_LISTED_OBJECTS: usize = 50_000;

/// The newest data that the target had of a cluster when a run began.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The number of times that the cluster has come back with less data.
    pub history: u64,
    /// The highest index in that history. The member has all entries up to it.
    pub index: u64,
}

impl Origin {
    /// Returns the newest data that a target has of a cluster; `None` if it has too many objects.
    pub(crate) fn find(store: &Store, cluster_id: u64) -> Result<Option<Self>, Error> {
        let prefix = format!("{ROOT}/{cluster_id:016x}-");
        let (mut runs, mut count) = (BTreeMap::<RunId, (Option<u64>, u64)>::new(), 0);
        store.list(ROOT, &prefix, &mut |ListedObject { name, .. }| {
            count += 1;
            let run = RunId::of_object(&name);
            if count > MAX_LISTED_OBJECTS || run.is_some_and(|it| it.cluster_id > cluster_id) {
                return ControlFlow::Break(());
            }
            if let Some(run) = run.filter(|run| run.cluster_id == cluster_id) {
                let (history, highest) = runs.entry(run).or_default();
                *highest = (*highest).max(match Name::parse(&name) {
                    Some(Name::Origin(origin)) => {
                        *history = Some(origin.history);
                        origin.index
                    }
                    Some(Name::Part { base_index, .. }) => base_index,
                    Some(Name::Segment(segment)) => segment.end.index,
                    _ => 0,
                });
            }
            ControlFlow::Continue(())
        })?;
        let ends = runs.values().filter_map(|&(it, index)| Some(Self { history: it?, index }));
        Ok((count <= MAX_LISTED_OBJECTS).then(|| ends.max().unwrap_or_default()))
    }

    /// Returns the origin of a run whose member has caught up after this was found, and has then
    /// applied this index.
    pub(crate) fn for_member(self, applied: u64) -> Self {
        match applied >= self.index {
            true => self,
            false => Self { history: self.history.saturating_add(1), index: 0 },
        }
    }
}
