//! A target in memory that has outages, and loses requests, responses and objects.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pintle_backup::{Target, Visitor};
use pintle_env::{Clock as _, ManualClock, Random};

#[derive(Debug)]
pub(super) struct FlakyTarget {
    clock: ManualClock,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    random: Random,
    objects: BTreeMap<String, Bytes>,
    is_healthy: bool,
    outage_end: Duration,
    /// A name that was uploaded with two contents.
    changed: Option<String>,
}

impl FlakyTarget {
    pub(super) fn new(random: Random, clock: ManualClock) -> Self {
        let (objects, outage_end) = (BTreeMap::new(), Duration::ZERO);
        let state = State { random, objects, is_healthy: false, outage_end, changed: None };
        Self { clock, state: Mutex::new(state) }
    }

    pub(super) fn set_healthy(&self, is_healthy: bool) {
        self.state().is_healthy = is_healthy;
    }

    /// Returns a name that was uploaded with two contents.
    pub(super) fn changed_object(&self) -> Option<String> {
        self.state().changed.clone()
    }

    /// Deletes a random object. Returns whether there was one.
    pub(super) fn lose_object(&self) -> bool {
        let state = &mut *self.state();
        let at = state.random.index(state.objects.len().max(1));
        let name = state.objects.keys().nth(at).cloned();
        name.and_then(|name| state.objects.remove(&name)).is_some()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Target for FlakyTarget {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let (state, now) = (&mut *self.state(), self.clock.now());
        if state.random.chance(1, 100) {
            state.outage_end = now + Duration::from_millis(state.random.below(4000));
        }
        let fails = !state.is_healthy && (now < state.outage_end || state.random.chance(1, 20));
        if !fails || state.random.chance(1, 2) {
            let before = state.objects.insert(name.into(), bytes.clone());
            if before.is_some_and(|before| before != bytes) {
                state.changed = Some(name.to_owned());
            }
        }
        if fails { Err(io::Error::other("the target does not answer")) } else { Ok(()) }
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        let found = self.state().objects.get(name).cloned();
        found.ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        let (state, directory) = (self.state(), format!("{directory}/"));
        let objects = state.objects.range(start.max(&directory).to_owned()..);
        let objects = objects.take_while(|(name, _)| name.starts_with(&directory));
        let _ = objects.map(|(name, _)| name.clone()).try_for_each(visit);
        Ok(())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        let objects = &mut self.state().objects;
        names.iter().for_each(|name| drop(objects.remove(name)));
        Ok(())
    }
}
