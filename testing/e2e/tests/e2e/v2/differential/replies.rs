//! Replies without the parts that differ between two servers.

use crate::gateway::http::Reply;

/// Headers that depend on the server, the time or the way in which the body is sent.
const IGNORED_HEADERS: [&str; 3] = ["date", "content-length", "transfer-encoding"];

/// Greatest difference between the times of two servers, in seconds.
const TOLERANCE: i64 = 30;

/// A reply whose times, ids and addresses are replaced.
#[derive(Debug, Clone, Default)]
pub(super) struct ComparableReply {
    status: u16,
    headers: Vec<(String, String)>,
    body: String,
    /// Expirations in seconds since the Unix epoch, and TTLs.
    times: Vec<(i64, i64)>,
}

impl PartialEq for ComparableReply {
    fn eq(&self, other: &Self) -> bool {
        let is_near = |(ours, theirs): (&(i64, i64), &(i64, i64))| {
            (ours.0 - theirs.0).abs() <= TOLERANCE && (ours.1 - theirs.1).abs() <= TOLERANCE
        };
        (self.status, &self.headers, &self.body) == (other.status, &other.headers, &other.body)
            && self.times.len() == other.times.len()
            && self.times.iter().zip(&other.times).all(is_near)
    }
}

impl std::fmt::Display for ComparableReply {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { status, headers, body, times } = self;
        write!(out, "{status} {}", body.trim_end())?;
        for (name, value) in headers {
            match name.strip_prefix("access-control-") {
                Some(name) => write!(out, " | {name}")?,
                None => write!(out, " | {name}: {value}")?,
            }
        }
        if !times.is_empty() {
            write!(out, " | {times:?}")?;
        }
        Ok(())
    }
}

impl ComparableReply {
    /// `names` are texts of one server, such as an id or an address, with common names for them.
    pub(super) fn new(reply: &Reply, names: &[(String, String)], is_statistic: bool) -> Self {
        let mut headers = Vec::new();
        for (name, value) in &reply.headers {
            if IGNORED_HEADERS.contains(&name.as_str()) {
                continue;
            }
            let is_number = value.parse::<u64>().is_ok();
            let is_raft = ["x-raft-index", "x-raft-term"].contains(&name.as_str());
            let value = if is_raft && is_number { "*".to_owned() } else { renamed(value, names) };
            headers.push((name.clone(), value));
        }
        headers.sort();
        let text = renamed(&reply.text(), names);
        // Newer versions of Go write these escapes, and pintle the characters that they stand for.
        let text = text.replace("\\u0008", "\\b").replace("\\u000c", "\\f");
        let text = text.replace("\\ufffd", "\u{fffd}");
        let text = if is_statistic { without_numbers(&text) } else { with_sorted_nodes(&text) };
        let (body, times) = without_times(&text);
        Self { status: reply.status, headers, body, times }
    }
}

fn renamed(text: &str, names: &[(String, String)]) -> String {
    names.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

/// Replaces expirations by `*` and removes the TTLs behind them, which are absent for a part of the
/// last second. A quotation mark within a value is escaped, so none of these texts is in a value.
pub(in crate::v2) fn without_times(text: &str) -> (String, Vec<(i64, i64)>) {
    const EXPIRATION: &str = "\"expiration\":\"";
    const TTL: &str = ",\"ttl\":";
    let mut times = Vec::new();
    let mut parts = text.split(EXPIRATION);
    let mut found = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (time, mut rest) = part.split_once('"').unwrap_or((part, ""));
        let mut ttl = 0;
        if let Some(number) = rest.strip_prefix(TTL) {
            let end = number.find(|c: char| c != '-' && !c.is_ascii_digit());
            let (number, after) = number.split_at(end.unwrap_or(number.len()));
            (ttl, rest) = (number.parse().expect("a TTL is a number"), after);
        }
        let time: jiff::Timestamp = time.parse().expect("an expiration is a time");
        times.push((time.as_second(), ttl));
        found.push_str(EXPIRATION);
        found.push_str("*\"");
        found.push_str(rest);
    }
    (found, times)
}

/// Sorts the nodes of directories by their keys: etcd does so only if it is asked to.
pub(in crate::v2) fn with_sorted_nodes(text: &str) -> String {
    const NODES: &str = "\"nodes\":[";
    let Some((before, rest)) = text.split_once(NODES) else { return text.to_owned() };
    let (nodes, after) = split_array(rest);
    let mut nodes: Vec<_> = nodes.into_iter().map(with_sorted_nodes).collect();
    nodes.sort_by_cached_key(|node| {
        let node: serde_json::Value = serde_json::from_str(node).unwrap_or_default();
        node["key"].as_str().unwrap_or_default().to_owned()
    });
    format!("{before}{NODES}{}]{}", nodes.join(","), with_sorted_nodes(after))
}

/// Returns the elements of a JSON array whose opening bracket was removed, and the text behind it.
fn split_array(text: &str) -> (Vec<&str>, &str) {
    let mut elements = Vec::new();
    let (mut start, mut depth) = (0, 0);
    let (mut in_string, mut is_escaped) = (false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => depth += 1,
            b',' if depth == 0 => {
                elements.push(&text[start..at]);
                start = at + 1;
            }
            b']' if depth == 0 => {
                elements.push(&text[start..at]);
                return (elements, &text[at + 1..]);
            }
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    (elements, &text[start..])
}

/// Replaces numbers, times and durations in JSON, and removes rates, since 0 is omitted.
fn without_numbers(text: &str) -> String {
    let parts = text.split(',').map(|part| match part.rsplit_once(':') {
        Some((name, value)) if name.ends_with("Rate\"") => {
            value.trim_start_matches(|c| c != '}').to_owned()
        }
        Some((name, value)) => {
            let is_number = value.trim_matches('"').starts_with(|c: char| c.is_ascii_digit());
            // The colons within a time are behind its first digits.
            let name = name.find(":\"2").map_or(name, |end| &name[..end]);
            let end = value.find('}').unwrap_or(value.len());
            if is_number { format!("{name}:#{}", &value[end..]) } else { part.to_owned() }
        }
        None => part.to_owned(),
    });
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(",").replace(",}", "}")
}

#[test]
fn replies_are_normalized() {
    let node = |key, rest| format!(r#"{{"key":"{key}","expiration":"{rest}}}"#);
    let nodes = [
        node("/b]\\\"", r#"2026-12-23T12:46:32.3Z","ttl":7"#),
        node("/a", r#"2026-12-23T12:46:33Z""#),
    ];
    let text = format!(r#"{{"nodes":[{}],"x":1}}"#, nodes.join(","));
    let reply = Reply { status: 200, headers: Vec::new(), body: text.into_bytes() };
    let found = ComparableReply::new(&reply, &[("/a".to_owned(), "/c".to_owned())], false);
    let expected = [node("/b]\\\"", r#"*""#), node("/c", r#"*""#)];
    assert_eq!(found.body, format!(r#"{{"nodes":[{}],"x":1}}"#, expected.join(",")));
    assert_eq!(found.times, [(1_798_029_992, 7), (1_798_029_993, 0)]);
    let text =
        r#"{"id":"a","startTime":"2026-12-23T12:46:17Z","x":{"uptime":"1.4s"},"aRate":1,"n":0}"#;
    assert_eq!(without_numbers(text), r#"{"id":"a","startTime":#,"x":{"uptime":#},"n":#}"#);
    assert_eq!(without_numbers(r#"{"n":0,"aRate":1,"bRate":2.5}"#), r#"{"n":#}"#);
}
