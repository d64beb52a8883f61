//! Calls that only the leader can answer, and that can be repeated.

use crate::context::Context;
use crate::{Error, PeerError, PeerResponse, PeerTransport};

impl Context {
    /// Runs `here` if this member leads, and else sends a request to the leader with `forward`.
    /// `result` converts the response; if it returns `None`, the call is repeated at the next tick.
    ///
    /// The call is repeated at once when another member leads: one that is frozen or cut off
    /// neither responds nor closes its connections. There is no time limit, except at a serving
    /// learner that is cut off.
    pub(crate) async fn call_leader<T, R, F: Future<Output = Result<T, Error>>>(
        &self,
        here: impl Fn() -> F,
        forward: impl Fn(&dyn PeerTransport, u64) -> PeerResponse<R>,
        result: impl Fn(Result<R, PeerError>) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        let status = &self.member_status;
        while !status.stopped.is_set() {
            if status.cut_off.is_set() {
                return Err(Error::NoLeader);
            }
            let leader = status.leader.read();
            if leader == self.member_id {
                match here().await {
                    Err(Error::NotPrimary | Error::NotLeader) => {}
                    outcome => return outcome,
                }
            } else if let Some(peers) = self.peers.get().filter(|_| leader != 0) {
                let response = tokio::select! {
                    biased;
                    response = forward(&**peers, leader) => response,
                    () = status.wait_leader_other_than(leader) => continue,
                };
                if let Some(outcome) = result(response) {
                    return outcome;
                }
            }
            tokio::select! {
                biased;
                () = status.wait_leader_other_than(leader) => {}
                () = status.ticked.notified() => {}
            }
        }
        Err(Error::Stopped)
    }
}
