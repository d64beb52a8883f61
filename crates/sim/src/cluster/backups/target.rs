//! A target in memory that has outages, and loses requests and responses.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use backup::{ListedObject, Target, UnixMillis};
use bytes::Bytes;
use env::{Clock as _, ManualClock, Random};

#[derive(Debug)]
pub(super) struct FlakyTarget {
    clock: ManualClock,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    random: Random,
    objects: BTreeMap<String, (Bytes, UnixMillis)>,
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
            let before = state.objects.insert(name.into(), (bytes.clone(), UnixMillis::new(now)));
            if before.is_some_and(|(before, _)| before != bytes) {
                state.changed = Some(name.to_owned());
            }
        }
        if fails { Err(io::Error::other("the target does not answer")) } else { Ok(()) }
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        let found = self.state().objects.get(name).map(|(bytes, _)| bytes.clone());
        found.ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, _: &str) -> io::Result<Vec<ListedObject>> {
        let state = self.state();
        let objects = state.objects.iter().rev();
        Ok(objects
            .map(|(name, it)| ListedObject { name: name.clone(), time: Some(it.1) })
            .collect())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.state().objects.retain(|name, _| !names.contains(name));
        Ok(())
    }
}
