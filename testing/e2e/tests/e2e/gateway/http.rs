//! An HTTP/1.1 client on one connection, which gives access to the whole response.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

/// Time limit of an answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// An HTTP request.
#[derive(Clone)]
pub(crate) struct HttpRequest {
    method: String,
    pub(crate) path: String,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl std::fmt::Debug for HttpRequest {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { method, path, headers, body } = self;
        write!(out, "{method} {path} {headers:?} {}", String::from_utf8_lossy(body))
    }
}

impl HttpRequest {
    pub(crate) fn new(path: impl Into<String>, body: impl Into<Vec<u8>>) -> Self {
        let (method, headers) = ("POST".to_owned(), Vec::new());
        Self { method, path: path.into(), headers, body: body.into() }
    }

    pub(crate) fn method(mut self, method: &str) -> Self {
        self.method = method.to_owned();
        self
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Returns the request without its body.
    pub(crate) fn head(&self) -> String {
        let Self { method, path, headers, body } = self;
        let headers: String =
            headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let len = body.len();
        format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n{headers}\r\n"
        )
    }
}

/// A response without the parts that may differ between servers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ComparableReply {
    status: u16,
    headers: Vec<(String, String)>,
    body: Vec<Value>,
}

impl ComparableReply {
    /// Removes the leases of rows without a value if the request has `keys_only`, since etcd 3.7.1
    /// omits them.
    pub(crate) fn without_omitted_leases(mut self, request: &HttpRequest) -> Self {
        let text = String::from_utf8_lossy(&request.body);
        if text.contains("keys_only") || text.contains("keysOnly") {
            self.body.iter_mut().for_each(remove_leases_without_value);
        }
        self
    }
}

fn remove_leases_without_value(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(remove_leases_without_value),
        Value::Object(fields) if !fields.contains_key("value") => {
            fields.remove("lease");
            fields.values_mut().for_each(remove_leases_without_value);
        }
        _ => {}
    }
}

/// An HTTP response.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the body as one JSON value, or `Null` if it is not JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn normalized(&self) -> ComparableReply {
        let is_compared = |name: &str| {
            matches!(name, "content-type" | "location" | "www-authenticate" | "allow")
                || name.starts_with("grpc-metadata")
                || name.starts_with("access-control")
        };
        let mut headers: Vec<_> =
            self.headers.iter().filter(|(name, _)| is_compared(name)).cloned().collect();
        headers.sort();
        let text = self.text();
        let mut lines: Vec<Value> = text
            .split_inclusive('\n')
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| line.into()))
            .collect();
        lines.iter_mut().for_each(normalize);
        ComparableReply { status: self.status, headers, body: lines }
    }
}

/// Removes values from a reply that differ between servers.
pub(crate) fn normalize(value: &mut Value) {
    match value {
        // Go's protobuf varies the spaces in its messages with each build.
        Value::String(text) => *text = text.replace('\u{a0}', " ").replace("  ", " "),
        Value::Array(values) => values.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            for name in ["dbSize", "dbSizeInUse", "storageVersion"] {
                fields.remove(name);
            }
            // Only etcd logs a grant without a permission. `differential` compares the logs.
            for name in ["raftIndex", "raftAppliedIndex"] {
                fields.entry(name).and_modify(|index| *index = index.is_string().into());
            }
            let seconds = |name: &str| fields.get(name)?.as_str()?.parse::<i64>().ok();
            if let (Some(granted), Some(left)) = (seconds("grantedTTL"), seconds("TTL"))
                && (0..30).contains(&(granted - left))
            {
                fields["TTL"] = granted.into();
            }
            fields.values_mut().for_each(normalize);
            for name in ["leases", "keys", "alarms", "errors"] {
                if let Some(Value::Array(values)) = fields.get_mut(name) {
                    values.sort_by_key(Value::to_string);
                }
            }
        }
        _ => {}
    }
}

/// A connection, which is opened again after the server has closed it.
pub(crate) struct Connection {
    address: SocketAddr,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, stream: None }
    }

    pub(crate) fn send(&mut self, post: &HttpRequest) -> Reply {
        self.try_send(post).unwrap_or_else(|| panic!("no reply to {post:?}"))
    }

    /// Returns `None` if the server does not run, or closes the connection before its reply.
    pub(crate) fn try_send(&mut self, post: &HttpRequest) -> Option<Reply> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => try_connect(self.address).ok()?,
        };
        let bytes = [post.head().as_bytes(), &post.body].concat();
        // A server may refuse a body and close the connection before it has received all of it.
        let _ = stream.get_mut().write_all(&bytes);
        let (mut reply, is_last) = read_head(&mut stream)?;
        let is_bodyless = post.method == "HEAD" || reply.status < 200 || reply.status == 204;
        if !is_bodyless {
            reply.body = read_body(&mut stream, &reply, is_last)?;
        }
        if !is_last {
            self.stream = Some(stream);
        }
        Some(reply)
    }
}

pub(crate) fn connect(address: SocketAddr) -> BufReader<TcpStream> {
    try_connect(address).unwrap()
}

fn try_connect(address: SocketAddr) -> std::io::Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(BufReader::new(stream))
}

/// Reads the head of a response. Returns it, and whether the connection ends after the response.
pub(crate) fn read_head(stream: &mut BufReader<TcpStream>) -> Option<(Reply, bool)> {
    loop {
        let first = read_line(stream)?;
        let status = first.split(' ').nth(1)?.parse().ok()?;
        let mut headers = Vec::new();
        loop {
            let line = read_line(stream)?;
            let Some((name, value)) = line.split_once(':') else { break };
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        if status == 100 {
            continue;
        }
        let reply = Reply { status, headers, body: Vec::new() };
        let is_last = reply.header("connection").is_some_and(|value| value == "close");
        return Some((reply, is_last));
    }
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Reads the body of a response, which ends with the connection if `is_last` and nothing else says
/// so.
pub(crate) fn read_body(
    stream: &mut BufReader<TcpStream>,
    reply: &Reply,
    is_last: bool,
) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    if reply.header("transfer-encoding") == Some("chunked") {
        while let Some(part) = read_chunk(stream) {
            body.extend(part);
        }
    } else if let Some(len) = reply.header("content-length") {
        body.resize(len.parse().ok()?, 0);
        stream.read_exact(&mut body).ok()?;
    } else if is_last {
        stream.read_to_end(&mut body).ok()?;
    }
    Some(body)
}

/// Returns the next chunk of a body, or `None` at the end.
pub(crate) fn read_chunk(stream: &mut BufReader<TcpStream>) -> Option<Vec<u8>> {
    let len = usize::from_str_radix(read_line(stream)?.trim(), 16).ok()?;
    let mut part = vec![0; len];
    stream.read_exact(&mut part).ok()?;
    read_line(stream)?;
    (len > 0).then_some(part)
}

fn read_line(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut line = String::new();
    stream.read_line(&mut line).ok().filter(|len| *len > 0)?;
    Some(line.trim_end().to_owned())
}
