//! Random requests to the v2 API. Most are valid and use few keys, users and roles, so that they
//! affect each other. The others have a wrong value, method, path or encoding.

use pintle_env::Random;
use serde_json::json;

use crate::gateway::http::{HttpRequest, Reply};

const FORM: &str = "application/x-www-form-urlencoded";

/// Values that need escapes in a form or in JSON.
const VALUES: [&str; 14] = [
    "x",
    "y",
    "",
    "two words",
    "<&>'\"",
    "\u{e9}\u{1f600}",
    "line\r\nline\ttab",
    "\u{1}\u{8}\u{c}\u{1f}\u{7f}",
    "\u{2028}\\",
    "{\"expiration\":\"x\",\"nodes\":[",
    "+%2B",
    "/",
    "0",
    "null",
];

/// Names of path elements. The first ones are the most frequent, and `_h` is hidden.
const ELEMENTS: [&str; 8] = ["a", "b", "_h", "c d", "\u{e9}", "a+", "A", "!"];

const TRUE: [&str; 6] = ["1", "t", "T", "TRUE", "true", "True"];
const FALSE: [&str; 6] = ["0", "f", "F", "FALSE", "false", "False"];

/// Values that are invalid for most parameters.
const WRONG_VALUES: [&str; 14] = [
    "",
    "abc",
    "-1",
    "+1",
    "%201",
    "1%20",
    "01",
    "0x1",
    "1.0",
    "1e3",
    "yes",
    "tRUE",
    "18446744073709551616",
    "%D9%A1",
];

/// TTLs that outlast a test, and none.
const LONG_TTLS: [&str; 5] = ["1000", "01000", "5000", "4000000000", ""];

/// TTLs with which a node expires within a second. The last two overflow.
const SHORT_TTLS: [&str; 5] = ["0", "0", "1", "9223372036854775808", "18446744073709551615"];

const PARAMETERS: [&str; 16] = [
    "value",
    "prevValue",
    "prevIndex",
    "prevExist",
    "waitIndex",
    "recursive",
    "sorted",
    "dir",
    "quorum",
    "stream",
    "refresh",
    "ttl",
    "noValueOnSuccess",
    "consistent",
    "Value",
    "",
];

/// Inserted into a path, or put behind a query.
const FRAGMENTS: [&str; 22] = [
    "/", "//", "/.", "/..", "/./", "/../", "%", "%2", "%zz", "%2f", "%2F..", "%2e%2e/", "%00",
    "%25", "%3f", "%20", "+", ";", "&", "&&", "=", "%C3%A9",
];

const METHODS: [&str; 9] =
    ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "get", "UNKNOWN"];

/// Paths of other parts of the API. `ID0` is the first member.
const OTHER_PATHS: [&str; 28] = [
    "/v2/members",
    "/v2/members/",
    "/v2/members/leader",
    "/v2/members/ID0",
    "/v2/members/77",
    "/v2/members/077",
    "/v2/members/xyz",
    "/v2/members/77/x",
    "/v2/members?x=%zz",
    "/v2/membersx",
    "/v2/machines",
    "/v2/machines/",
    "/v2/machines/x",
    "/v2/stats",
    "/v2/stats/",
    "/v2/stats/self",
    "/v2/stats/leader",
    "/v2/stats/store",
    "/v2/stats/self/",
    "/v2/stats//store",
    "/v2",
    "/v2/",
    "/v2/keysx",
    "/v2/auth",
    "/v2/auth/",
    "/v2/auth/enable/x",
    "/v2//machines",
    "/v2x",
];

const CONTENT_TYPES: [&str; 8] = [
    "application/json",
    "application/json; charset=utf-8",
    "APPLICATION/JSON",
    "text/plain",
    "application/x-www-form-urlencoded; charset=utf-8",
    "application/x-www-form-urlencoded; x",
    "multipart/form-data",
    "/",
];

/// Basic credentials of users that may exist, `root:pw` first; and some that are invalid.
const CREDENTIALS: [(&str, &str); 10] = [
    ("root:pw", "Basic cm9vdDpwdw=="),
    ("u1:pw", "Basic dTE6cHc="),
    ("u2:pw", "Basic dTI6cHc="),
    ("u1:new", "Basic dTE6bmV3"),
    ("root:wrong", "Basic cm9vdDp3cm9uZw=="),
    ("x:pw", "Basic eDpwdw=="),
    ("no colon", "Basic cm9vdA=="),
    ("lower case", "basic cm9vdDpwdw=="),
    ("not base64", "Basic !"),
    ("no password", "Bearer x"),
];

/// The parts of the API to test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mix {
    /// Keys, and all others without changes of users and members.
    Keys,
    /// The same without `prevExist=true`, with which etcd 3.4 and pintle change the TTL of a
    /// directory, but etcd 3.5 does not.
    KeysWithoutUpdates,
    /// Keys, users and roles.
    Auth,
}

pub(super) struct GeneratedRequest {
    pub(super) http: HttpRequest,
    /// Whether the response can stay open.
    pub(super) is_watch: bool,
    /// Whether success means that a node expires within a second.
    pub(super) expires_soon: bool,
    /// Whether success changes keys or users.
    pub(super) is_write: bool,
}

/// A node of an earlier reply.
struct SeenNode {
    key: String,
    value: String,
    modified_index: u64,
}

/// A generator whose requests depend on the seed and on the replies that it observes.
pub(super) struct RequestGenerator {
    random: Random,
    mix: Mix,
    seen: Vec<SeenNode>,
    first_index: u64,
    index: u64,
}

/// A request to `/v2/keys` in parts. The values of parameters are encoded.
struct KeysRequest {
    method: &'static str,
    path: String,
    parameters: Vec<(&'static str, String)>,
}

impl RequestGenerator {
    /// Creates a generator for a server with this store index.
    pub(super) fn new(seed: u64, mix: Mix, index: u64) -> Self {
        Self { random: Random::new(seed), mix, seen: Vec::new(), first_index: index, index }
    }

    /// Remembers the node and the index of a reply.
    pub(super) fn observe(&mut self, reply: &Reply) {
        let index = reply.header("x-etcd-index").and_then(|index| index.parse().ok());
        self.index = self.index.max(index.unwrap_or(0));
        let body = reply.json();
        let node = &body["node"];
        if let (Some(key), Some(modified_index)) =
            (node["key"].as_str(), node["modifiedIndex"].as_u64())
        {
            let value = node["value"].as_str().unwrap_or_default().to_owned();
            self.seen.push(SeenNode { key: key.to_owned(), value, modified_index });
            if self.seen.len() > 12 {
                self.seen.remove(0);
            }
        }
    }

    pub(super) fn next(&mut self) -> GeneratedRequest {
        let others = if self.mix == Mix::Auth { 60 } else { 8 };
        let mut request = match self.random.below(100) {
            other if other >= others => self.keys_request(),
            _ if self.mix == Mix::Auth && !self.random.chance(1, 15) => self.auth_request(),
            _ => self.other_request(),
        };
        if self.mix == Mix::Auth && self.random.chance(4, 5) {
            let number = if self.random.chance(3, 5) { 0 } else { self.random.index(10) };
            request.http = request.http.header("Authorization", CREDENTIALS[number].1);
        }
        request
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.random.index(from.len())]
    }

    fn keys_request(&mut self) -> GeneratedRequest {
        let mut request = self.valid_request();
        let has_ttl = request.parameters.iter().any(|(name, _)| *name == "ttl");
        if self.random.chance(1, 30) && !has_ttl && request.method != "DELETE" {
            request.parameters.push(("ttl", self.pick(&SHORT_TTLS).to_owned()));
            return self.assemble(request, true);
        }
        if self.random.chance(1, 4) {
            self.corrupt(&mut request);
        }
        self.assemble(request, false)
    }

    fn path(&mut self) -> String {
        let seen = self.random.chance(1, 2).then(|| self.random.index(self.seen.len().max(1)));
        if let Some(seen) = seen.and_then(|at| self.seen.get(at)) {
            return seen.key.clone();
        }
        let elements = 1 + self.random.below(3);
        let path = (0..elements).map(|_| {
            let known = if self.random.chance(1, 6) { ELEMENTS.len() } else { 3 };
            format!("/{}", ELEMENTS[self.random.index(known)])
        });
        path.collect()
    }

    /// Returns a request that is valid, though it may fail because of the state of the keys.
    fn valid_request(&mut self) -> KeysRequest {
        let path = self.path();
        let mut parameters = Vec::new();
        let method = match self.random.below(100) {
            0..18 => {
                self.maybe_set(&mut parameters, &["recursive", "sorted", "quorum"]);
                if self.random.chance(1, 12) { "HEAD" } else { "GET" }
            }
            18..26 => {
                self.watch_parameters(&mut parameters);
                "GET"
            }
            26..72 => {
                self.put_parameters(&path, &mut parameters);
                "PUT"
            }
            72..80 => {
                parameters.push(("value", encoded(self.pick(&VALUES))));
                self.maybe_set(&mut parameters, &["dir"]);
                "POST"
            }
            _ => {
                self.maybe_set(&mut parameters, &["dir", "recursive"]);
                if self.random.chance(1, 4) {
                    self.conditions(&path, &mut parameters);
                }
                "DELETE"
            }
        };
        KeysRequest { method, path, parameters }
    }

    /// Adds each of these parameters in one of four cases, mostly as true.
    fn maybe_set(&mut self, parameters: &mut Vec<(&str, String)>, names: &[&'static str]) {
        for name in names {
            if self.random.chance(1, 4) {
                let known = if self.random.chance(1, 5) { &FALSE } else { &TRUE };
                parameters.push((name, self.pick(known).to_owned()));
            }
        }
    }

    fn watch_parameters(&mut self, parameters: &mut Vec<(&str, String)>) {
        parameters.push(("wait", self.pick(&TRUE).to_owned()));
        self.maybe_set(parameters, &["recursive", "recursive", "stream"]);
        let is_recursive = parameters.iter().any(|(name, _)| *name == "recursive");
        let index = match self.random.below(8) {
            0..3 => return,
            3 => 0,
            4 => self.index + 1 + self.random.below(3),
            // Older events of the cluster itself differ.
            5 if !is_recursive || self.index > self.first_index + 1000 => 1,
            _ => self.index.saturating_sub(self.random.below(20)).max(self.first_index + 1),
        };
        parameters.push(("waitIndex", index.to_string()));
    }

    fn put_parameters(&mut self, path: &str, parameters: &mut Vec<(&str, String)>) {
        if self.random.chance(1, 12) {
            parameters.push(("refresh", "true".to_owned()));
            parameters.push(("ttl", "2000".to_owned()));
            return self.maybe_set(parameters, &["prevExist"]);
        }
        if self.random.chance(1, 8) {
            parameters.push(("dir", "true".to_owned()));
        } else {
            parameters.push(("value", encoded(self.pick(&VALUES))));
        }
        if self.random.chance(1, 3) {
            self.conditions(path, parameters);
        }
        if self.random.chance(1, 6) {
            parameters.push(("ttl", self.pick(&LONG_TTLS).to_owned()));
        }
        if self.random.chance(1, 12) {
            parameters.push(("noValueOnSuccess", self.pick(&TRUE).to_owned()));
        }
    }

    /// Adds conditions, most of which hold if the node is unchanged.
    fn conditions(&mut self, path: &str, parameters: &mut Vec<(&str, String)>) {
        let seen = self.seen.iter().rev().find(|node| node.key == path);
        let (value, index) =
            seen.map_or(("x", self.index), |node| (node.value.as_str(), node.modified_index));
        let (value, index) = (encoded(value), index.to_string());
        match self.random.below(8) {
            0 | 1 => parameters.push(("prevExist", self.pick(&TRUE).to_owned())),
            2 | 3 => parameters.push(("prevExist", self.pick(&FALSE).to_owned())),
            4 => parameters.push(("prevValue", value)),
            5 => parameters.push(("prevIndex", index)),
            6 => parameters.extend([("prevValue", value), ("prevIndex", index)]),
            _ => {
                let wrong = [("prevValue", "other"), ("prevIndex", "1"), ("prevExist", "true")];
                let wrong = wrong.map(|(name, value)| (name, value.to_owned()));
                parameters.extend(wrong.into_iter().filter(|_| self.random.chance(1, 2)));
            }
        }
    }

    /// Adds something invalid or unusual. It never adds a short TTL.
    fn corrupt(&mut self, request: &mut KeysRequest) {
        match self.random.below(5) {
            0 | 1 => {
                let name = self.pick(&PARAMETERS);
                let mut value = self.pick(&WRONG_VALUES);
                if name == "ttl" && ["01", "%201", "1%20"].contains(&value) {
                    value = "-1";
                }
                let at = self.random.index(request.parameters.len() + 1);
                request.parameters.insert(at, (name, value.to_owned()));
            }
            2 => request.method = self.pick(&METHODS),
            3 => {
                request.parameters.push(("wait", self.pick(&["true", "false", "x"]).to_owned()));
            }
            _ => {
                if !request.parameters.is_empty() {
                    request.parameters.remove(self.random.index(request.parameters.len()));
                }
            }
        }
    }

    /// Puts the parameters into the query or into the body.
    fn assemble(&mut self, request: KeysRequest, has_short_ttl: bool) -> GeneratedRequest {
        let KeysRequest { method, path, mut parameters } = request;
        if self.mix == Mix::KeysWithoutUpdates {
            parameters.retain(|(name, value)| *name != "prevExist" || !TRUE.contains(&&**value));
        }
        let mut path = format!("/v2/keys{}", encoded(&path).replace("%2F", "/"));
        let is_odd = !has_short_ttl && self.random.chance(1, 12);
        if is_odd {
            let after_prefix = "/v2/keys".len();
            let at = after_prefix + self.random.index(path.len() - after_prefix + 1);
            let odd_path = [&path[..at], self.pick(&FRAGMENTS), &path[at..]].concat();
            // pintle replaces the bytes of a key that are not UTF-8, and etcd keeps them.
            if String::from_utf8(pintle_urltext::unescape_valid(&odd_path)).is_ok() {
                path = odd_path;
            }
        }
        let is_watch = method == "GET" && parameters.iter().any(|(name, _)| *name == "wait");
        let in_body = method == "PUT" || method == "POST" || self.random.chance(1, 30);
        let (mut query, mut body) = (Vec::new(), Vec::new());
        for (name, value) in parameters {
            let part = if in_body && self.random.chance(5, 6) { &mut body } else { &mut query };
            part.push(format!("{name}={value}"));
        }
        let mut target = path;
        if !query.is_empty() {
            target = format!("{target}?{}", query.join("&"));
            if is_odd && self.random.chance(1, 2) {
                target.push_str(self.pick(&FRAGMENTS));
            }
        }
        let mut http = HttpRequest::new(target, body.join("&")).method(method);
        if in_body {
            let is_wrong = !has_short_ttl && self.random.chance(1, 40);
            let content_type = if is_wrong { self.pick(&CONTENT_TYPES) } else { FORM };
            http = http.header("Content-Type", content_type);
        }
        let is_write = !["GET", "HEAD"].contains(&method);
        let expires_soon = has_short_ttl && ["PUT", "POST"].contains(&method);
        GeneratedRequest { http, is_watch, expires_soon, is_write }
    }

    /// Returns a request to members, machines, statistics, or a path that does not exist.
    fn other_request(&mut self) -> GeneratedRequest {
        let path = self.pick(&OTHER_PATHS);
        let mut method = if self.random.chance(2, 3) { "GET" } else { self.pick(&METHODS) };
        if path == "/v2/members/ID0" && method == "DELETE" {
            method = "GET";
        }
        let bodies = [
            "",
            "{",
            "null",
            "{}",
            r#"{"peerURLs":[]}"#,
            r#"{"peerURLs":["PEER0"]}"#,
            r#"{"peerURLs":["foo"]}"#,
            r#"{"peerURLs":["http://127.0.0.1"]}"#,
            r#"{"peerURLs":["http://127.0.0.1:1/x"]}"#,
            r#"{"peerURLs":["tcp://127.0.0.1:1"]}"#,
            r#"{"peerURLs":"foo"}"#,
        ];
        let content_type =
            if self.random.chance(1, 6) { self.pick(&CONTENT_TYPES) } else { "application/json" };
        let http = HttpRequest::new(path, self.pick(&bodies)).method(method);
        let http = http.header("Content-Type", content_type);
        GeneratedRequest { http, is_watch: false, expires_soon: false, is_write: method != "GET" }
    }

    fn auth_request(&mut self) -> GeneratedRequest {
        let (mut method, path, mut body) = match self.random.below(20) {
            0..3 => {
                (self.pick(&["PUT", "PUT", "GET", "DELETE"]), "/v2/auth/enable".into(), "".into())
            }
            3..12 => self.user_request(),
            _ => self.role_request(),
        };
        if self.random.chance(1, 25) {
            method = self.pick(&METHODS);
        }
        if self.random.chance(1, 25) {
            body.truncate(self.random.index(body.len() + 1));
        }
        let http = HttpRequest::new(path, body).method(method);
        let http = http.header("Content-Type", "application/json");
        GeneratedRequest { http, is_watch: false, expires_soon: false, is_write: method != "GET" }
    }

    fn user_request(&mut self) -> (&'static str, String, String) {
        let name = self.pick(&["root", "u1", "u1", "u2"]);
        let path = if self.random.chance(1, 8) { "/v2/auth/users" } else { "/v2/auth/users/" };
        let path = if path.ends_with('/') { format!("{path}{name}") } else { path.to_owned() };
        let method = self.pick(&["GET", "GET", "PUT", "PUT", "PUT", "PUT", "PUT", "DELETE"]);
        if method != "PUT" {
            return (method, path, String::new());
        }
        let mut body = json!({ "user": if self.random.chance(1, 20) { "u3" } else { name } });
        if self.random.chance(2, 3) {
            let is_new = name == "u1" && self.random.chance(1, 4);
            body["password"] = if is_new { "new" } else { "pw" }.into();
        }
        for (name, of) in [("roles", 6), ("grant", 3), ("revoke", 5)] {
            if self.random.chance(1, of) {
                let role = self.pick(&["r1", "r2", "guest", "root"]);
                body[name] =
                    if self.random.chance(1, 4) { json!([role, "r1"]) } else { json!([role]) };
            }
        }
        (method, path, body.to_string())
    }

    fn role_request(&mut self) -> (&'static str, String, String) {
        let name = self.pick(&["r1", "r1", "r2", "guest", "root"]);
        let path = if self.random.chance(1, 8) { "/v2/auth/roles" } else { "/v2/auth/roles/" };
        let path = if path.ends_with('/') { format!("{path}{name}") } else { path.to_owned() };
        let method = self.pick(&["GET", "GET", "PUT", "PUT", "PUT", "PUT", "PUT", "DELETE"]);
        if method != "PUT" {
            return (method, path, String::new());
        }
        let mut body = json!({ "role": if self.random.chance(1, 20) { "r3" } else { name } });
        for (name, of) in [("permissions", 4), ("grant", 2), ("revoke", 3)] {
            if self.random.chance(1, of) {
                let mut kv = json!({});
                for kind in ["read", "write"] {
                    if self.random.chance(2, 3) {
                        let patterns = ["/*", "/a/*", "/a*", "/a", "/b", "/_h/*", "a", "*"];
                        kv[kind] = json!([self.pick(&patterns)]);
                    }
                }
                body[name] = json!({ "kv": kv });
            }
        }
        (method, path, body.to_string())
    }
}

/// Encodes a text for a path or for the value of a parameter.
fn encoded(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
