//! A trial start with the code of a member, and the remedies for its errors.

use std::sync::Arc;
use std::time::Duration;

use pintle_env::ManualClock;
use pintle_node::{Environment, Fatal, Options, RaftOptions, Stepped, StorageOptions};
use pintle_print::finding::{Finding, Severity};
use tracing::subscriber::{NoSubscriber, with_default};

use super::overlay_disk::OverlayDisk;
use super::permissions::{Permissions, READ, SEARCH, WRITE};
use super::{MemberDirs, db, replace_or, restore_backup};

/// A member that has applied the committed entries of its log.
pub(super) struct Started {
    pub(super) member: Stepped,
    /// Index and term of the last entry of the stored log.
    pub(super) last_entry: (u64, u64),
}

/// Starts the member in memory. Returns `None`, and adds an error, if that fails.
pub(super) fn check(
    dirs: &MemberDirs,
    enable_v2: bool,
    findings: &mut Vec<Finding>,
) -> Option<Started> {
    let permissions = Arc::new(Permissions::new(&dirs.data_dir));
    // The member's log lines would tell of repairs that are not made.
    let attempt =
        |enable_v2| with_default(NoSubscriber::new(), || start(dirs, &permissions, enable_v2));
    let fatal = match attempt(enable_v2) {
        Ok(started) => {
            for dir in [&dirs.snap_dir, &dirs.wal_dir] {
                // The member creates files there later. A denial becomes the finding below.
                let _ = permissions.require(dir, READ | WRITE | SEARCH);
            }
            let denied = permissions.finding(dirs);
            findings.extend(denied.map(|it| Finding { severity: Severity::Warning, ..it }));
            return Some(started);
        }
        Err(fatal) => fatal,
    };
    findings.push(match permissions.finding(dirs) {
        Some(denied) => denied,
        None if enable_v2 && attempt(false).is_ok() => unusable_snapshots(dirs),
        None => explain(dirs, &fatal),
    });
    None
}

fn start(
    dirs: &MemberDirs,
    permissions: &Arc<Permissions>,
    enable_v2: bool,
) -> Result<Started, Fatal> {
    let disk = Arc::new(OverlayDisk::new(Arc::clone(permissions)));
    let environment = Environment { disk, clock: Arc::new(ManualClock::default()) };
    let options = Options {
        wal_dir: Some(dirs.wal_dir.clone()),
        enable_v2,
        // The member's limits are unknown.
        max_learners: usize::MAX,
        storage: StorageOptions { quota_bytes: -1, ..StorageOptions::default() },
        value_budget_bytes: 0,
        raft: RaftOptions { catchup_entries: 0, ..RaftOptions::default() },
        ..Options::new("", &dirs.data_dir)
    };
    let segment_bytes = pintle_wal::Options::default().segment_bytes;
    let mut member = Stepped::bootstrap(&environment, &options, segment_bytes)?;
    let applied = member.applied();
    let last_entry = member.log().pop().unwrap_or((applied.index, applied.term));
    member.sync_inline(true);
    member.step(Duration::ZERO)?;
    Ok(Started { member, last_entry })
}

fn unusable_snapshots(dirs: &MemberDirs) -> Finding {
    let text = format!(
        "{} has no usable snapshot file: the member does not start with --enable-v2, and without \
         it loses all keys of the v2 API",
        dirs.snap_dir.display()
    );
    let remedy = replace_or("restore the `.snap` file from a backup");
    let unused = "If it does not use the v2 API, run `pintle check` with --enable-v2=false";
    Finding::error(text, format!("{remedy}. {unused}"))
}

fn explain(dirs: &MemberDirs, fatal: &Fatal) -> Finding {
    let db = dirs.db.display();
    let (text, remedy) = match fatal {
        Fatal::State(error) => return db::invalid_state(dirs, error),
        Fatal::Damaged { what, .. } => (format!("the data is damaged: {what}"), dirs.salvage()),
        Fatal::Wal(_) | Fatal::Metadata(_) | Fatal::Entry { .. } | Fatal::SeveralConfChanges(_) => {
            (
                format!("the log cannot be read, so the member does not start: {fatal}"),
                dirs.restore_db(),
            )
        }
        Fatal::Db(_) | Fatal::Storage(_) => {
            (format!("the db file cannot be opened: {fatal}"), restore_backup())
        }
        Fatal::DbBehindSnapshot { .. } if !dirs.db.exists() => (
            format!("{db} is missing, and the log has only the changes since the last snapshot"),
            restore_backup(),
        ),
        Fatal::DbBehindSnapshot { consistent_index, snapshot_index } => (
            format!(
                "the db file has the changes up to entry {consistent_index}, but the log begins \
                 after entry {snapshot_index}: entries between them are missing"
            ),
            restore_backup(),
        ),
        Fatal::AnotherHistory(reason) => (
            format!("the member has stopped because its cluster has another history: {reason}"),
            "copy this directory, and choose a history as in docs/operate/another-history.md"
                .to_owned(),
        ),
        Fatal::Io { .. } => (format!("cannot {fatal}"), "check this path and its disk".to_owned()),
        _ => (fatal.to_string(), dirs.restore_db()),
    };
    Finding::error(text, remedy)
}
