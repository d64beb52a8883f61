//! Removes the files of one member from the kernel's page cache.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use pintle_env::{Clock, RealClock};
use rustix::fs::{Advice, fadvise};

/// Evicts a file, or all files below a directory. The member must not run, since mapped pages stay.
/// This has no effect on tmpfs, or on the cache of the host of a virtual machine.
pub(super) fn evict(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path).with_context(|| format!("open {}", path.display()))?;
    // The kernel drops only clean pages.
    file.sync_all()?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}

/// Evicts a file, and returns the time to read it in order, in pieces of 1 MiB.
pub(super) fn time_cold_read(path: &Path) -> anyhow::Result<Duration> {
    evict(path)?;
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 1 << 20]);
    let clock = RealClock::new();
    while file.read(&mut buffer)? > 0 {}
    Ok(clock.now())
}
