//! The thread that checks who owns a target, and prunes it after a base or a failed upload.
//!
//! The check lists the target as a restore would. If the listing lacks an object that the member
//! uploaded more than a minute ago, the backup counts as unreadable. The member then keeps
//! uploading, but stops pruning.
//!
//! With a bucket, each member makes about 22,000 listings and downloads a month to check the owner
//! or the key, and up to 43,000 more listings for each run in the target. During a dispute, the
//! member that uploads makes twelve times as many. That member also makes 520,000 listings to look
//! for clones, and 130,000 to search for lost objects.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use pintle_backup::{
    Catalog, Error, HistoryId, Retention, Routes, RunId, TargetStatus, UnixMillis,
};
use pintle_env::{Clock as _, RealClock};
use pintle_node::BackupEvent;
use pintle_targets::TargetUrl;
use tokio::runtime::Runtime;

use super::{POLL_INTERVAL, Target, ownership};

/// The interval of the checks of ownership, and a shorter one while the cluster is not the owner.
const CHECK_INTERVAL: Duration = Duration::from_secs(120);
const DISPUTE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after its first base for which a member prunes only its own run. If it is the copy of
/// an idle machine, the original needs that base and a check to notice it.
const PRUNE_DELAY: Duration = Duration::from_secs(300);
/// The interval in which a member looks for a new run with the id of its cluster. A clone with more
/// entries passes for the same cluster until this member has checked.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which the watch waits for the first data of a new run.
const FIRST_DATA_TIME: Duration = Duration::from_secs(300);

/// Runs until the member stops.
pub(super) fn run(target: &Target, runtime: &Runtime) {
    let Target { metrics, url, .. } = target;
    // Not on the thread that starts the member, because a mount can hang.
    if matches!(url, TargetUrl::Directory(dir) if share_file_system(dir, &target.scratch_dir)) {
        tracing::warn!(
            target = %url,
            "the backup is on the file system of the data; is a mount missing?"
        );
    }
    let (clock, mut turn) = (RealClock::new(), None);
    let interval = target.options.verify_interval.unwrap_or(CHECK_INTERVAL).min(CHECK_INTERVAL);
    let mut key_check_at = interval.min(DISPUTE_INTERVAL);
    loop {
        let signals = target.pause(POLL_INTERVAL);
        if signals.is_stopping {
            return;
        }
        if target.node.backups().uploads(target.id) {
            let (now, run) = (clock.now(), signals.last_base.map(|(run, _)| run));
            turn.get_or_insert_with(Turn::default).step(target, runtime, now, run);
        } else {
            if turn.take().is_some() {
                for gauge in [&metrics.disputed, &metrics.unreadable, &metrics.prune_failing] {
                    gauge.set(0.0);
                }
            }
            if clock.now() >= key_check_at {
                ownership::check_key(target);
                key_check_at = clock.now() + interval;
            }
        }
    }
}

/// The checks and prunes of the time during which this member uploads.
#[derive(Default)]
struct Turn {
    first_base_at: Option<Duration>,
    /// Whether [`PRUNE_DELAY`] is over.
    prunes_all_runs: bool,
    check_at: Duration,
    watch_at: Duration,
    /// The own run at the last check, and the last one with the id of this cluster.
    checked_run: Option<RunId>,
    last_run: Option<RunId>,
}

impl Turn {
    /// Returns true once, at the end of [`PRUNE_DELAY`].
    fn end_prune_delay(&mut self, now: Duration, has_base: bool) -> bool {
        self.first_base_at = self.first_base_at.or(has_base.then_some(now));
        let is_over = self.first_base_at.is_some_and(|at| now >= at + PRUNE_DELAY);
        is_over && !std::mem::replace(&mut self.prunes_all_runs, true)
    }

    /// `run` is the current run, if that has a base.
    fn step(&mut self, target: &Target, runtime: &Runtime, now: Duration, run: Option<RunId>) {
        let Target { metrics, options, url, node, .. } = target;
        if self.end_prune_delay(now, run.is_some()) {
            target.note(BackupEvent::PruneDue);
        }
        let has_objects_to_prune = run.is_some() || self.prunes_all_runs;
        let is_prune_due = node.backups().take_prune(target.id)
            && has_objects_to_prune
            && !options.retention.is_zero();
        if !is_prune_due && (run.is_none() || !self.is_check_due(target, now, run)) {
            return;
        }
        let checked = ownership::check(target, runtime);
        let owner = match &checked {
            Ok((TargetStatus::Owner(history), _)) => Some(*history),
            _ => None,
        };
        let interval = if owner.is_some() { CHECK_INTERVAL } else { DISPUTE_INTERVAL };
        self.check_at = now + interval.min(options.verify_interval.unwrap_or(interval));
        let recent = UnixMillis::new(RealClock::new().unix().saturating_sub(FIRST_DATA_TIME));
        self.last_run =
            checked.ok().and_then(|(_, it)| it.last_checked_run(node.cluster_id(), recent));
        self.checked_run = run;
        let only_run = run.filter(|_| !self.prunes_all_runs);
        let Some(owner) = owner.filter(|_| is_prune_due) else { return };
        let pruned = prune(target, owner, only_run);
        metrics.prune_failing.set(f64::from(pruned.is_err()));
        if let Err(error) = pruned {
            metrics.failures.inc();
            tracing::warn!(target = %url, %error, "cannot prune the backup");
        }
    }

    fn is_check_due(&mut self, target: &Target, now: Duration, run: Option<RunId>) -> bool {
        if now >= self.check_at || run != self.checked_run {
            return true;
        }
        let Some(last_run) = self.last_run.filter(|_| now >= self.watch_at) else { return false };
        self.watch_at = now + WATCH_INTERVAL;
        // The next check reports an error.
        pintle_backup::has_later_run(&target.store, last_run).unwrap_or(false)
    }
}

/// Returns whether two directories, which need not exist yet, are on the same file system.
fn share_file_system(one: &Path, other: &Path) -> bool {
    let device = |dir: &Path| dir.ancestors().find_map(|it| Some(it.metadata().ok()?.dev()));
    device(one).is_some_and(|one| Some(one) == device(other))
}

fn prune(target: &Target, history: HistoryId, only_run: Option<RunId>) -> Result<(), Error> {
    let Target { store, options, url, .. } = target;
    let retention = Retention { time: options.retention, daily_bases: options.keep_daily };
    let catalog = Catalog::read_logs_of(store, |run| run.cluster_id == history.cluster_id)?;
    let mut groups =
        pintle_backup::find_expired(&Routes::find(store, &catalog)?, history, retention)?;
    for group in groups.iter_mut().filter(|_| only_run.is_some()) {
        group.retain(|name| RunId::of_object(name) == only_run);
    }
    store.delete(&groups, &|_| {})?;
    let count = groups.iter().map(Vec::len).sum::<usize>();
    if count > 0 {
        tracing::info!(target = %url, "deleted-objects" = count as u64, "pruned the backup");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_of_a_prune_begins_only_with_the_first_base() {
        let mut turn = Turn::default();
        let steps = [(0, false), (2, false), (3, true), (4, false), (5, true)];
        let ends =
            steps.map(|(delays, has_base)| turn.end_prune_delay(delays * PRUNE_DELAY, has_base));
        assert_eq!(ends, [false, false, false, true, false]);
    }

    #[test]
    fn a_missing_directory_is_on_the_file_system_of_its_parent() {
        let missing = Path::new("/proc/missing/backups");
        assert!(share_file_system(missing, Path::new("/proc/self")));
        assert!(!share_file_system(missing, Path::new("/")));
    }
}
