//! Continuous backups: three threads for each target. One uploads, one checks who owns the target
//! and prunes it, and one rehearses. The supervisor of the member decides when they upload and
//! prune. One more thread does what users ask for, and each search for lost objects has a
//! short-lived one.
//!
//! The guarantee: a target that is slow, full or unreachable never stops or slows the member, and
//! delays its stop by at most [`FLUSH_TIME`] and a second.
//!
//! Files in reading order: this one, `shipping`, `ownership`, `upkeep`, `rehearsal`, `requests`,
//! `listing`, `metrics`.

mod key_file;
mod listing;
mod metrics;
mod ownership;
mod rehearsal;
mod requests;
mod shipping;
mod upkeep;

use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use data_encoding::HEXLOWER;
use pintle_api::{BackupHandlers, Services};
use pintle_backup::{Buffer, Directory, Identity, Keys, RunId, Store};
use pintle_config::MemberConfig;
use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::{Disk, RealClock, RealDisk, Unpoisoned as _};
use pintle_node::{BackupEvent, BackupTargetId, Node};
use pintle_targets::TargetUrl;
use sha2::{Digest as _, Sha256};

use metrics::{Families, TargetMetrics};

/// The time for the last uploads of a member that stops.
const FLUSH_TIME: Duration = Duration::from_secs(5);
/// The time for which the stop then waits for threads whose requests are cancelled. Those that hang
/// in a file system are left behind.
const CANCEL_TIME: Duration = Duration::from_secs(1);
/// The interval at which an idle thread asks the supervisor for work.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The threads of all targets. Dropping this ends them.
pub(crate) struct Backups {
    targets: Vec<Arc<Target>>,
    /// Disconnected when all threads have ended.
    ended: mpsc::Receiver<()>,
}

/// The state that the threads of a target share.
struct Target {
    id: BackupTargetId,
    url: TargetUrl,
    store: Store,
    buffer: Buffer,
    identity: Mutex<Identity>,
    /// The directory in which the identity is recorded.
    identity_files: Directory,
    options: pintle_config::Backups,
    node: Node,
    metrics: TargetMetrics,
    /// The directory for the temporary files of this target.
    scratch_dir: PathBuf,
    signals: Mutex<Signals>,
    signalled: Condvar,
}

/// The news for the threads of a target.
#[derive(Debug, Clone, Copy, Default)]
struct Signals {
    is_stopping: bool,
    /// Whether the current run is in the wrong history.
    needs_new_run: bool,
    /// Whether the current run has no key, and another member has begun to encrypt.
    has_found_encryption: bool,
    /// The current run once it has a base, and the size of the db file in its last one.
    last_base: Option<(RunId, u64)>,
    /// The index that a listing of that run must reach.
    listable_index: u64,
    /// The last run whose listing has fallen short, and the time of that.
    shortfall: Option<(RunId, tokio::time::Instant)>,
}

/// Checks the key file, and the options and credentials of the targets. Sends no request.
pub(crate) fn open_stores(config: &MemberConfig) -> Result<Vec<Store>, String> {
    let keys = Keys::read(&config.backups.key_file).map_err(|error| error.to_string())?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let targets = config.backups.urls.iter().map(|url| {
        let target = pintle_targets::open(url, &disk, &pintle_targets::process_variable);
        let target = target.map_err(|problem| format!("--backup-url {problem}"))?;
        Ok(Store::new(target, keys.clone()).with_place(url.place()))
    });
    targets.collect()
}

impl Backups {
    /// Starts the backups of a member, if it has targets. `program` is the one that rehearses.
    pub(crate) fn start(
        config: &MemberConfig,
        node: &Node,
        services: &Services,
        program: Option<&PathBuf>,
    ) -> anyhow::Result<Option<Self>> {
        let member_dir = MemberDir::of(&config.data_dir);
        let scratch_dir = member_dir.own_file(OwnFile::BackupScratch);
        // A crash may have left it.
        let _ = std::fs::remove_dir_all(&scratch_dir);
        if config.backups.urls.is_empty() {
            return Ok(None);
        }
        let stores = open_stores(config).map_err(anyhow::Error::msg)?;
        if config.backups.key_file.as_os_str().is_empty() {
            tracing::warn!("backups are not encrypted, since --backup-key-file is empty");
        }
        let families = Families::new(node.metrics_registry());
        let files = Identity::files(Arc::new(RealDisk), &member_dir);
        let targets = (0..).zip(&config.backups.urls).zip(stores).map(|((number, url), store)| {
            let place = hash_of_place(url);
            let identity = Identity::read(&files, &place, node.cluster_id(), config.name.clone());
            // The status of the members is public, so it has no URL.
            let shared = short_hash(&url.place_with(&pintle_targets::process_variable));
            Arc::new(Target {
                id: node.backups().add_target(shared, url.is_bucket(), config.backups.log_interval),
                identity: Mutex::new(identity),
                identity_files: files.clone(),
                url: url.clone(),
                store,
                buffer: Buffer::new(
                    Arc::new(RealClock::new()),
                    crate::part_options::to_usize(config.memory.backup_buffer),
                ),
                options: config.backups.clone(),
                node: node.clone(),
                metrics: families.of_target(url),
                scratch_dir: scratch_dir.join(format!("{number}")),
                signals: Mutex::default(),
                signalled: Condvar::new(),
            })
        });
        let (running, ended) = mpsc::channel();
        let backups = Self { targets: targets.collect(), ended };
        let buffers = backups.targets.iter().map(|target| target.buffer.clone()).collect();
        node.backups().set_tap(|views| Box::new(pintle_backup::tap(buffers, views)));
        for target in &backups.targets {
            if let Some(number) = target.identity().history {
                target.note(BackupEvent::History(number));
            }
            spawn_threads(target, &running, program)?;
        }
        key_file::watch(&backups.targets, &running)?;
        metrics::show_health(node.metrics_registry(), &backups.targets);
        let (upload, claim, queue) = requests::queue();
        let (targets, runtime) = (backups.targets.clone(), new_runtime()?);
        spawn("backup-requests", running, move || requests::run(&targets, &queue, &runtime))?;
        services.serve_backups(BackupHandlers {
            upload,
            list: listing::handler(&backups.targets),
            claim,
        });
        Ok(Some(backups))
    }
}

/// Starts the threads of one target.
fn spawn_threads(
    target: &Arc<Target>,
    running: &mpsc::Sender<()>,
    program: Option<&PathBuf>,
) -> std::io::Result<()> {
    let (own, runtime) = (Arc::clone(target), new_runtime()?);
    spawn("backup", running.clone(), move || shipping::run(&own, &runtime))?;
    let (own, runtime) = (Arc::clone(target), new_runtime()?);
    spawn("backup-upkeep", running.clone(), move || upkeep::run(&own, &runtime))?;
    let (own, program) = (Arc::clone(target), program.cloned());
    spawn("backup-rehearse", running.clone(), move || rehearsal::run(&own, program.as_deref()))
}

impl Drop for Backups {
    fn drop(&mut self) {
        self.targets.iter().for_each(|target| target.signal(|it| it.is_stopping = true));
        if self.ended.recv_timeout(FLUSH_TIME) == Err(RecvTimeoutError::Timeout) {
            self.targets.iter().for_each(|target| target.store.cancel());
            let _ = self.ended.recv_timeout(CANCEL_TIME);
        }
    }
}

/// Returns the name of the file with the member's identity in a target.
fn hash_of_place(url: &TargetUrl) -> String {
    short_hash(&url.place())
}

fn short_hash(text: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(text)[..8])
}

fn new_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

fn spawn(
    name: &str,
    running: mpsc::Sender<()>,
    work: impl FnOnce() + Send + 'static,
) -> std::io::Result<()> {
    let work = move || {
        work();
        drop(running);
    };
    pintle_env::spawn_thread(name, work).map(drop)
}

impl Target {
    fn note(&self, event: BackupEvent) {
        self.node.backups().note(self.id, event);
    }

    fn identity(&self) -> Identity {
        self.identity.lock().unpoisoned().clone()
    }

    /// Records the number of this member's history, and the index of a new base. Without the file,
    /// its next run chooses anew.
    fn set_history(&self, number: u64, base_index: Option<u64>) {
        let mut identity = self.identity.lock().unpoisoned();
        identity.history = Some(number);
        identity.base_index = base_index.unwrap_or(identity.base_index);
        self.note(BackupEvent::History(number));
        if let Err(error) = identity.record(&self.identity_files, &hash_of_place(&self.url)) {
            tracing::warn!(target = %self.url, %error, "cannot record the use of a backup target");
        }
    }

    /// Has the next run begin at once, in another history.
    fn move_to_history(&self, number: u64) {
        self.set_history(number, None);
        self.signal(|signals| (signals.needs_new_run, signals.last_base) = (true, None));
    }

    fn signal(&self, change: impl FnOnce(&mut Signals)) {
        change(&mut self.signals.lock().unpoisoned());
        self.signalled.notify_all();
    }

    /// Waits for this time, or until the member stops.
    fn pause(&self, time: Duration) -> Signals {
        let signals = self.signals.lock().unpoisoned();
        let waited = self.signalled.wait_timeout_while(signals, time, |it| !it.is_stopping);
        *waited.unpoisoned().0
    }
}
