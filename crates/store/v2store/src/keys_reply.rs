//! Replies of `/v2/keys`: status, headers and body.

use crate::keys_request::{KEYS_DIRECTORY, METHODS};
use crate::store::WriteResult;
use crate::{Error, Event, Found, RejectedRequest};

/// An HTTP response. The server adds the length of the body, and does not send the body in reply to
/// a HEAD request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeysReply {
    /// The status code.
    pub status: u16,
    /// The names and values of the headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Vec<u8>,
}

/// The state of a member in the headers of replies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberState {
    /// The id of the cluster.
    pub cluster_id: u64,
    /// The committed index of the log.
    pub raft_index: u64,
    /// The term of the leader.
    pub raft_term: u64,
}

impl MemberState {
    /// Returns the reply to a write. `without_nodes` is the field of the
    /// [`KeysRequest`](crate::KeysRequest).
    pub fn reply_to_write(&self, result: &WriteResult, without_nodes: bool) -> KeysReply {
        let event = match result {
            Ok(event) => event,
            Err(error) => return self.reply_to_error(error),
        };
        let status = if event.is_created() { 201 } else { 200 };
        let body = if without_nodes {
            event.to_json_without_value(KEYS_DIRECTORY)
        } else {
            event.to_json(KEYS_DIRECTORY)
        };
        self.success(status, event.index(), line(body))
    }

    /// Returns the reply to a read.
    pub fn reply_to_read(&self, result: &Result<Found, Error>) -> KeysReply {
        match result {
            Ok(found) => self.success(200, found.index(), line(found.to_json(KEYS_DIRECTORY))),
            Err(error) => self.reply_to_error(error),
        }
    }

    /// Returns the start of the reply to a watch, which is sent at once. `start_index` is that of
    /// the [`Watcher`](crate::Watcher). The body consists of [`event_line`]s.
    pub fn reply_to_watch(&self, start_index: u64) -> KeysReply {
        self.success(200, start_index, Vec::new())
    }

    /// Returns the reply to a request that failed, also by a missing permission or a timeout.
    pub fn reply_to_error(&self, error: &Error) -> KeysReply {
        KeysReply {
            status: error.code.http_status(),
            headers: vec![
                ("Content-Type", "application/json".to_owned()),
                self.cluster_id(),
                ("X-Etcd-Index", error.index.to_string()),
            ],
            body: line(error.to_json(KEYS_DIRECTORY)),
        }
    }

    /// Returns the reply to a request that is not executed.
    pub fn reply_to_rejected(&self, rejected: &RejectedRequest) -> KeysReply {
        match rejected {
            RejectedRequest::MalformedPath => {
                let mut reply = KeysReply::plain_text(400, "400 Bad Request");
                reply.headers.push(("Connection", "close".to_owned()));
                reply
            }
            RejectedRequest::Redirect { location, has_link } => {
                KeysReply::redirect(location, *has_link)
            }
            RejectedRequest::NotFound => {
                KeysReply::plain_text(404, "404 page not found\n").without_sniffing()
            }
            RejectedRequest::MethodNotAllowed => {
                let mut reply = KeysReply::plain_text(405, "Method Not Allowed\n");
                reply.headers.push(("Allow", METHODS.join(",")));
                reply.without_sniffing()
            }
            RejectedRequest::Invalid(error) => self.reply_to_error(error),
        }
    }

    fn success(&self, status: u16, index: u64, body: Vec<u8>) -> KeysReply {
        let headers = vec![
            ("Content-Type", "application/json".to_owned()),
            self.cluster_id(),
            ("X-Etcd-Index", index.to_string()),
            ("X-Raft-Index", self.raft_index.to_string()),
            ("X-Raft-Term", self.raft_term.to_string()),
        ];
        KeysReply { status, headers, body }
    }

    fn cluster_id(&self) -> (&'static str, String) {
        ("X-Etcd-Cluster-Id", format!("{:x}", self.cluster_id))
    }
}

impl KeysReply {
    fn plain_text(status: u16, text: &str) -> Self {
        let headers = vec![("Content-Type", "text/plain; charset=utf-8".to_owned())];
        Self { status, headers, body: text.into() }
    }

    /// Forbids browsers to guess another content type.
    fn without_sniffing(mut self) -> Self {
        self.headers.push(("X-Content-Type-Options", "nosniff".to_owned()));
        self
    }

    fn redirect(location: &str, has_link: bool) -> Self {
        let mut reply = Self { status: 301, ..Self::default() };
        reply.headers.push(("Location", escape_non_ascii(location)));
        if has_link {
            reply.headers.push(("Content-Type", "text/html; charset=utf-8".to_owned()));
            let link = location.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            let link = link.replace('"', "&#34;").replace('\'', "&#39;");
            reply.body = format!("<a href=\"{link}\">Moved Permanently</a>.\n\n").into();
        }
        reply
    }
}

/// Returns an event as a line in the reply to a watch.
pub fn event_line(event: &Event) -> Vec<u8> {
    line(event.to_json(KEYS_DIRECTORY))
}

fn line(mut json: Vec<u8>) -> Vec<u8> {
    json.push(b'\n');
    json
}

/// Percent-encodes what a header must not contain. etcd uses lower case here.
fn escape_non_ascii(text: &str) -> String {
    let escape = |byte: u8| match byte {
        0x80.. => format!("%{byte:x}"),
        _ => char::from(byte).to_string(),
    };
    text.bytes().map(escape).collect()
}
