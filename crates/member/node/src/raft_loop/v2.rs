//! Requests of the v2 API.

use pintle_proto::etcdserverpb::{InternalRaftRequest, Request};
use pintle_state::{EntryId, Reply};

use super::{AppliedRequest, RaftLoop};
use crate::observability::slow_request_log::RequestTimings;

/// About how many expired nodes of the v2 API are removed by one log entry.
const EXPIRY_BATCH: usize = 1000;

impl RaftLoop {
    pub(super) fn apply_v2_request(&mut self, at: EntryId, request: &Request) {
        self.parts.snapshots.record_v2_request(at.index);
        let result = self.parts.state.apply_v2(at, request, self.context.environment.v2_time());
        let Some(pending) = self.proposals.take_pending(request.id()) else { return };
        if let Some(result) = result {
            let revision = self.parts.state.views().reader.current_revision();
            let (reply, timings) = (Reply::V2(result), RequestTimings::default());
            // The caller may have gone away.
            let _ = pending.answer.send(Ok(AppliedRequest { reply, revision, timings }));
        }
    }

    /// Proposes to remove expired nodes of the v2 API, unless that would stop another member.
    /// Returns whether there may be more than fit in one batch.
    pub(super) fn expire_v2_nodes(&mut self) -> bool {
        if self.context.v2_members.check_write().is_err() {
            return false;
        }
        let now = self.context.environment.v2_time();
        let Some(until) = self.parts.state.views().v2_tree.next_sync(now, EXPIRY_BATCH) else {
            return false;
        };
        let sync = Request {
            method: Some("SYNC".to_owned()),
            time: Some(until.0),
            ..pintle_state::empty_v2_request()
        };
        let v2 = Some(Box::new(sync));
        self.propose_as_leader(InternalRaftRequest { v2, ..Default::default() });
        true
    }
}
