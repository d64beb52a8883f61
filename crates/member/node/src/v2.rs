//! The v2 API: writes, reads and watches of its key tree.

pub(crate) mod member_stats;
mod support_check;

use pintle_proto::etcdserverpb::{InternalRaftRequest, Request};
use pintle_state::Reply;
use pintle_v2store::{MemberState, Reader, Stats, UnixTime, WatchRequest, Watcher, WriteResult};

use crate::Error;
use crate::context::Context;
use crate::driver::Driver;

/// The handle for the v2 API.
#[derive(Clone, Copy)]
pub struct V2<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> V2<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns whether this member serves the v2 API.
    pub fn is_enabled(self) -> bool {
        self.context.v2_members.is_enabled
    }

    /// Replicates a write of the v2 API, and returns its result once it is applied. Refuses it if
    /// it would stop another member.
    pub async fn propose(self, request: Request) -> Result<WriteResult, Error> {
        let request = InternalRaftRequest { v2: Some(Box::new(request)), ..Default::default() };
        match crate::writes::propose(self.driver, request.into()).await? {
            (Reply::V2(result), _) => Ok(result),
            _ => Err(Error::UnknownMethod),
        }
    }

    /// Returns the key tree of this member. It may lack the newest writes, unless
    /// [`Node::read_barrier`](crate::Node::read_barrier) was called before.
    pub fn reader(self) -> Reader {
        self.driver.v2_tree.reader()
    }

    /// Begins a watch of the key tree of this member.
    pub fn watch(self, request: WatchRequest<'_>) -> Result<Watcher, pintle_v2store::Error> {
        self.context.metrics.v2().watch_requests.inc();
        self.driver.v2_tree.watch(request)
    }

    /// Returns the numbers of v2 requests.
    pub fn stats(self) -> Stats {
        self.driver.v2_tree.stats()
    }

    /// Returns the wall clock time, from which TTLs of the v2 API are counted.
    pub fn time(self) -> UnixTime {
        self.context.environment.v2_time()
    }

    /// Returns the state of this member for the headers of v2 replies.
    pub fn member_state(self) -> MemberState {
        MemberState {
            cluster_id: self.context.cluster_id,
            raft_index: self.context.member_status.committed.read(),
            raft_term: self.context.member_status.term.read(),
        }
    }
}
