//! Durations in the format of Go's `time` package.

use std::fmt;
use std::time::Duration;

/// A duration with Go's range and format: signed nanoseconds, written as `1h30m0s`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GoDuration(
    /// Nanoseconds.
    pub i64,
);

/// The reason why a text is not a valid duration, with Go's texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseDurationError {
    /// The text is not a duration, or out of range.
    #[error("time: invalid duration {0:?}")]
    Invalid(String),
    /// A number has no unit.
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    /// A unit is unknown: the text and the unit.
    #[error("time: unknown unit {1:?} in duration {0:?}")]
    UnknownUnit(String, String),
}

const MICROSECOND: u64 = 1_000;
const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

impl GoDuration {
    /// Parses texts such as `1h2m3.5s`, `100ms`, `-1s` and `0`.
    pub fn parse(text: &str) -> Result<GoDuration, ParseDurationError> {
        GoDuration::parse_units(text, unit_nanoseconds)
    }

    /// Parses Go's format, and also longer units and their names: `7d`, `2 weeks`, `1h 30min`.
    pub fn parse_as_typed(text: &str) -> Result<GoDuration, ParseDurationError> {
        GoDuration::parse_units(text.trim(), |unit| match unit.trim() {
            "sec" | "second" | "seconds" => Some(SECOND),
            "min" | "minute" | "minutes" => Some(MINUTE),
            "hour" | "hours" => Some(HOUR),
            "d" | "day" | "days" => Some(24 * HOUR),
            "w" | "week" | "weeks" => Some(7 * 24 * HOUR),
            unit => unit_nanoseconds(unit),
        })
    }

    fn parse_units(
        text: &str,
        unit_nanoseconds: fn(&str) -> Option<u64>,
    ) -> Result<GoDuration, ParseDurationError> {
        let invalid = || ParseDurationError::Invalid(text.to_owned());
        let (negative, mut rest) = match text.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, text.trim_prefix('+')),
        };
        if rest == "0" {
            return Ok(GoDuration(0));
        }
        if rest.is_empty() {
            return Err(invalid());
        }
        let mut total: i128 = 0;
        while !rest.is_empty() {
            let number = leading(rest, |byte| byte.is_ascii_digit() || byte == b'.');
            let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
            if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
                return Err(invalid());
            }
            rest = &rest[number.len()..];
            let unit = leading(rest, |byte| byte != b'.' && !byte.is_ascii_digit());
            if unit.is_empty() {
                return Err(ParseDurationError::MissingUnit(text.to_owned()));
            }
            rest = &rest[unit.len()..];
            let unit = unit_nanoseconds(unit)
                .ok_or_else(|| ParseDurationError::UnknownUnit(text.to_owned(), unit.to_owned()))?;
            total += nanoseconds(whole, fraction, unit).ok_or_else(invalid)?;
            // One more than the maximum is allowed: negated, it is the minimum.
            if total > i128::from(i64::MAX) + 1 {
                return Err(invalid());
            }
        }
        let signed = if negative { -total } else { total };
        i64::try_from(signed).map(GoDuration).map_err(|_| invalid())
    }

    /// Returns the duration, or zero if it is negative.
    pub fn to_std(self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0).unwrap_or(0))
    }

    /// Converts a duration; the maximum is 292 years.
    pub fn from_std(duration: Duration) -> GoDuration {
        GoDuration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    }
}

fn leading(text: &str, keep: impl Fn(u8) -> bool) -> &str {
    let end = text.bytes().position(|byte| !keep(byte)).unwrap_or(text.len());
    // `keep` accepts all non-ASCII bytes or none, so `end` is at a character boundary.
    &text[..end]
}

fn unit_nanoseconds(unit: &str) -> Option<u64> {
    Some(match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => MICROSECOND,
        "ms" => MILLISECOND,
        "s" => SECOND,
        "m" => MINUTE,
        "h" => HOUR,
        _ => return None,
    })
}

/// Returns `whole.fraction` units in nanoseconds, rounded down.
fn nanoseconds(whole: &str, fraction: &str, unit: u64) -> Option<i128> {
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // Further digits are less than a nanosecond even in hours, and the product cannot overflow.
    let digits = &fraction[..fraction.len().min(16)];
    let mut part: i128 = 0;
    for digit in digits.bytes() {
        part = part * 10 + i128::from(digit - b'0');
    }
    let scale = 10_i128.pow(u32::try_from(digits.len()).ok()?);
    Some(i128::from(whole) * i128::from(unit) + part * i128::from(unit) / scale)
}

impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanoseconds = self.0.unsigned_abs();
        if self.0 < 0 {
            f.write_str("-")?;
        }
        match nanoseconds {
            0 => f.write_str("0s"),
            1..MICROSECOND => write!(f, "{nanoseconds}ns"),
            MICROSECOND..MILLISECOND => decimal(f, nanoseconds, MICROSECOND, "\u{b5}s"),
            MILLISECOND..SECOND => decimal(f, nanoseconds, MILLISECOND, "ms"),
            _ => {
                let (hours, minutes) = (nanoseconds / HOUR, nanoseconds / MINUTE % 60);
                if hours > 0 {
                    write!(f, "{hours}h")?;
                }
                if hours > 0 || minutes > 0 {
                    write!(f, "{minutes}m")?;
                }
                decimal(f, nanoseconds % MINUTE, SECOND, "s")
            }
        }
    }
}

fn decimal(f: &mut fmt::Formatter<'_>, value: u64, unit: u64, name: &str) -> fmt::Result {
    write!(f, "{}", value / unit)?;
    let width = unit.ilog10() as usize;
    let fraction = format!("{:0width$}", value % unit);
    let fraction = fraction.trim_end_matches('0');
    if !fraction.is_empty() {
        write!(f, ".{fraction}")?;
    }
    f.write_str(name)
}

#[cfg(test)]
mod tests {
    use super::GoDuration;

    #[test]
    fn parses_and_formats_durations_as_go_does() {
        let cases = [
            ("0", 0, "0s"),
            ("5s", 5_000_000_000, "5s"),
            ("1h30m", 5_400_000_000_000, "1h30m0s"),
            ("100ms", 100_000_000, "100ms"),
            ("1.5s", 1_500_000_000, "1.5s"),
            (".5s", 500_000_000, "500ms"),
            ("1.s", 1_000_000_000, "1s"),
            ("-1.5h", -5_400_000_000_000, "-1h30m0s"),
            ("8167ns", 8_167, "8.167\u{b5}s"),
            ("3us", 3_000, "3\u{b5}s"),
            ("3\u{3bc}s", 3_000, "3\u{b5}s"),
            ("1ns", 1, "1ns"),
            ("2m0.000000001s", 120_000_000_001, "2m0.000000001s"),
            ("0.3333333333333333333h", 1_199_999_999_999, "19m59.999999999s"),
            ("-9223372036854775808ns", i64::MIN, "-2562047h47m16.854775808s"),
        ];
        for (text, nanoseconds, shown) in cases {
            let duration = GoDuration::parse(text).expect(text);
            assert_eq!(duration, GoDuration(nanoseconds), "{text}");
            assert_eq!(duration.to_string(), shown);
        }
    }

    #[test]
    fn refuses_invalid_durations_with_gos_texts() {
        let cases = [
            ("", "time: invalid duration \"\""),
            ("-", "time: invalid duration \"-\""),
            ("x", "time: invalid duration \"x\""),
            (".s", "time: invalid duration \".s\""),
            ("1..5s", "time: invalid duration \"1..5s\""),
            ("5", "time: missing unit in duration \"5\""),
            ("1h5", "time: missing unit in duration \"1h5\""),
            ("5d", "time: unknown unit \"d\" in duration \"5d\""),
            ("9223372036854775808ns", "time: invalid duration \"9223372036854775808ns\""),
            ("3000000h", "time: invalid duration \"3000000h\""),
        ];
        for (text, error) in cases {
            assert_eq!(GoDuration::parse(text).expect_err(text).to_string(), error);
        }
    }
}
