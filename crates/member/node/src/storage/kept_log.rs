//! The segments of the log that are kept beyond `--max-wals`, for members that are behind.
//!
//! The guarantee: they take at most half of the disk space that would be free without them, and
//! none of the space below which the member warns.
//!
//! The free space is checked at least every 30 seconds.

use std::path::Path;

use pintle_env::{Disk, DiskSpace};

use crate::storage::disk_reserve::wanted_bytes;

/// The part of the log that one member needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogNeed {
    /// The last entry that the member has.
    pub(crate) index: u64,
    /// The number of segments beyond which it gets a snapshot instead.
    pub(crate) max_segments: usize,
}

/// The needs of all members, and the sizes that decide whether there is space for them.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeptLog {
    pub(crate) needs: Vec<LogNeed>,
    pub(crate) segment_bytes: u64,
    pub(crate) db_bytes: u64,
}

impl KeptLog {
    /// Returns the number of segments to keep beyond `max_wals`. A part of what a member needs is
    /// of no use to it, so each need is met in full or not at all.
    pub(crate) fn extra_segments(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        max_wals: usize,
    ) -> Result<usize, pintle_wal::Error> {
        let mut most = 0;
        for need in self.needs.iter().filter(|need| need.max_segments > max_wals) {
            let count = pintle_wal::count_segments_from(disk, dir, need.index)?;
            // One more is kept, because a member asks again for a few entries that it has.
            let extra = (count + usize::from(count > 1)).saturating_sub(max_wals);
            let fits = || disk.space(dir).is_none_or(|space| self.fits(extra, space));
            if count <= need.max_segments && extra > most && fits() {
                most = extra;
            }
        }
        Ok(most)
    }

    /// Returns whether segments that exist already may stay.
    fn fits(&self, segments: usize, space: DiskSpace) -> bool {
        let spare = space.available_bytes.saturating_sub(wanted_bytes(space, self.db_bytes));
        segments as u64 * self.segment_bytes <= spare
    }
}

#[cfg(test)]
mod tests {
    use pintle_env::{Access, SimDisk};

    use super::*;

    #[test]
    fn a_need_is_met_in_full_or_not_at_all() {
        let (disk, dir) = (SimDisk::new(1), Path::new("/"));
        for number in 1..=20 {
            let name = format!("{number:016x}-{:016x}.wal", number * 100);
            disk.open(&dir.join(name), Access::Create).unwrap();
        }
        let extra = |needs: &[(u64, usize)]| {
            let needs = needs.iter().map(|&(index, max_segments)| LogNeed { index, max_segments });
            KeptLog { needs: needs.collect(), ..KeptLog::default() }
                .extra_segments(&disk, dir, 5)
                .unwrap()
        };
        assert_eq!(extra(&[(2050, 100), (1150, 10)]), 6);
        assert_eq!(extra(&[(1150, 9), (1550, 9)]), 2);
        assert_eq!(extra(&[(50, usize::MAX)]), 0, "its first entries are gone");
    }

    #[test]
    fn the_segments_go_before_the_disk_is_nearly_full() {
        let kept = KeptLog { needs: Vec::new(), segment_bytes: 1 << 30, db_bytes: 10 << 30 };
        let space = |gib: u64| DiskSpace { total_bytes: 100 << 30, available_bytes: gib << 30 };
        assert!(kept.fits(4, space(15)) && !kept.fits(5, space(15)) && !kept.fits(1, space(11)));
    }
}
