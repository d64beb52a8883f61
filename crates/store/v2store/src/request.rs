//! Replicated requests of the v2 API.

use std::borrow::Cow;

use pintle_proto::etcdserverpb::Request;

use crate::original_key::OriginalNames;
use crate::store::WriteResult;
use crate::{Condition, DeleteScope, Error, Found, NewNode, Store, Ttl, UnixTime};

/// The result of a replicated request.
#[derive(Debug)]
pub enum Applied {
    /// The reply to a write.
    Write(WriteResult),
    /// The reply to a read with `quorum=true`.
    Read(Result<Found, Error>),
    /// Overdue nodes were removed. The request has no reply.
    Expired,
    /// The method is unknown. etcd ignores the request.
    UnknownMethod,
}

/// The strings of a request. Invalid UTF-8 is replaced, as etcd does when it shows a value.
struct Strings<'a> {
    path: Cow<'a, str>,
    value: Cow<'a, str>,
    prev_value: Cow<'a, str>,
}

impl Store {
    /// Applies a request from the log. `now` is the wall clock of this member, which only
    /// determines the `ttl` in replies and events.
    ///
    /// The caller handles the requests with which old members publish themselves and set the
    /// cluster version.
    pub fn apply(&mut self, request: &Request, now: UnixTime) -> Applied {
        let strings = Strings {
            path: String::from_utf8_lossy(request.path()),
            value: String::from_utf8_lossy(request.val()),
            prev_value: String::from_utf8_lossy(request.prev_value()),
        };
        let path = &*strings.path;
        let original_names = OriginalNames::before(&self.root, request);
        let applied = match request.method() {
            "PUT" => self.apply_put(request, &strings, now),
            "POST" => {
                let (node, ttl) = (new_node(request, &strings), ttl(request));
                Applied::Write(self.create_in_order(path, node, ttl.expiration, now))
            }
            "DELETE" => Applied::Write(match condition(request, &strings) {
                Some(condition) => self.compare_and_delete(path, condition, now),
                None => self.delete(path, delete_scope(request), now),
            }),
            "QGET" => Applied::Read(self.reader().get(path, request.recursive(), now)),
            "SYNC" => {
                self.expire(UnixTime(request.time()), now);
                Applied::Expired
            }
            _ => Applied::UnknownMethod,
        };
        if let (Some(names), Applied::Write(Ok(_))) = (original_names, &applied) {
            names.record(&mut self.root, request);
        }
        applied
    }

    fn apply_put(&mut self, request: &Request, strings: &Strings<'_>, now: UnixTime) -> Applied {
        let (path, value, ttl) = (&*strings.path, &*strings.value, ttl(request));
        let node = new_node(request, strings);
        Applied::Write(match (request.prev_exist, condition(request, strings)) {
            (Some(false), _) => self.create(path, node, ttl.expiration, now),
            (_, Some(condition)) => self.compare_and_swap(path, condition, value, ttl, now),
            (Some(true), None) => self.update(path, value, ttl, now),
            (None, None) => self.set(path, node, ttl, now),
        })
    }
}

fn new_node<'a>(request: &Request, strings: &'a Strings<'_>) -> NewNode<'a> {
    if request.dir() { NewNode::Directory } else { NewNode::File(&strings.value) }
}

fn ttl(request: &Request) -> Ttl {
    let expiration = Some(request.expiration()).filter(|nanos| *nanos != 0).map(UnixTime);
    Ttl { expiration, is_refresh: request.refresh() }
}

fn condition<'a>(request: &Request, strings: &'a Strings<'_>) -> Option<Condition<'a>> {
    let condition = Condition { value: &strings.prev_value, index: request.prev_index() };
    (condition != Condition::default()).then_some(condition)
}

fn delete_scope(request: &Request) -> DeleteScope {
    match (request.recursive(), request.dir()) {
        (true, _) => DeleteScope::Recursive,
        (false, true) => DeleteScope::EmptyDirectory,
        (false, false) => DeleteScope::File,
    }
}
