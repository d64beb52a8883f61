//! Points in time, and their text in JSON.

use std::fmt;

const SECOND: i64 = 1_000_000_000;

/// Go's zero time. A node with this expiration is permanent.
pub(crate) const NEVER: &str = "0001-01-01T00:00:00Z";

/// A point in time, in nanoseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixTime(pub i64);

impl UnixTime {
    /// Returns the remaining seconds, rounded up as in etcd. Up to a second late it is 0, then
    /// negative.
    pub(crate) fn ttl(self, now: Self) -> i64 {
        let left = self.0.saturating_sub(now.0);
        left / SECOND + i64::from(left % SECOND > 0)
    }

    /// Reads an RFC 3339 time. Returns `None` for Go's zero time. A time beyond the years 1677 to
    /// 2262 becomes the nearest one that a request can contain.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>, jiff::Error> {
        if text == NEVER {
            return Ok(None);
        }
        let nanos = text.parse::<jiff::Timestamp>()?.as_nanosecond();
        let nanos = nanos.clamp(i64::MIN.into(), i64::MAX.into());
        Ok(Some(Self(nanos as i64)))
    }
}

/// RFC 3339 in UTC, with as many digits after the second as necessary.
impl fmt::Display for UnixTime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = jiff::Timestamp::from_nanosecond(self.0.into()).map_err(|_| fmt::Error)?;
        time.fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_and_read_as_in_go() {
        for (nanos, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_782_385_338_250_000_000, "2026-06-25T11:02:18.25Z"),
            (1_782_385_338_000_000_001, "2026-06-25T11:02:18.000000001Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
        ] {
            assert_eq!(UnixTime(nanos).to_string(), text);
            assert_eq!(UnixTime::parse(text).expect("valid"), Some(UnixTime(nanos)));
        }
        let parse = |text| UnixTime::parse(text).expect("valid");
        assert_eq!(parse("1970-01-01T01:00:00.5+01:00"), Some(UnixTime(SECOND / 2)));
        assert_eq!(parse("9999-01-01T00:00:00Z"), Some(UnixTime(i64::MAX)));
        assert_eq!(parse(NEVER), None);
        assert!(UnixTime::parse("soon").is_err());
    }

    #[test]
    fn the_ttl_is_rounded_up() {
        for (left, ttl) in
            [(5 * SECOND, 5), (5 * SECOND - 1, 5), (1, 1), (0, 0), (1 - SECOND, 0), (-SECOND, -1)]
        {
            assert_eq!(UnixTime(left + 7).ttl(UnixTime(7)), ttl, "{left}");
        }
        assert_eq!(UnixTime(i64::MAX).ttl(UnixTime(i64::MIN)), i64::MAX / SECOND + 1);
    }
}
