//! `--auto-compaction-mode` and `--auto-compaction-retention`.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_node::AutoCompaction;

/// Parses a number (of hours or revisions) or a duration. In revision mode, a duration counts
/// as its number of nanoseconds, as in etcd.
pub(crate) fn parse(mode: &str, retention: &str) -> Result<AutoCompaction, String> {
    let retention = if retention.is_empty() { "0" } else { retention };
    let revisions = mode == "revision";
    let count = retention.parse::<i64>().ok().filter(|count| *count >= 0);
    let value = match count {
        Some(count) if revisions => count,
        // Overflow wraps, as Go's 64-bit multiplication does.
        Some(hours) => hours.wrapping_mul(3_600_000_000_000),
        None => {
            GoDuration::parse(retention)
                .map_err(|error| format!("error parsing CompactionRetention: {error}"))?
                .0
        }
    };
    Ok(match u64::try_from(value) {
        Err(_) | Ok(0) => AutoCompaction::Off,
        Ok(_) if revisions => AutoCompaction::Revision(value),
        Ok(nanoseconds) => AutoCompaction::Periodic(Duration::from_nanos(nanoseconds)),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::AutoCompaction;

    #[test]
    fn reads_a_count_of_hours_or_revisions_or_a_duration() {
        let hour = Duration::from_secs(3600);
        let cases = [
            ("periodic", "0", AutoCompaction::Off),
            ("periodic", "", AutoCompaction::Off),
            ("periodic", "2", AutoCompaction::Periodic(2 * hour)),
            ("periodic", "30m", AutoCompaction::Periodic(hour / 2)),
            ("revision", "1000", AutoCompaction::Revision(1000)),
            ("revision", "0", AutoCompaction::Off),
            ("revision", "1us", AutoCompaction::Revision(1000)),
        ];
        for (mode, retention, expected) in cases {
            assert_eq!(super::parse(mode, retention), Ok(expected), "{mode} {retention}");
        }
        let error = super::parse("periodic", "x").expect_err("not a duration");
        assert_eq!(error, "error parsing CompactionRetention: time: invalid duration \"x\"");
    }
}
