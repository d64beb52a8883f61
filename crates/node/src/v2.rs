//! The v2 API: writes, reads and watches of its key tree.

pub(crate) mod member_stats;
mod support_check;

use proto::etcdserverpb::{InternalRaftRequest, Request};
use state::Reply;
use v2store::{MemberState, Reader, Stats, UnixTime, WatchRequest, Watcher, WriteResult};

use crate::{Error, Node};

impl Node {
    /// Returns whether this member serves the v2 API.
    pub fn is_v2_enabled(&self) -> bool {
        self.context.v2_members.is_enabled
    }

    /// Replicates a write of the v2 API, and returns its result once it is applied. Refuses it if
    /// it would stop another member.
    pub async fn propose_v2(&self, request: Request) -> Result<WriteResult, Error> {
        self.context.v2_members.check_write()?;
        let v2 = Some(Box::new(request));
        match self.propose(InternalRaftRequest { v2, ..Default::default() }).await? {
            (Reply::V2(result), _) => Ok(result),
            _ => Err(Error::UnknownMethod),
        }
    }

    /// Returns the key tree of this member. It may lack the newest writes, unless
    /// [`Node::read_barrier`] was called before.
    pub fn v2_reader(&self) -> Reader {
        self.shared.v2_tree.reader()
    }

    /// Begins a watch of the key tree of this member.
    pub fn watch_v2(&self, request: WatchRequest<'_>) -> Result<Watcher, v2store::Error> {
        self.context.metrics.v2().watch_requests.inc();
        self.shared.v2_tree.watch(request)
    }

    /// Returns the numbers of v2 requests.
    pub fn v2_stats(&self) -> Stats {
        self.shared.v2_tree.stats()
    }

    /// Returns the wall clock time, from which TTLs of the v2 API are counted.
    pub fn v2_time(&self) -> UnixTime {
        self.context.environment.v2_time()
    }

    /// Returns the state of this member for the headers of v2 replies.
    pub fn v2_member_state(&self) -> MemberState {
        MemberState {
            cluster_id: self.context.cluster_id,
            raft_index: self.context.member_status.committed.read(),
            raft_term: self.context.member_status.term.read(),
        }
    }
}
