//! Lines for a person at a terminal: time, level and message, and the fields below them.

use serde_json::{Map, Value};

use crate::line::LineHeader;

/// The beginnings of etcd's warnings about its own defaults, which every first start would show.
const ROUTINE: [&str; 4] = [
    "Running http and grpc server on single port",
    "it isn't recommended to use default name",
    "'data-dir' was empty",
    "simple token is not cryptographically signed",
];
/// The fields with whole sentences. Each gets a line of its own.
const SENTENCES: [&str; 5] = ["error", "cause", "reason", "advice", "remedy"];

/// Formats a line with its line break, or returns nothing for a routine warning.
pub(crate) fn render(header: &LineHeader<'_>, timestamp: &str, fields: &str) -> String {
    let message = match header.message {
        message if ROUTINE.iter().any(|start| message.starts_with(start)) => return String::new(),
        // etcd has this message for all causes.
        "discovery failed" => "the member cannot start",
        message => message,
    };
    let mut fields: Map<String, Value> =
        serde_json::from_str(&format!("{{{fields}}}")).unwrap_or_default();
    let sentences = SENTENCES.map(|key| fields.remove(key));
    let time = timestamp.split(['T', '.']).nth(1).unwrap_or_default();
    let others: String = fields.iter().map(|(key, it)| format!("  {key}={}", plain(it))).collect();
    let mut lines = vec![format!("{time} {}: {message}{others}", header.level.as_str())];
    lines.extend(sentences.iter().flatten().map(|value| format!("    {}", plain(value))));
    // Fields can have text of clients, which must not control the terminal.
    lines.iter().map(|line| line.replace(char::is_control, " ") + "\n").collect()
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_sentences_below_the_message_without_control_characters() {
        let (level, unix) = (crate::Level::Warn, std::time::Duration::ZERO);
        let header = LineHeader { level, unix, logger: None, caller: "a.rs:1", message: "slow" };
        let fields = r#""error":"no \"a\"","key":"\u001b[2J","size":7"#;
        let text = render(&header, "2026-01-02T03:04:05.000006Z", fields);
        assert_eq!(text, "03:04:05 warn: slow  key= [2J  size=7\n    no \"a\"\n");
    }
}
