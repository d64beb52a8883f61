//! Opens db files: that of the member, and those received from a leader.

use std::path::Path;
use std::sync::{Arc, Mutex};

use env::Disk;
use mvcc::{Backend, Task, WatchOptions};
use state::{QuotaBytes, State};

use crate::{Environment, Fatal, Options};

/// The disk and the options for opening a db file.
#[derive(Debug, Clone)]
pub(crate) struct StateOpener {
    disk: Arc<dyn Disk>,
    db: bolt::Options,
    state: state::Options,
}

impl StateOpener {
    pub(crate) fn new(environment: &Environment, options: &Options) -> Self {
        let tick_ms = u64::try_from(options.tick.as_millis()).unwrap_or(u64::MAX);
        Self {
            disk: Arc::clone(&environment.disk),
            db: bolt::Options {
                cache_bytes: options.page_cache_bytes,
                no_sync: options.no_fsync,
                free_pages: bolt::FreePageSearch::Branches,
                ..bolt::Options::default()
            },
            state: state::Options {
                min_lease_ttl: state::min_lease_ttl(options.election_ticks, tick_ms),
                max_learners: options.max_learners,
                persist_checkpoints: options.is_feature_enabled("LeaseCheckpointPersist"),
                quota: QuotaBytes::from_flag(options.quota_bytes),
                watch: WatchOptions {
                    ring_bytes: options.recent_events_bytes,
                    ..WatchOptions::default()
                },
                store: mvcc::Options { value_budget_bytes: options.value_budget_bytes, run_tasks },
                v2_history_len: options.v2_history_len,
            },
        }
    }

    /// Returns the number of events of the v2 API to keep.
    pub(crate) fn v2_history_len(&self) -> usize {
        self.state.v2_history_len
    }

    /// Opens a db file and loads the state from it.
    pub(crate) fn open(&self, path: &Path) -> Result<State, Fatal> {
        let backend = Backend::open(Arc::clone(&self.disk), path, self.db)?;
        Ok(State::open(backend, self.state)?)
    }
}

/// Runs tasks on all CPUs. Each thread takes the next task when it is done with one.
fn run_tasks(tasks: Vec<Task<'_>>) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(tasks.len());
    let tasks = Mutex::new(tasks.into_iter());
    let next = || tasks.lock().expect("no panic while it is locked").next();
    let work = || {
        while let Some(task) = next() {
            task()
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(work);
        }
        work();
    });
}
