//! Opens db files: that of the member, and those received from a leader.

use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};

use pintle_datadir::MemberDir;
use pintle_env::{Disk, Unpoisoned as _};
use pintle_mvcc::{Backend, PartialIndex, Task, WatchOptions};
use pintle_state::{QuotaBytes, State};

use crate::storage::damage::DamageGuard;
use crate::storage::scrub::save_checksums;
use crate::{Environment, Fatal, Options};

/// The disk and the options for opening a db file.
#[derive(Debug, Clone)]
pub(crate) struct StateOpener {
    disk: Arc<dyn Disk>,
    db: pintle_bolt::Options,
    state: pintle_state::Options,
    /// `None` without `--data-checksums`.
    damage_guard: Option<Arc<DamageGuard>>,
}

impl StateOpener {
    pub(crate) fn new(environment: &Environment, options: &Options) -> Self {
        let tick_ms = u64::try_from(options.raft.tick.as_millis()).unwrap_or(u64::MAX);
        let damage_guard = || {
            let member_dir = MemberDir::of(&options.data_dir);
            Arc::new(DamageGuard::new(Arc::clone(&environment.disk), member_dir))
        };
        let checks_hashes = options.is_feature_enabled("CompactHashCheck");
        let compaction_scan_bytes = match options.compaction.scan {
            _ if checks_hashes => u64::MAX,
            None => pintle_mvcc::Options::COMPACTION_SCAN_BYTES,
            Some(true) => u64::MAX,
            Some(false) => 0,
        };
        Self {
            damage_guard: options.protections.data_checksums.then(damage_guard),
            disk: Arc::clone(&environment.disk),
            db: pintle_bolt::Options {
                cache_bytes: options.page_cache_bytes,
                no_sync: options.storage.no_fsync,
                free_pages: pintle_bolt::FreePageSearch::Branches,
                defers_free_pages: true,
                ..pintle_bolt::Options::default()
            },
            state: pintle_state::Options {
                min_lease_ttl: pintle_state::min_lease_ttl(options.raft.election_ticks, tick_ms),
                max_learners: options.max_learners,
                persist_checkpoints: options.is_feature_enabled("LeaseCheckpointPersist"),
                quota: QuotaBytes::from_flag(options.storage.quota_bytes),
                watch: WatchOptions {
                    ring_bytes: options.recent_events_bytes,
                    ..WatchOptions::with_memory(options.watch_memory_bytes)
                },
                store: pintle_mvcc::Options {
                    value_budget_bytes: options.value_budget_bytes,
                    compaction_scan_bytes,
                    open_buffer_bytes: share(16, pintle_mvcc::Options::OPEN_BUFFER_BYTES),
                    read_ahead_bytes: share(64, pintle_mvcc::Options::READ_AHEAD_BYTES),
                    run_tasks,
                },
                v2_history_len: options.v2_history_len,
            },
        }
    }

    /// Returns the number of events of the v2 API to keep.
    pub(crate) fn v2_history_len(&self) -> usize {
        self.state.v2_history_len
    }

    /// Returns the guard to which all opened files report damage; `None` without checksums.
    pub(crate) fn damage_guard(&self) -> Option<&Arc<DamageGuard>> {
        self.damage_guard.as_ref()
    }

    /// Opens the member's own db file, and loads the state from it.
    pub(crate) fn open_own(&self, path: &Path) -> Result<State, Fatal> {
        let checksums = self.damage_guard().map(DamageGuard::checksum_options);
        let backend = Backend::open_with(&*self.disk, path, self.db, checksums)?;
        if let Some(guard) = self.damage_guard() {
            guard.check_earlier_damage(backend.db())?;
        }
        Ok(State::open(backend, self.state)?)
    }

    /// Begins the index of a db file that is about to arrive.
    pub(crate) fn partial_index(&self) -> PartialIndex {
        PartialIndex::new(&self.state.store)
    }

    /// Opens the db file of a snapshot, and loads the state from it. Its checksums are computed
    /// meanwhile, and are not saved yet.
    pub(crate) fn open_received(&self, path: &Path, index: PartialIndex) -> Result<State, Fatal> {
        let checksums = self.damage_guard().map(DamageGuard::checksum_options);
        let checksums = checksums.map(|own| pintle_bolt::ChecksumOptions { load: false, ..own });
        let backend = Backend::open_with(&*self.disk, path, self.db, checksums)?;
        Ok(State::open_with(backend, self.state, index)?)
    }

    /// Begins to keep the checksum file current, once it is certain that the member starts with
    /// this state.
    pub(crate) fn keep_checksums(state: &State) -> Result<(), Fatal> {
        let db = state.views().backend.db();
        if state.applied().index == 0 {
            db.confirm_checksums();
        } else if db.checksum_state().is_some_and(|state| !state.is_loaded) {
            tracing::info!("computed the checksums of the db file, which were missing or outdated");
        }
        Ok(save_checksums(db).map_err(pintle_mvcc::Error::from)?)
    }
}

/// Returns a fraction of the memory limit, but at most `max_bytes`.
fn share(divisor: u64, max_bytes: usize) -> usize {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(pintle_env::memory_limit);
    (LIMIT.unwrap_or(u64::MAX) / divisor).min(max_bytes as u64) as usize
}

/// Runs tasks on several threads. Each thread takes the next task when it is done with one.
fn run_tasks(tasks: Vec<Task<'_>>) {
    static POOL_THREADS: LazyLock<usize> = LazyLock::new(pintle_env::pool_threads);
    // Two more keep the CPUs busy while others wait for the disk.
    let threads = (*POOL_THREADS + 2).min(tasks.len());
    let tasks = Mutex::new(tasks.into_iter());
    let next = || tasks.lock().unpoisoned().next();
    let work = || {
        while let Some(task) = next() {
            task()
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            // The others do the work of a thread that the system refuses.
            let _ = std::thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
}
