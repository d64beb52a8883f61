//! Requests to `/v2/keys`, with the checks of etcd in their order.

use bytes::Bytes;
use pintle_proto::etcdserverpb::Request;

use crate::form::Form;
use crate::path::elements;
use crate::url::{UrlPart, redirect_location, unescape};
use crate::{Error, ErrorCode, UnixTime};

/// The directory of the store with the keys of clients. Replies do not show it.
pub const KEYS_DIRECTORY: &str = "/1";

/// The maximum number of elements in the path of a new node. etcd has no such limit, but from about
/// 5000 elements on it cannot load its own snapshots. The size of snapshots and of recursive reads
/// grows with the square of the depth.
pub const MAX_PATH_DEPTH: usize = 1000;

const URL_PREFIX: &str = "/v2/keys";
pub(crate) const METHODS: [&str; 5] = ["HEAD", "GET", "PUT", "POST", "DELETE"];
const PARAMETERS: &[&str] = &[
    "prevIndex",
    "waitIndex",
    "recursive",
    "sorted",
    "wait",
    "dir",
    "quorum",
    "stream",
    "prevValue",
    "noValueOnSuccess",
    "ttl",
    "prevExist",
    "refresh",
    "value",
];

const SECOND: i64 = 1_000_000_000;

/// An HTTP request, as received.
#[derive(Debug, Clone, Copy, Default)]
pub struct HttpRequest<'a> {
    /// The method, in upper case.
    pub method: &'a str,
    /// The percent-encoded path, for example `/v2/keys/foo`.
    pub path: &'a str,
    /// The text after the question mark, or empty.
    pub query: &'a str,
    /// The header `Content-Type`, or empty.
    pub content_type: &'a [u8],
    /// The body if [`may_have_form`](Self::may_have_form) returns true. The bytes after the first
    /// [`MAX_FORM_LEN`](crate::MAX_FORM_LEN) + 1 are not needed.
    pub body: &'a [u8],
}

impl HttpRequest<'_> {
    /// Returns true if the body can have parameters. Other bodies are ignored.
    pub fn may_have_form(&self) -> bool {
        matches!(self.method, "PUT" | "POST")
    }
}

/// A valid request to `/v2/keys`.
#[derive(Debug, Clone, PartialEq)]
pub struct KeysRequest {
    /// The decoded path below `/v2/keys`, for the permissions of v2 auth. They depend on a slash at
    /// its end.
    pub key: String,
    /// The path in the store, for example `/1/foo`.
    pub path: String,
    /// The parameter `recursive`. It also matters for permissions.
    pub is_recursive: bool,
    /// The parameter `noValueOnSuccess`: the reply to a write has no nodes.
    pub without_nodes: bool,
    /// The way to execute the request.
    pub operation: Operation,
}

/// The way to execute a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Operation {
    /// A read from the tree of this member, with [`Reader::get`](crate::Reader::get).
    Read,
    /// A watch on this member, with [`Store::watch`](crate::Store::watch).
    Watch {
        /// Whether to send more than one event.
        is_stream: bool,
        /// The index of the first event, or 0 for the next one.
        wait_index: u64,
    },
    /// A write or linearizable read, which goes through the log. The caller sets its id.
    Replicated(Box<Request>),
}

/// A request to `/v2/keys` that is not executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RejectedRequest {
    /// A percent sign in the path does not begin an escape.
    #[error("the path has an invalid escape")]
    MalformedPath,
    /// The path has empty, `.` or `..` elements.
    #[error("the canonical path is {location}")]
    Redirect {
        /// The URL to use instead. It may be outside of `/v2/keys`.
        location: String,
        /// Whether the reply has a link in HTML.
        has_link: bool,
    },
    /// The path is not below `/v2/keys`.
    #[error("page not found")]
    NotFound,
    /// The method is not supported.
    #[error("method not allowed")]
    MethodNotAllowed,
    /// A parameter is invalid.
    #[error(transparent)]
    Invalid(#[from] Error),
}

impl KeysRequest {
    /// Checks a request. `now` is the wall clock of this member, from which TTLs are counted.
    pub fn parse(http: &HttpRequest<'_>, now: UnixTime) -> Result<Self, RejectedRequest> {
        let raw_key = parse_path(http)?;
        let key = String::from_utf8_lossy(&raw_key).into_owned();
        if !METHODS.contains(&http.method) {
            return Err(RejectedRequest::MethodNotAllowed);
        }
        let path = format!("{KEYS_DIRECTORY}{}", key.trim_end_matches('/'));
        let form = Form::parse(http, PARAMETERS)?;
        let (mut request, without_nodes) = parse_parameters(form, http.method, now)?;
        check_depth(http.method, &path)?;

        let is_recursive = request.recursive();
        let operation = match http.method {
            "GET" if request.quorum() => {
                request.method = Some("QGET".to_owned());
                replicated(request, &raw_key)
            }
            "GET" if request.wait() => {
                Operation::Watch { is_stream: request.stream(), wait_index: request.since() }
            }
            "GET" | "HEAD" => Operation::Read,
            _ => replicated(request, &raw_key),
        };
        Ok(Self { key, path, is_recursive, without_nodes, operation })
    }
}

/// As in etcd, the log has the bytes of the key, also if they are not UTF-8.
fn replicated(request: Request, key: &[u8]) -> Operation {
    let key = key.trim_suffix(b"/");
    let path = Some(Bytes::from([KEYS_DIRECTORY.as_bytes(), key].concat()));
    Operation::Replicated(Box::new(Request { path, ..request }))
}

/// Returns the decoded path below `/v2/keys`.
fn parse_path(http: &HttpRequest<'_>) -> Result<Vec<u8>, RejectedRequest> {
    let path = unescape(http.path.as_bytes(), UrlPart::Path);
    let path = path.map_err(|_| RejectedRequest::MalformedPath)?;
    if let Some(location) = redirect_location(&String::from_utf8_lossy(&path), http.query) {
        let has_link = matches!(http.method, "GET" | "HEAD");
        return Err(RejectedRequest::Redirect { location, has_link });
    }
    let key = path.strip_prefix(URL_PREFIX.as_bytes());
    let key = key.filter(|key| key.is_empty() || key.starts_with(b"/"));
    key.map(<[u8]>::to_vec).ok_or(RejectedRequest::NotFound)
}

/// Returns the request without its path, and `noValueOnSuccess`. The first invalid parameter in
/// the order of etcd determines the error.
fn parse_parameters(
    mut form: Form<'_>,
    method: &str,
    now: UnixTime,
) -> Result<(Request, bool), Error> {
    let prev_index = index(&form, "prevIndex")?;
    let since = index(&form, "waitIndex")?;
    let recursive = flag(&form, "recursive")?;
    let sorted = flag(&form, "sorted")?;
    let wait = flag(&form, "wait")?;
    let dir = flag(&form, "dir")?;
    let quorum = flag(&form, "quorum")?;
    let stream = flag(&form, "stream")?;
    if wait && method != "GET" {
        let cause = "\"wait\" can only be used with GET requests";
        return Err(Error::in_request(ErrorCode::InvalidField, cause));
    }
    if form.get("prevValue") == Some(b"") {
        let cause = "\"prevValue\" cannot be empty";
        return Err(Error::in_request(ErrorCode::PrevValueRequired, cause));
    }
    let without_nodes = flag(&form, "noValueOnSuccess")?;
    let ttl = ttl(&form)?;
    let prev_exist = optional_flag(&form, "prevExist")?;
    let refresh = optional_flag(&form, "refresh")?;
    if refresh == Some(true) {
        check_refresh(&form, ttl)?;
    }
    // etcd writes all fields to the log, except for `prevExist` and `refresh`.
    let request = Request {
        id: Some(0),
        method: Some(method.to_owned()),
        path: None,
        val: Some(form.take("value")),
        dir: Some(dir),
        prev_value: Some(form.take("prevValue")),
        prev_index: Some(prev_index),
        prev_exist,
        expiration: Some(ttl.map_or(0, |ttl| expiration(ttl, now))),
        wait: Some(wait),
        since: Some(since),
        recursive: Some(recursive),
        sorted: Some(sorted),
        quorum: Some(quorum),
        time: Some(0),
        stream: Some(stream),
        refresh,
    };
    Ok((request, without_nodes))
}

/// Checks the parameters that depend on `refresh=true`.
fn check_refresh(form: &Form<'_>, ttl: Option<u64>) -> Result<(), Error> {
    if form.get("value").is_some_and(|value| !value.is_empty()) {
        let cause = "A value was provided on a refresh";
        return Err(Error::in_request(ErrorCode::ValueOnRefresh, cause));
    }
    match ttl {
        Some(_) => Ok(()),
        None => Err(Error::in_request(ErrorCode::TtlRequiredOnRefresh, "No TTL value set")),
    }
}

fn index(form: &Form<'_>, name: &str) -> Result<u64, Error> {
    let index = form.number(name).map_err(|_| invalid(ErrorCode::IndexNotANumber, name))?;
    Ok(index.unwrap_or(0))
}

fn flag(form: &Form<'_>, name: &str) -> Result<bool, Error> {
    let flag = form.boolean(name).map_err(|_| invalid(ErrorCode::InvalidField, name))?;
    Ok(flag.unwrap_or(false))
}

/// Returns a flag whose absence has a meaning of its own. etcd does not quote its name in errors.
fn optional_flag(form: &Form<'_>, name: &str) -> Result<Option<bool>, Error> {
    form.boolean(name).map_err(|_| {
        Error::in_request(ErrorCode::InvalidField, format!("invalid value for {name}"))
    })
}

/// Returns the seconds, or `None` if the value is missing or empty.
fn ttl(form: &Form<'_>) -> Result<Option<u64>, Error> {
    if form.get("ttl") == Some(b"") {
        return Ok(None);
    }
    form.number("ttl").map_err(|_| invalid(ErrorCode::TtlNotANumber, "ttl"))
}

fn invalid(code: ErrorCode, name: &str) -> Error {
    Error::in_request(code, format!("invalid value for \"{name}\""))
}

/// Returns the end of a TTL in nanoseconds. It overflows as in etcd: after about 235 years a time
/// lies in the past, and a new node with it is permanent.
fn expiration(ttl: u64, now: UnixTime) -> i64 {
    now.0.wrapping_add(ttl.cast_signed().wrapping_mul(SECOND))
}

/// Limits the depth of new nodes. Existing ones from etcd can still be read and deleted.
fn check_depth(method: &str, path: &str) -> Result<(), Error> {
    let in_order = match method {
        "PUT" => 0,
        "POST" => 1,
        _ => return Ok(()),
    };
    let depth = elements(path).count() - 1 + in_order;
    if depth <= MAX_PATH_DEPTH {
        return Ok(());
    }
    let cause = format!("the path has {depth} elements, more than the limit of {MAX_PATH_DEPTH}");
    Err(Error::in_request(ErrorCode::InvalidField, cause))
}
