//! The broadcasts of one login, by their ids.

use std::collections::HashMap;
use std::ops::Index;

use super::broadcast::Broadcast;

pub(super) type BroadcastId = u64;

/// A map without an iterator over its values, so that a test can count each access.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    by_id: HashMap<BroadcastId, Broadcast>,
    last_id: BroadcastId,
}

#[cfg(test)]
thread_local! {
    pub(super) static LOOKUPS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

fn count_lookup() {
    #[cfg(test)]
    LOOKUPS.set(LOOKUPS.get() + 1);
}

impl Broadcasts {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns all ids, the oldest first.
    pub(super) fn ids(&self) -> Vec<BroadcastId> {
        let mut ids = Vec::from_iter(self.by_id.keys().copied().inspect(|_| count_lookup()));
        ids.sort_unstable();
        ids
    }

    pub(super) fn get(&self, id: BroadcastId) -> Option<&Broadcast> {
        count_lookup();
        self.by_id.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: BroadcastId) -> Option<&mut Broadcast> {
        count_lookup();
        self.by_id.get_mut(&id)
    }

    pub(super) fn add(&mut self, broadcast: Broadcast) -> BroadcastId {
        self.last_id += 1;
        self.by_id.insert(self.last_id, broadcast);
        self.last_id
    }

    pub(super) fn remove(&mut self, id: BroadcastId) -> Broadcast {
        self.by_id.remove(&id).expect("the broadcast exists")
    }
}

impl Index<&BroadcastId> for Broadcasts {
    type Output = Broadcast;

    fn index(&self, id: &BroadcastId) -> &Broadcast {
        self.get(*id).expect("the broadcast exists")
    }
}
