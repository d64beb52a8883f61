//! The warning before a disk is full.
//!
//! The guarantee: there is a warning while the disk lacks the space for a snapshot from the leader
//! and four log segments, or has less than a tenth and less than 2 GiB left.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::Options;
use crate::driver::Driver;
use crate::status::signed;
use crate::storage::disk_reserve::wanted_bytes;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether to warn. A warning ends only with a tenth more, so that it does not flap.
fn is_low(available: u64, wanted: u64, was_low: bool) -> bool {
    available < wanted + if was_low { wanted / 10 } else { 0 }
}

/// Updates the metrics of the free space, and warns if it is low. Never returns.
pub(crate) async fn watch_space(driver: &Driver, options: &Options) {
    let (context, metrics) = (&driver.context, &driver.context.metrics);
    let mut was_low = false;
    loop {
        let db_bytes = driver.views().backend.db().size();
        let mut directories = vec![(context.snap_dir(), db_bytes)];
        directories.extend(options.wal_dir.clone().map(|wal_dir| (wal_dir, 0)));
        let disk = Arc::clone(&context.environment.disk);
        let measure = move |(path, db_bytes): (PathBuf, u64)| {
            let space = disk.space(&path)?;
            Some((path, space.available_bytes, wanted_bytes(space, db_bytes)))
        };
        // On another thread, because a network file system may not answer.
        let tightest = crate::spawn_blocking(move || {
            let measured = directories.into_iter().filter_map(measure);
            measured.min_by_key(|(_, available, wanted)| signed(*available) - signed(*wanted))
        });
        if let Ok(Some((path, available, wanted))) = tightest.await {
            let low = options.protections.disk_space_warning && is_low(available, wanted, was_low);
            metrics.disk_available_bytes.set(signed(available));
            metrics.disk_space_low.set(i64::from(low));
            let path = path.display();
            match (std::mem::replace(&mut was_low, low), low) {
                (false, true) => tracing::warn!(
                    %path,
                    "available-bytes" = available,
                    "wanted-bytes" = wanted,
                    remedy = "enlarge the volume or free space on it, or the member will stop",
                    "disk is nearly full"
                ),
                (true, false) => {
                    tracing::info!(%path, "available-bytes" = available, "disk has space again");
                }
                _ => {}
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use pintle_env::DiskSpace;

    use super::*;

    const MB: u64 = 1_000_000;

    #[test]
    fn the_wanted_space_depends_on_the_db_file_and_up_to_a_limit_on_the_disk() {
        let wanted = |total_mb, db_mb| {
            let space = DiskSpace { total_bytes: total_mb * MB, available_bytes: 0 };
            wanted_bytes(space, db_mb * MB) / MB
        };
        assert_eq!(wanted(1000, 10), 266);
        assert_eq!(wanted(8000, 10), 800);
        assert_eq!(wanted(10_000_000, 10), 2147);
        assert_eq!(wanted(10_000_000, 6000), 6256);
    }

    #[test]
    fn a_warning_ends_only_well_above_the_limit() {
        assert!(!is_low(1000, 1000, false) && is_low(999, 1000, false));
        assert!(is_low(1099, 1000, true) && !is_low(1100, 1000, true));
    }
}
