//! The thread that gives a running member the changed keys of `--backup-key-file`.
//!
//! The guarantee: a member never changes to a file that lacks the key with which it encrypts. Such
//! a file could not restore the present backup, and may be there by mistake.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use pintle_backup::Keys;

use super::{Target, spawn};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread, unless there is no file, or a pipe that can be read only once. There is at
/// least one target.
pub(super) fn watch(targets: &[Arc<Target>], running: &mpsc::Sender<()>) -> std::io::Result<()> {
    if !targets[0].options.key_file.is_file() {
        return Ok(());
    }
    let targets = targets.to_vec();
    spawn("backup-keys", running.clone(), move || run(&targets))
}

fn run(targets: &[Arc<Target>]) {
    let (first, mut logged) = (&targets[0], None);
    let path = &first.options.key_file;
    while !first.pause(RELOAD_INTERVAL).is_stopping {
        let current = first.store.keys();
        let problem = match Keys::read(path) {
            Ok(keys) if keys == current => None,
            Ok(keys) if keys.can_read_after(&current) => {
                targets.iter().for_each(|target| target.store.set_keys(keys.clone()));
                tracing::info!(path = %path.display(), "loaded changed keys of the backups");
                None
            }
            Ok(_) => Some(format!("{} lacks the key that is in use", path.display())),
            Err(error) => Some(error.to_string()),
        };
        if let Some(reason) = problem.as_ref().filter(|_| problem != logged) {
            tracing::warn!(%reason, "the backups keep their previous keys");
        }
        logged = problem;
    }
}
