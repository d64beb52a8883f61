//! The revision and the identity of a cluster that is restored with `--safe`.
//!
//! The guarantee: its ids differ from those of the snapshot's cluster, so that no former member can
//! disturb it. A sole member also gets other ids and a higher revision than any earlier such
//! restore has given, as long as the clocks are right.
//!
//! Several members are restored on different machines at different times, and must get the same
//! result. That can follow only from the snapshot and the options, so the user gets the option to
//! pass for a repeated restore.
//!
//! Such a restore adds a billion. The revision that follows from the clock needs about three hours
//! to overtake that.

use std::time::Duration;

/// The amount by which `--safe` raises the revision without a clock. It is that of etcd's
/// documentation: a cluster with 1500 writes per second does not reach it in the week after the
/// backup.
pub const SAFE_BUMP: u64 = 1_000_000_000;

/// The start of 2026 in Unix time.
const CLOCK_START: Duration = Duration::from_secs(1_767_225_600);
/// No cluster averages more writes. Revisions keep within the 14 digits of Lua until 2057.
const REVISIONS_PER_MILLISECOND: u128 = 100;

/// Returns the amount that raises a revision to the one that stands for a Unix time. If the clock
/// is behind that revision, it is [`SAFE_BUMP`].
pub(crate) fn bump_by_clock(revision: i64, now: Duration) -> u64 {
    let target = now.saturating_sub(CLOCK_START).as_millis() * REVISIONS_PER_MILLISECOND;
    let target = u64::try_from(target).ok().filter(|target| *target > 2 * SAFE_BUMP);
    let amount = target.map(|target| target.saturating_sub(revision.unsigned_abs()));
    amount.filter(|amount| *amount > 0).unwrap_or(SAFE_BUMP)
}
