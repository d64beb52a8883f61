use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use crate::{Action, Error};

/// Numbers of requests, in the order and with the names of etcd's `/v2/stats/store`. They are saved
/// in snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "the names are those of the API")]
pub struct Stats {
    pub gets_success: u64,
    pub gets_fail: u64,
    pub sets_success: u64,
    pub sets_fail: u64,
    pub delete_success: u64,
    pub delete_fail: u64,
    pub update_success: u64,
    pub update_fail: u64,
    pub create_success: u64,
    pub create_fail: u64,
    pub compare_and_swap_success: u64,
    pub compare_and_swap_fail: u64,
    pub compare_and_delete_success: u64,
    pub compare_and_delete_fail: u64,
    pub expire_count: u64,
    /// The number of waiting watchers. Snapshots of etcd have the number from the last request for
    /// these statistics.
    pub watchers: u64,
}

impl Stats {
    pub(crate) fn count<T>(&mut self, action: Action, result: &Result<T, Error>) {
        let (successes, failures) = match action {
            Action::Set => (&mut self.sets_success, &mut self.sets_fail),
            Action::Create => (&mut self.create_success, &mut self.create_fail),
            Action::Update => (&mut self.update_success, &mut self.update_fail),
            Action::Delete => (&mut self.delete_success, &mut self.delete_fail),
            Action::CompareAndSwap => {
                (&mut self.compare_and_swap_success, &mut self.compare_and_swap_fail)
            }
            Action::CompareAndDelete => {
                (&mut self.compare_and_delete_success, &mut self.compare_and_delete_fail)
            }
            Action::Expire => {
                self.expire_count += 1;
                return;
            }
        };
        match result {
            Err(error) if action.counts_as_failure(error.code) => *failures += 1,
            _ => *successes += 1,
        }
    }
}

/// Numbers of reads, which other threads count.
#[derive(Debug, Default)]
pub(crate) struct ReadCounters {
    successes: AtomicU64,
    failures: AtomicU64,
}

impl ReadCounters {
    pub(crate) fn new(stats: &Stats) -> Self {
        Self { successes: stats.gets_success.into(), failures: stats.gets_fail.into() }
    }

    pub(crate) fn count<T>(&self, result: &Result<T, Error>) {
        let counter = if result.is_ok() { &self.successes } else { &self.failures };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn copy_to(&self, stats: &mut Stats) {
        stats.gets_success = self.successes.load(Ordering::Relaxed);
        stats.gets_fail = self.failures.load(Ordering::Relaxed);
    }
}
