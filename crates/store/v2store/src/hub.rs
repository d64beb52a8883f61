//! The registered watchers.

use std::collections::BTreeMap;
use std::iter;
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use pintle_env::Unpoisoned as _;

use crate::Event;
use crate::history::History;
use crate::node::{Node, find};
use crate::path::{elements, limits_below};
use crate::watch::{Queue, WatchRequest};

/// All watchers that wait for new events. A write looks up the elements of its path, so watchers of
/// other paths do not slow it down.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    registry: Arc<Mutex<Registry>>,
}

#[derive(Debug, Default)]
struct Registry {
    /// The watchers of each path, in the order of their registration. No path is without watchers.
    by_path: BTreeMap<Arc<str>, BTreeMap<u64, Registered>>,
    last_id: u64,
}

#[derive(Debug)]
struct Registered {
    queue: Arc<Queue>,
    is_recursive: bool,
    is_stream: bool,
    first_index: u64,
}

/// Removes the watcher from the registry when it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Arc<Mutex<Registry>>,
    path: Arc<str>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registry = lock(&self.registry);
        let Some(watchers) = registry.by_path.get_mut(&self.path) else { return };
        let removed = watchers.remove(&self.id);
        if watchers.is_empty() {
            registry.by_path.remove(&self.path);
        }
        // The waker inside may own another watcher, so it is dropped without the lock.
        drop(registry);
        drop(removed);
    }
}

impl Hub {
    /// Returns the number of watchers.
    pub(crate) fn len(&self) -> usize {
        lock(&self.registry).by_path.values().map(BTreeMap::len).sum()
    }

    /// Adds a watcher for events from `first_index` on.
    pub(crate) fn register(
        &self,
        path: &str,
        request: WatchRequest<'_>,
        first_index: u64,
        queue: &Arc<Queue>,
    ) -> Registration {
        let mut registry = lock(&self.registry);
        registry.last_id += 1;
        let id = registry.last_id;
        let path = match registry.by_path.get_key_value(path) {
            Some((path, _)) => Arc::clone(path),
            None => path.into(),
        };
        let registered = Registered {
            queue: Arc::clone(queue),
            is_recursive: request.is_recursive,
            is_stream: request.is_stream,
            first_index,
        };
        registry.by_path.entry(Arc::clone(&path)).or_default().insert(id, registered);
        Registration { registry: Arc::clone(&self.registry), path, id }
    }

    /// Passes a new event to its watchers. If it removes a node, `removed` is the tree below.
    pub(crate) fn notify(&self, event: &Arc<Event>, removed: Option<&Arc<Node>>) {
        self.update(|registry, wakers| registry.notify(event, removed, wakers));
    }

    /// Passes on the events that this member has missed, after it has received a snapshot. They
    /// have the indexes in `missed`. If the history does not have all of them, all watches end.
    pub(crate) fn catch_up(&self, history: &History, missed: RangeInclusive<u64>) {
        let next_index = *missed.start();
        let is_complete = (1..=next_index).contains(&history.start_index());
        self.update(|registry, wakers| {
            if !missed.is_empty() && !is_complete {
                for registered in registry.by_path.values().flat_map(BTreeMap::values) {
                    registered.queue.end(wakers);
                }
                registry.by_path.clear();
            }
            for event in history.since(next_index).filter(|event| !event.is_refresh) {
                registry.notify(event, None, wakers);
            }
        });
    }

    /// Calls `change`, and then the wakers without the lock.
    fn update(&self, change: impl FnOnce(&mut Registry, &mut Vec<Waker>)) {
        let mut wakers = Vec::new();
        let mut registry = lock(&self.registry);
        if !registry.by_path.is_empty() {
            change(&mut registry, &mut wakers);
        }
        drop(registry);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Registry {
    fn notify(&mut self, event: &Arc<Event>, removed: Option<&Arc<Node>>, wakers: &mut Vec<Waker>) {
        let key = &*event.node.key;
        if event.action.is_removal() {
            // With the loop below, a stream that watches exactly this path gets the event twice, as
            // in etcd.
            self.deliver(key, event, true, wakers);
            for path in self.watched_below(key, removed) {
                self.deliver(&path, event, true, wakers);
            }
        }
        let last_hidden = key.rfind("/_");
        for (_, path) in iter::once(("", "/")).chain(elements(key)) {
            let is_key = path.len() == key.len();
            let is_hidden = last_hidden.is_some_and(|at| at >= path.trim_end_matches('/').len());
            if is_key || !is_hidden {
                self.deliver(path, event, is_key, wakers);
            }
        }
    }

    /// Returns the watched paths below a removed directory that existed. If the removed tree is not
    /// known, returns all watched paths below.
    fn watched_below(&self, key: &str, removed: Option<&Arc<Node>>) -> Vec<Arc<str>> {
        let (first, end) = limits_below(key);
        let limits = (Bound::Excluded(&*first), Bound::Excluded(&*end));
        let has_existed = |path: &str| {
            let below = path.get(key.len()..).unwrap_or_default();
            removed.is_none_or(|tree| find(tree, below).is_ok())
        };
        let watched = self.by_path.range::<str, _>(limits).map(|(path, _)| path);
        watched.filter(|path| has_existed(path)).cloned().collect()
    }

    /// Passes an event to the watchers registered for `path`: all of them, or the recursive ones.
    fn deliver(&mut self, path: &str, event: &Arc<Event>, to_all: bool, wakers: &mut Vec<Waker>) {
        let Some(watchers) = self.by_path.get_mut(path) else { return };
        watchers.retain(|_, watcher| {
            let is_match = to_all || watcher.is_recursive;
            !is_match
                || event.index() < watcher.first_index
                || watcher.queue.push(event, watcher.is_stream, wakers)
        });
        if watchers.is_empty() {
            self.by_path.remove(path);
        }
    }
}

fn lock(registry: &Mutex<Registry>) -> MutexGuard<'_, Registry> {
    registry.lock().unpoisoned()
}
