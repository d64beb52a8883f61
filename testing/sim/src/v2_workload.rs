//! Random requests to the key tree of the v2 API.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Random;
use pintle_proto::etcdserverpb::Request;

use pintle_state::V2Tree;
use pintle_v2store::UnixTime;

use crate::check::{V2Answer, V2Store, without_member};
use crate::violation::{CheckResult, Checker, ensure};

/// Longest TTL in seconds.
const MAX_TTL: u64 = 5;

/// A read of a file, or of a directory with everything below.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct V2Read {
    pub(crate) path: String,
    pub(crate) is_recursive: bool,
    /// Whether the state of the member suffices, which may be old.
    pub(crate) is_local: bool,
}

/// The result of a read.
#[derive(Debug, Clone)]
pub(crate) struct V2ReadResult {
    read: V2Read,
    /// The index of the store.
    pub(crate) index: u64,
    /// The reply without expirations, or the number of the error.
    reply: Result<String, u16>,
}

impl V2Read {
    /// Returns a read of all keys.
    pub(crate) fn all() -> Self {
        Self { path: "/1".to_owned(), is_recursive: true, is_local: true }
    }

    pub(crate) fn run(self, tree: &V2Tree) -> V2ReadResult {
        let reader = tree.reader();
        let reply = match reader.get(&self.path, self.is_recursive, UnixTime(0)) {
            Ok(found) => {
                let json = String::from_utf8_lossy(&found.to_json("/1")).into_owned();
                let json = without_member(&json, ",\"expiration\":");
                Ok(without_member(&json, ",\"ttl\":"))
            }
            Err(error) => Err(error.code.number()),
        };
        V2ReadResult { read: self, index: reader.index(), reply }
    }
}

impl V2ReadResult {
    /// Compares the reply with that of the model at the same index.
    pub(crate) fn check(&self, model: &V2Store) -> CheckResult {
        let expected = model.read(self.index, &self.read.path, self.read.is_recursive);
        ensure(self.reply == expected, Checker::Seen, || format!("{self:?}, expected {expected:?}"))
    }
}

/// Generates the requests of one client.
#[derive(Debug)]
pub(crate) struct V2Workload {
    random: Random,
    client: usize,
    made: u64,
    /// Modified index and value of each known file.
    known: BTreeMap<String, (u64, String)>,
}

impl V2Workload {
    pub(crate) fn new(random: Random, client: usize) -> Self {
        Self { random, client, made: 0, known: BTreeMap::new() }
    }

    /// Returns true for `times` of `of` calls.
    pub(crate) fn chance(&mut self, times: u64, of: u64) -> bool {
        self.random.chance(times, of)
    }

    /// Records the reply to a write.
    pub(crate) fn learn(&mut self, answer: &V2Answer) {
        if let Ok(event) = answer {
            self.known.remove(&event.key);
            if let Some(value) = &event.node.value {
                self.known.insert(event.key.clone(), (event.index(), value.clone()));
            }
        }
    }

    pub(crate) fn read(&mut self) -> V2Read {
        let path = match self.random.below(4) {
            0 => "/1".to_owned(),
            1 => "/1/q".to_owned(),
            _ => self.file(),
        };
        V2Read { path, is_recursive: self.chance(1, 2), is_local: self.chance(1, 4) }
    }

    /// Generates a write to a member whose wall clock shows `now`. Without `may_expire` it sets no
    /// TTL.
    pub(crate) fn write(&mut self, now: Duration, may_expire: bool) -> Request {
        self.made += 1;
        let value = format!("{}.{}", self.client, self.made);
        let mut request = Request {
            method: Some("PUT".to_owned()),
            path: Some(self.file().into()),
            val: Some(value.into()),
            ..pintle_state::empty_v2_request()
        };
        let mut has_ttl = self.chance(1, 4);
        match self.random.below(100) {
            0..20 => {}
            20..27 => request.prev_exist = Some(false),
            27..34 => request.prev_exist = Some(true),
            34..56 => self.add_condition(&mut request),
            56..68 => {
                request.method = Some("DELETE".to_owned());
                if self.chance(1, 2) {
                    self.add_condition(&mut request);
                }
            }
            68..73 => {
                request.method = Some("DELETE".to_owned());
                request.path = Some(self.directory().into());
                request.recursive = Some(self.chance(2, 3));
                request.dir = Some(self.chance(2, 3));
            }
            73..87 => {
                request.method = Some("POST".to_owned());
                request.path = Some("/1/q".into());
            }
            87..93 => {
                has_ttl = true;
                request.val = Some(Bytes::new());
                request.refresh = Some(true);
                request.prev_exist = self.chance(1, 2).then_some(true);
            }
            93..97 => {
                request.path = Some(self.directory().into());
                request.dir = Some(true);
            }
            _ => {
                request.path = Some(self.directory().into());
                request.val = Some(Bytes::new());
                request.prev_exist = Some(true);
            }
        }
        if has_ttl && may_expire {
            let end = now + Duration::from_secs(self.random.below(MAX_TTL + 1));
            request.expiration = Some(end.as_nanos() as i64);
        }
        request
    }

    /// Adds a condition that holds if nobody else has changed the file.
    fn add_condition(&mut self, request: &mut Request) {
        let Some(at) = self.known.len().checked_sub(1).map(|last| self.random.index(last + 1))
        else {
            request.prev_index = Some(1);
            return;
        };
        let Some((path, (index, value))) = self.known.iter().nth(at) else { return };
        request.path = Some(path.clone().into());
        let kind = self.random.below(8);
        if kind < 5 {
            request.prev_index = Some(index + u64::from(kind == 0));
        }
        if kind > 3 {
            request.prev_value = Some(value.clone().into());
        }
    }

    fn file(&mut self) -> String {
        match self.random.below(9) {
            at @ 0..5 => format!("/1/f{at}"),
            at => format!("{}/f{}", self.directory(), at % 2),
        }
    }

    fn directory(&mut self) -> String {
        ["/1/d0", "/1/d1", "/1/d1/e", "/1/q"][self.random.index(4)].to_owned()
    }
}
