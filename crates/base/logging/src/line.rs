//! Log lines: their fields, and the JSON and console formats.

use std::fmt::Write;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::Level;

/// `--log-format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per line.
    Json,
    /// Columns separated by tabs; the last one has the fields as a JSON object.
    Console,
    /// Short lines for a person who has started the program. No option selects it.
    Terminal,
}

/// The members of a JSON object, without its braces.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    pub(crate) json: String,
}

impl Fields {
    pub(crate) fn text(&mut self, key: &str, value: &str) {
        self.key(key);
        push_json_string(&mut self.json, value);
    }

    pub(crate) fn raw(&mut self, key: &str, json: &str) {
        self.key(key);
        self.json.push_str(json);
    }

    fn key(&mut self, key: &str) {
        if !self.json.is_empty() {
            self.json.push(',');
        }
        push_json_string(&mut self.json, key);
        self.json.push(':');
    }
}

/// The parts of a line before the fields.
pub(crate) struct LineHeader<'a> {
    pub(crate) level: Level,
    pub(crate) unix: Duration,
    pub(crate) logger: Option<&'a str>,
    pub(crate) caller: &'a str,
    pub(crate) message: &'a str,
}

/// Formats a line, including the line break.
pub(crate) fn render(
    format: Format,
    header: &LineHeader<'_>,
    zone: &TimeZone,
    fields: &str,
) -> String {
    let mut out = String::with_capacity(160 + fields.len());
    let time = timestamp(header.unix, zone);
    match format {
        Format::Json => {
            let mut members = Fields::default();
            members.text("level", header.level.as_str());
            members.text("ts", &time);
            if let Some(logger) = header.logger {
                members.text("logger", logger);
            }
            members.text("caller", header.caller);
            members.text("msg", header.message);
            out.push('{');
            out.push_str(&members.json);
            if !fields.is_empty() {
                out.push(',');
                out.push_str(fields);
            }
            out.push('}');
        }
        Format::Terminal => return crate::terminal::render(header, &time, fields),
        Format::Console => {
            let columns = [
                Some(time.as_str()),
                Some(header.level.as_str()),
                header.logger,
                Some(header.caller),
            ];
            for column in columns.into_iter().flatten() {
                out.push_str(column);
                out.push('\t');
            }
            out.push_str(header.message);
            if !fields.is_empty() {
                out.push_str("\t{");
                push_spaced_json(&mut out, fields);
                out.push('}');
            }
        }
    }
    out.push('\n');
    out
}

/// Formats local time with microseconds, and `Z` in place of a zero offset.
pub(crate) fn timestamp(unix: Duration, zone: &TimeZone) -> String {
    let nanoseconds = i128::try_from(unix.as_nanos()).unwrap_or(i128::MAX);
    let instant = Timestamp::from_nanosecond(nanoseconds).unwrap_or(Timestamp::MAX);
    let offset = zone.to_offset(instant);
    let local = offset.to_datetime(instant);
    let mut out = String::with_capacity(32);
    let result = write!(
        out,
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}",
        local.year(),
        local.month(),
        local.day(),
        local.hour(),
        local.minute(),
        local.second(),
        local.subsec_nanosecond() / 1000,
    );
    result.expect("writing to a String cannot fail");
    match offset.seconds() {
        0 => out.push('Z'),
        seconds => {
            let sign = if seconds < 0 { '-' } else { '+' };
            let minutes = seconds.unsigned_abs() / 60;
            write!(out, "{sign}{:02}{:02}", minutes / 60, minutes % 60)
                .expect("writing to a String cannot fail");
        }
    }
    out
}

/// Appends compact JSON with a space after each colon and comma, as zap does in this format.
fn push_spaced_json(out: &mut String, json: &str) {
    let (mut in_string, mut escaped) = (false, false);
    for letter in json.chars() {
        out.push(letter);
        in_string ^= letter == '"' && !escaped;
        escaped = letter == '\\' && !escaped;
        if !in_string && matches!(letter, ':' | ',') {
            out.push(' ');
        }
    }
}

/// Appends a JSON string with the same escapes as zap.
fn push_json_string(out: &mut String, text: &str) {
    out.push('"');
    for letter in text.chars() {
        match letter {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            letter if letter < ' ' => {
                write!(out, "\\u{:04x}", u32::from(letter))
                    .expect("writing to a String cannot fail");
            }
            letter => out.push(letter),
        }
    }
    out.push('"');
}
