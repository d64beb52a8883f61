//! Times as people type them.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp, ZonedDateTime};
use pintle_backup::UnixMillis;

const FORMS: &str = "write it like \"2026-12-18 03:00\", \"2026-12-18 03:00 UTC\", \
                     \"2026-12-18 03:00 Europe/Berlin\", 2026-12-18T03:00:00+01:00 or \"15m ago\"";

/// Returns the time that a text means, and a text that says how it was understood. Times without a
/// zone are in that of `now`.
pub(crate) fn parse_time(text: &str, now: &ZonedDateTime) -> Result<(UnixMillis, String), String> {
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let time =
        parse(&words, now).map_err(|problem| format!("bad --to-time {text:?}: {problem}"))?;
    let millis = u64::try_from(time.timestamp().as_millisecond()).map(UnixMillis);
    let millis = millis.map_err(|_| format!("bad --to-time {text:?}: it is before 1970"))?;
    let local = time.strftime("%Y-%m-%d %H:%M:%S %:z");
    Ok((millis, format!("{text:?} is {local}, which is {millis}")))
}

fn parse(text: &str, now: &ZonedDateTime) -> Result<ZonedDateTime, String> {
    if let Some(span) = text.strip_suffix("ago") {
        let span: Span = span.trim().parse().map_err(|_| FORMS)?;
        let before = span.to_duration(SpanRelativeTo::days_are_24_hours());
        return before.and_then(|before| now.checked_sub(before)).map_err(|_| FORMS.to_owned());
    }
    let (front, last) = text.rsplit_once(' ').unwrap_or((text, ""));
    let joined =
        if last.starts_with(['+', '-', 'Z']) { format!("{front}{last}") } else { text.into() };
    if let Ok(time) = joined.parse::<Timestamp>() {
        return Ok(time.to_zoned_datetime(now.time_zone().clone()));
    }
    let (civil, zone) = match last {
        "UTC" | "utc" | "GMT" => (front, TimeZone::UTC),
        name if name.starts_with(char::is_alphabetic) => {
            let zone = TimeZone::get(name).ok().filter(|_| name.contains('/'));
            (front, zone.ok_or(format!("the zone {name} is unknown or ambiguous; {FORMS}"))?)
        }
        _ => (text, now.time_zone().clone()),
    };
    let civil: DateTime = civil.parse().map_err(|_| FORMS)?;
    zone.to_ambiguous_zoned_datetime(civil).unambiguous().map_err(|_| {
        "the clocks were changed then, so it is no single moment: add an offset, such as +01:00"
            .into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_in_winter(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-12-18T12:00:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone);
        parse_time(text, &now).map(|(time, _)| time.to_string())
    }

    #[test]
    fn the_usual_forms_are_understood() {
        for (text, expected) in [
            ("2026-12-18 03:00", "2026-12-18T02:00:00.000Z"),
            (" 2026-07-01  03:00:05 ", "2026-07-01T01:00:05.000Z"),
            ("2026-12-18", "2026-12-17T23:00:00.000Z"),
            ("2026-12-18 03:00 UTC", "2026-12-18T03:00:00.000Z"),
            ("2026-12-18 03:00 -0500", "2026-12-18T08:00:00.000Z"),
            ("2026-12-18T03:00:00.25Z", "2026-12-18T03:00:00.250Z"),
            ("15m ago", "2026-12-18T11:45:00.000Z"),
            ("1 day 2 hours ago", "2026-12-17T10:00:00.000Z"),
        ] {
            assert_eq!(parse_in_winter(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_time_that_could_mean_two_things_is_refused() {
        for (text, problem) in [
            ("2026-10-25 02:30", "the clocks were changed"),
            ("2026-12-18 03:00 CST", "the zone CST is unknown or ambiguous"),
            ("12/11/2026", "write it like"),
            ("15m", "write it like"),
            ("1969-01-01", "before 1970"),
        ] {
            assert!(parse_in_winter(text).unwrap_err().contains(problem), "{text}");
        }
    }
}
