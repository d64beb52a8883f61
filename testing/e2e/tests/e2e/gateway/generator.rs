//! Random requests as JSON: in canonical form, in other valid notations, and corrupted.

use pintle_e2e::{Request, RequestGenerator, RequestMix};
use pintle_env::Random;
use pintle_proto::json::{self, Escaping};
use serde_json::Value;

use super::http::{HttpRequest, Reply};

/// Gateway paths below `/v3/`, by gRPC method.
const PATHS: &[(&str, &[&str])] = &[
    ("KV/Range", &["kv/range"]),
    ("KV/Put", &["kv/put"]),
    ("KV/DeleteRange", &["kv/deleterange"]),
    ("KV/Txn", &["kv/txn"]),
    ("KV/Compact", &["kv/compaction"]),
    ("Lease/LeaseGrant", &["lease/grant"]),
    ("Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"]),
    ("Lease/LeaseKeepAlive", &["lease/keepalive"]),
    ("Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"]),
    ("Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"]),
    ("Cluster/MemberAdd", &["cluster/member/add"]),
    ("Cluster/MemberList", &["cluster/member/list"]),
    ("Cluster/MemberPromote", &["cluster/member/promote"]),
    ("Cluster/MemberRemove", &["cluster/member/remove"]),
    ("Cluster/MemberUpdate", &["cluster/member/update"]),
    ("Maintenance/Alarm", &["maintenance/alarm"]),
    ("Maintenance/Status", &["maintenance/status"]),
    ("Maintenance/Defragment", &["maintenance/defragment"]),
    ("Maintenance/Hash", &["maintenance/hash"]),
    ("Maintenance/HashKV", &["maintenance/hashkv"]),
    ("Maintenance/MoveLeader", &["maintenance/transfer-leadership"]),
    ("Maintenance/Downgrade", &["maintenance/downgrade"]),
    ("Auth/AuthDisable", &["auth/disable"]),
    ("Auth/AuthStatus", &["auth/status"]),
    ("Auth/UserAdd", &["auth/user/add"]),
    ("Auth/UserGet", &["auth/user/get"]),
    ("Auth/UserList", &["auth/user/list"]),
    ("Auth/UserDelete", &["auth/user/delete"]),
    ("Auth/UserChangePassword", &["auth/user/changepw"]),
    ("Auth/UserGrantRole", &["auth/user/grant"]),
    ("Auth/UserRevokeRole", &["auth/user/revoke"]),
    ("Auth/RoleAdd", &["auth/role/add"]),
    ("Auth/RoleGet", &["auth/role/get"]),
    ("Auth/RoleList", &["auth/role/list"]),
    ("Auth/RoleDelete", &["auth/role/delete"]),
    ("Auth/RoleGrantPermission", &["auth/role/grant"]),
    ("Auth/RoleRevokePermission", &["auth/role/revoke"]),
    ("Lock/Lock", &["lock/lock"]),
    ("Lock/Unlock", &["lock/unlock"]),
    ("Election/Campaign", &["election/campaign"]),
    ("Election/Proclaim", &["election/proclaim"]),
    ("Election/Leader", &["election/leader"]),
    ("Election/Observe", &["election/observe"]),
    ("Election/Resign", &["election/resign"]),
    ("Watch/Watch", &["watch"]),
];

/// Returns the paths of a call.
fn paths_of(rpc: &str) -> &'static [&'static str] {
    let found = PATHS.iter().find(|(name, _)| rpc.ends_with(&format!(".{name}")));
    found.expect("every call has a path").1
}

/// Returns a message of a call as JSON.
fn json_of(rpc: &str, wire: &[u8]) -> String {
    let schema = json::method(rpc).expect("the method exists").request;
    let mut text = Vec::new();
    json::wire_to_json(schema, wire, Escaping::Minimal, &mut text).expect("the message is valid");
    String::from_utf8(text).expect("JSON is valid UTF-8")
}

/// Returns the HTTP request that makes a gRPC call with this message.
pub(crate) fn post(rpc: &str, message: &[u8]) -> HttpRequest {
    HttpRequest::new(format!("/v3/{}", paths_of(rpc)[0]), json_of(rpc, message))
}

/// Returns whether a request has a range that is sorted by something other than the key.
pub(super) fn has_sort_target(request: &Request) -> bool {
    let (rpc, wire) = request.encode();
    json_of(rpc, &wire).contains("sort_target")
}

/// Texts that are inserted into corrupted requests.
const FRAGMENTS: [&str; 24] = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "\\",
    "\\u",
    "\\ud800",
    "null",
    "true",
    "1",
    "-",
    "1.5",
    "1e3",
    "1e400",
    "\"Zg\"",
    "\"Zg=\"",
    "\"_-\"",
    "\"9223372036854775808\"",
    "\u{fc}",
    "\n",
    "\"key\":\"eA==\",",
];

pub(super) struct JsonRequestGenerator {
    random: Random,
    generator: RequestGenerator,
}

impl JsonRequestGenerator {
    pub(super) fn new(seed: u64) -> Self {
        let generator = RequestGenerator::new(seed, RequestMix { auth: true, reads: true });
        Self { random: Random::new(seed ^ 1), generator }
    }

    pub(super) fn next(&mut self) -> (Request, HttpRequest) {
        let request = loop {
            let request = self.generator.next_request();
            if super::has_gateway_route(&request) {
                break request;
            }
        };
        let (rpc, wire) = request.encode();
        let mut text = json_of(rpc, &wire);
        let paths = paths_of(rpc);
        let path = format!("/v3/{}", paths[self.random.index(paths.len())]);
        match self.random.below(10) {
            // A lease request stays valid: without its ID, the server would assign a random one.
            _ if matches!(request, Request::LeaseGrant(_)) => {}
            // A sorted range with a limit stays unchanged. Without its order or its filter, etcd
            // would apply the limit before it sorts.
            _ if has_sort_target(&request) && text.contains("limit") => {}
            // Without `physical`, the next hash would depend on how far the compaction has come.
            _ if matches!(&request, Request::Compact(compaction) if compaction.physical) => {}
            0..4 => {}
            4..7 => text = self.respelled(&text),
            _ => {
                if self.random.chance(1, 2) {
                    text = self.respelled(&text);
                }
                return (request, HttpRequest::new(path, self.corrupted(text)));
            }
        }
        (request, HttpRequest::new(path, text))
    }

    pub(super) fn observe(&mut self, request: &Request, reply: &Reply) {
        let revision = super::revision(&reply.json());
        let text = String::new();
        self.generator.observe(request, &pintle_e2e::NormalizedReply { text, revision });
    }

    /// Returns the JSON in another notation. Some values change their meaning, such as bytes that
    /// become a number.
    fn respelled(&mut self, text: &str) -> String {
        let value = serde_json::from_str(text).expect("the request is JSON");
        let mut out = String::new();
        self.write_value(&value, &mut out);
        out
    }

    fn write_value(&mut self, value: &Value, out: &mut String) {
        self.maybe_write_space(out);
        match value {
            Value::Object(fields) => {
                out.push('{');
                let mut first = true;
                let mut separate = |out: &mut String| {
                    if !std::mem::take(&mut first) {
                        out.push(',');
                    }
                };
                for (name, value) in fields {
                    separate(out);
                    let name =
                        if self.random.chance(1, 3) { camel_case(name) } else { name.clone() };
                    out.push_str(&Value::from(name).to_string());
                    self.maybe_write_space(out);
                    out.push(':');
                    if self.random.chance(1, 40) {
                        out.push_str("null");
                    } else {
                        self.write_value(value, out);
                    }
                }
                if self.random.chance(1, 6) {
                    separate(out);
                    out.push_str(r#""unknown":[{"a":[1,2.5e7,"\ud83d\ude00"]},null]"#);
                }
                self.maybe_write_space(out);
                out.push('}');
            }
            Value::Array(values) => {
                out.push('[');
                for (number, value) in values.iter().enumerate() {
                    if number > 0 {
                        out.push(',');
                    }
                    self.write_value(value, out);
                }
                out.push(']');
            }
            Value::String(text) => {
                let text = self.respelled_string(text);
                out.push_str(&text);
            }
            other => out.push_str(&other.to_string()),
        }
        self.maybe_write_space(out);
    }

    fn respelled_string(&mut self, text: &str) -> String {
        let is_number = text.parse::<i64>().is_ok();
        match self.random.below(8) {
            0 | 1 if is_number => text.to_owned(),
            2 if is_number => format!("{text}.0"),
            3 if is_number => format!("\"{text}0e-1\""),
            4 => format!("\"{}\"", text.trim_end_matches('=')),
            5 => format!("\"{}\"", text.replace('+', "-").replace('/', "_")),
            6 if !text.is_empty() => {
                let number = u32::from(text.as_bytes()[0]);
                format!("\"\\u{number:04x}{}\"", &text[1..])
            }
            _ => format!("\"{text}\""),
        }
    }

    fn maybe_write_space(&mut self, out: &mut String) {
        if self.random.chance(1, 10) {
            out.push_str([" ", "\n", "\t", "\r\n"][self.random.index(4)]);
        }
    }

    /// Returns the text with bytes removed, inserted, replaced or repeated.
    fn corrupted(&mut self, text: String) -> Vec<u8> {
        let mut bytes = text.into_bytes();
        for _ in 0..1 + self.random.below(2) {
            let at = self.random.index(bytes.len() + 1);
            let end = (at + 1 + self.random.index(6)).min(bytes.len());
            match self.random.below(6) {
                0 => bytes.truncate(at),
                1 => drop(bytes.drain(at..end)),
                2 => {
                    let fragment = FRAGMENTS[self.random.index(FRAGMENTS.len())];
                    bytes.splice(at..at, fragment.bytes());
                }
                3 => {
                    let fragment = FRAGMENTS[self.random.index(FRAGMENTS.len())];
                    bytes.splice(at..end, fragment.bytes());
                }
                4 => {
                    let part = bytes[at..end].to_vec();
                    bytes.splice(at..at, part);
                }
                _ => {
                    let byte = self.random.below(256) as u8;
                    bytes.splice(at..end.min(at + 1), [byte]);
                }
            }
        }
        bytes
    }
}

/// Converts `range_end` to `rangeEnd`.
fn camel_case(name: &str) -> String {
    let mut out = String::new();
    let mut up = false;
    for c in name.chars() {
        match c {
            '_' => up = true,
            c if std::mem::take(&mut up) => out.push(c.to_ascii_uppercase()),
            c => out.push(c),
        }
    }
    out
}
