//! The space that should stay free on the disk of a member.

use pintle_env::DiskSpace;

/// Space for four log segments.
const LOG_RESERVE_BYTES: u64 = 256_000_000;
/// Upper limit of the tenth of a disk that should stay free, as disks can be huge.
const MAX_SHARE_BYTES: u64 = 2 << 30;

/// Returns the number of bytes that should be available on a disk that has a db file of this size.
pub(crate) fn wanted_bytes(space: DiskSpace, db_bytes: u64) -> u64 {
    (space.total_bytes / 10).min(MAX_SHARE_BYTES).max(db_bytes + LOG_RESERVE_BYTES)
}
