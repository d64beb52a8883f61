//! The thread that rehearses restores.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use pintle_backup::RunId;
use pintle_env::{Clock as _, Disk as _, RealClock, RealDisk};
use pintle_node::BackupEvent;

use super::{POLL_INTERVAL, Target};

/// The first rehearsal follows the first base after at most this time, so that a member that is
/// restarted daily has some.
const FIRST_REHEARSAL: Duration = Duration::from_secs(600);
/// The disk space that a rehearsal leaves to the member, beside twice the db file.
const RESERVED_BYTES: u64 = 1 << 30;
/// The memory of a rehearsal beside its index of keys: downloads and uncommitted changes.
const REHEARSAL_BYTES: u64 = 384 << 20;

/// Runs until the member stops. `program` is pintle, if the member runs in that.
pub(super) fn run(target: &Target, program: Option<&Path>) {
    let Some(interval) = target.options.verify_interval else { return };
    let (clock, mut due) = (RealClock::new(), None);
    loop {
        let signals = target.pause(POLL_INTERVAL);
        if signals.is_stopping {
            return;
        }
        let Some(base) = signals.last_base else { continue };
        if clock.now() >= *due.get_or_insert(clock.now() + interval.min(FIRST_REHEARSAL)) {
            rehearse(target, program, base);
            due = Some(clock.now().saturating_add(interval));
        }
    }
}

fn rehearse(target: &Target, program: Option<&Path>, (run, db_bytes): (RunId, u64)) {
    let Target { metrics, node, url, .. } = target;
    let dir = target.scratch_dir.join("rehearsal");
    let program = program.ok_or("an embedded member cannot start `pintle backup verify`".into());
    let program = match program.and_then(|program| check_room(&dir, db_bytes).map(|()| program)) {
        Ok(program) => program,
        Err(reason) => {
            metrics.verify_skips.inc();
            tracing::warn!(target = %url, reason, "skipped the rehearsal of a restore");
            return;
        }
    };
    let outcome = run_verification(target, program, run, &dir);
    // The next rehearsal or start tries again.
    let _ = fs::remove_dir_all(&dir);
    match &outcome {
        Ok(false) => {}
        Ok(true) => {
            target.note(BackupEvent::RehearsalPassed);
            metrics.verified_timestamp.set(node.wall_clock().as_secs_f64());
            tracing::info!(target = %url, "rehearsed a restore");
        }
        Err(error) => {
            target.note(BackupEvent::RehearsalFailed);
            metrics.verify_failures.inc();
            tracing::warn!(
                target = %url,
                error = format!("{error:#}"),
                "the rehearsal of a restore has failed"
            );
        }
    }
}

/// Checks that a rehearsal takes neither the disk nor the memory from the member.
fn check_room(dir: &Path, db_bytes: u64) -> Result<(), String> {
    let needed = 2 * db_bytes + RESERVED_BYTES;
    let space = dir.ancestors().find_map(|dir| RealDisk.space(dir));
    if space.is_some_and(|space| space.available_bytes < needed) {
        return Err(format!(
            "the disk has less than {} free",
            pintle_goformat::human_bytes(needed)
        ));
    }
    // Its index is at most as large as that of the member.
    let needed = 2 * resident_bytes().unwrap_or(0) + REHEARSAL_BYTES;
    match pintle_env::memory_limit().is_some_and(|limit| limit < needed) {
        true => Err(format!("the memory limit is below {}", pintle_goformat::human_bytes(needed))),
        false => Ok(()),
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// Verifies the newest two bases of a run in a child process. Returns false if the member stops
/// first. In a directory that all members share, the newest two of all would be of different runs,
/// and none would be compared with the log before it.
fn run_verification(
    target: &Target,
    program: &Path,
    run: RunId,
    dir: &Path,
) -> anyhow::Result<bool> {
    RealDisk.create_dir_all(dir).with_context(|| format!("create {}", dir.display()))?;
    let output = File::create(dir.join("output")).context("create the file for its output")?;
    let mut command = Command::new(program);
    command.args(["utl", "backup", "verify", "--newest=2", &target.url.with_parameters()]);
    command.arg(format!("--run={run}"));
    command.arg("--backup-key-file").arg(&target.options.key_file).arg("--scratch-dir").arg(dir);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    let mut child = command.spawn().with_context(|| format!("start {}", program.display()))?;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if target.pause(POLL_INTERVAL).is_stopping {
            child.kill()?;
            child.wait()?;
            return Ok(false);
        }
    };
    if !status.success() {
        bail!("{status}: {}", fs::read_to_string(dir.join("output")).unwrap_or_default().trim());
    }
    Ok(true)
}
