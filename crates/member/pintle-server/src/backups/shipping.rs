//! The thread that uploads to a target, whenever it is this member's turn.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use pintle_backup::{
    Error, Member as _, Merging, SearchResult, Shipper, ShipperOptions, ShipperStatus, Spool,
};
use pintle_env::{Clock as _, Random, RealClock, RealDisk};
use pintle_node::{BackupEvent, Image, Node, PendingImage};
use pintle_proto::etcdserverpb::AlarmType;
use tokio::runtime::Runtime;

use super::{FLUSH_TIME, POLL_INTERVAL, Target};

const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
const FLUSH_RETRY_PAUSE: Duration = Duration::from_millis(20);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The intervals of the searches for lost objects. Only the requests to a bucket cost money.
const BUCKET_SEARCH_INTERVAL: Duration = Duration::from_secs(60);
const DIRECTORY_SEARCH_INTERVAL: Duration = Duration::from_secs(5);
const MAX_LOG_BYTES: u64 = 1 << 30;
/// Ten minutes at the default interval. A week then has about a thousand segments.
const MERGED_SEGMENTS: usize = 600;

/// The member, as a shipper sees it.
pub(super) struct Member<'a> {
    node: &'a Node,
    runtime: &'a Runtime,
    image: Option<PendingImage>,
    /// Whether its run has a log, which needs entries of its own.
    has_log: bool,
}

/// The time during which this member ships.
struct Turn<'a> {
    target: &'a Target,
    shipper: Shipper,
    member: Member<'a>,
    /// The search for lost objects that runs. Nothing waits for it.
    search: Option<JoinHandle<SearchResult>>,
    reported: ShipperStatus,
    /// Set while uploads fail: the time at which that was last logged.
    failure_logged_at: Option<Duration>,
}

pub(super) fn run(target: &Target, runtime: &Runtime) {
    let (clock, supervisor) = (RealClock::new(), target.node.backups());
    let (mut turn, mut pause) = (None::<Turn<'_>>, Duration::ZERO);
    while !target.pause(pause).is_stopping {
        follow_reported_history(target, runtime);
        if target.pause(Duration::ZERO).has_found_encryption {
            target.signal(|signals| signals.has_found_encryption = false);
            // It ends without its last entries. The next turn reports the reason.
            turn = None;
        }
        if supervisor.take_new_run(target.id) || target.pause(Duration::ZERO).needs_new_run {
            target.signal(|signals| signals.needs_new_run = false);
            turn.take().iter_mut().for_each(|turn| turn.flush(&clock));
        }
        if let (None, Some(index)) = (&turn, supervisor.health(target.id).restorable_index) {
            target.buffer.note_uploaded(index);
        }
        let uploads = supervisor.uploads(target.id);
        turn = uploads.then(|| turn.take().unwrap_or_else(|| Turn::begin(target, runtime)));
        pause = turn.as_mut().map_or(POLL_INTERVAL, |turn| turn.step(clock.now()));
    }
    turn.iter_mut().for_each(|turn| turn.flush(&clock));
}

/// Takes the number of the history from the other members, if theirs is higher. A member that does
/// not follow their leader may have other data than they, although the ids are the same.
fn follow_reported_history(target: &Target, runtime: &Runtime) {
    let higher = || {
        let reported = target.node.backups().health(target.id).reported_history;
        reported.filter(|_| reported > target.identity().history)
    };
    if let Some(number) = higher()
        && Member::new(&target.node, runtime).is_up_to_date()
        // Another leader may have answered, and the report may be from before its election.
        && higher() == Some(number)
    {
        target.move_to_history(number);
    }
}

fn is_corrupt(node: &Node) -> bool {
    node.status().alarms().iter().any(|alarm| alarm.alarm() == AlarmType::Corrupt)
}

/// Returns the options of a shipper whose spool has this name.
pub(super) fn shipper_options(target: &Target, spool: &str) -> ShipperOptions {
    let options = &target.options;
    ShipperOptions {
        identity: target.identity(),
        log_interval: options.log_interval,
        full_interval: options.full_interval,
        search_interval: match target.url.is_bucket() {
            true => BUCKET_SEARCH_INTERVAL,
            false => DIRECTORY_SEARCH_INTERVAL,
        },
        max_log_bytes: MAX_LOG_BYTES,
        object_bytes: pintle_backup::object_bytes(),
        merging: Merging {
            max_count: MERGED_SEGMENTS,
            // Only a directory lists quickly again once the segments are deleted.
            uses_windows: target.url.is_bucket() || options.retention.is_zero(),
            deletes: !options.retention.is_zero(),
        },
        spool: Some(Spool { disk: Arc::new(RealDisk), path: target.scratch_dir.join(spool) }),
        label: None,
    }
}

impl<'a> Member<'a> {
    pub(super) fn new(node: &'a Node, runtime: &'a Runtime) -> Self {
        Self { node, runtime, image: None, has_log: false }
    }
}

impl<'a> Turn<'a> {
    fn begin(target: &'a Target, runtime: &'a Runtime) -> Self {
        let Target { node, store, buffer, .. } = target;
        let options = shipper_options(target, "spool");
        target.metrics.shipping.set(1.0);
        target.note(BackupEvent::UploadsWork);
        Self {
            target,
            shipper: Shipper::new(store.clone(), buffer.clone(), options, Random::from_os()),
            member: Member { has_log: true, ..Member::new(node, runtime) },
            search: None,
            reported: ShipperStatus::default(),
            failure_logged_at: None,
        }
    }

    /// Returns the time until the next step.
    fn step(&mut self, now: Duration) -> Duration {
        let stepped = self.shipper.step(&mut self.member);
        self.report_outcome(stepped.as_ref().err(), now);
        if stepped.is_ok() {
            self.look_for_losses();
        }
        self.report_status();
        stepped.unwrap_or(RETRY_PAUSE)
    }

    fn look_for_losses(&mut self) {
        if let Some(search) = self.search.take_if(|search| search.is_finished()) {
            self.shipper.end_search(search.join().expect("no search panics"));
        }
        if self.search.is_none()
            && let Some(search) = self.shipper.begin_search()
        {
            let thread = thread::Builder::new().name("backup-search".to_owned());
            // If no thread can be started, the next search makes up for this one.
            self.search = thread.spawn(|| search.run()).ok();
        }
    }

    /// Uploads the rest before the run ends. A target that has been failing gets one attempt.
    fn flush(&mut self, clock: &RealClock) {
        let deadline = clock.now() + FLUSH_TIME;
        while clock.now() < deadline {
            match self.shipper.flush(&mut self.member) {
                Ok(true) => return,
                Ok(false) => {}
                Err(_) if self.failure_logged_at.is_some() => break,
                Err(_) => self.member.runtime.block_on(async {
                    tokio::time::sleep(FLUSH_RETRY_PAUSE).await;
                }),
            }
        }
        tracing::warn!(target = %self.target.url, "the backup run ends without the last entries");
    }

    fn report_outcome(&mut self, error: Option<&Error>, now: Duration) {
        let Target { metrics, url, .. } = self.target;
        metrics.failing.set(f64::from(error.is_some()));
        let Some(error) = error else {
            if self.failure_logged_at.take().is_some() {
                self.target.note(BackupEvent::UploadsWork);
                tracing::info!(target = %url, "the backup target works again");
            }
            return;
        };
        metrics.failures.inc();
        if self.failure_logged_at.is_none_or(|at| now >= at + LOG_INTERVAL) {
            self.failure_logged_at = Some(now);
            self.target.note(BackupEvent::UploadsFail);
            tracing::warn!(target = %url, %error, "cannot write the backup");
        }
    }

    fn report_status(&mut self) {
        let Target { metrics, url, .. } = self.target;
        let status = self.shipper.status();
        let before = std::mem::replace(&mut self.reported, status);
        if status.gaps > before.gaps {
            metrics.gaps.inc();
            tracing::warn!(
                target = %url,
                "the backup has a gap: entries were missed, or objects are gone"
            );
        }
        if let Some(run) = status.run.filter(|run| before.run != Some(*run)) {
            tracing::info!(target = %url, %run, "began a backup run");
            self.target.signal(|it| it.last_base = None);
        }
        if status.bases > before.bases {
            tracing::info!(
                target = %url,
                "db-size" = pintle_goformat::human_bytes(status.db_bytes),
                "uploaded a full backup"
            );
            if !self.target.pause(Duration::ZERO).needs_new_run {
                if let Some(number) = status.history {
                    self.target.set_history(number, Some(status.base_index));
                }
                let base = status.run.map(|run| (run, status.db_bytes));
                self.target.signal(|it| it.last_base = base);
            }
            self.target.note(BackupEvent::PruneDue);
        }
        if status.listable_index != before.listable_index {
            self.target.signal(|it| it.listable_index = status.listable_index);
        }
        metrics.pending_bytes.set(status.pending_bytes as f64);
        if status.has_progress_since(&before) {
            self.target.note(BackupEvent::Restorable(status.logged_index));
        }
        if status.shipped != before.shipped {
            let shipped = status.shipped.unwrap_or_default();
            metrics.last_timestamp.set(shipped.time.0 as f64 / 1000.0);
            metrics.last_revision.set(shipped.revision as f64);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.target.signal(|it| it.last_base = None);
        self.target.note(BackupEvent::Restorable(None));
        let metrics = &self.target.metrics;
        for gauge in [&metrics.shipping, &metrics.failing, &metrics.pending_bytes] {
            gauge.set(0.0);
        }
    }
}

impl pintle_backup::Member for Member<'_> {
    fn applied(&self) -> u64 {
        self.node.backups().applied()
    }

    fn is_up_to_date(&mut self) -> bool {
        let barrier =
            async { tokio::time::timeout(BARRIER_TIMEOUT, self.node.read_barrier()).await };
        self.node.status().has_leader() && self.runtime.block_on(barrier) == Ok(Ok(()))
    }

    fn add_entry(&mut self) {
        if self.has_log {
            let added = self.node.membership().sync_new_entry();
            let _ =
                self.runtime.block_on(async { tokio::time::timeout(BARRIER_TIMEOUT, added).await });
        }
    }

    fn poll_image(&mut self) -> Option<Image> {
        if is_corrupt(self.node) {
            self.image = None;
            return None;
        }
        PendingImage::poll(&mut self.image, || self.node.backups().request_image())
    }
}
