//! Recognizes a copy of a member's machine, which has the same id and calls from elsewhere.
//!
//! The guarantee: while a member is connected and answers at its peer URL, no other pintle process
//! gets its streams or sends messages in its name. A member that has restarted is never refused.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http::HeaderMap;

use crate::transport::Shared;
use crate::{headers, member_status};

/// The longest delay of a member that has restarted, if its old connections are still open.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// Returns whether a request is from a new process, while the sender's previous one still answers.
pub(crate) async fn is_from_copy(shared: &Shared, request: &HeaderMap) -> bool {
    let id = |name| headers::get_id(request, &name);
    let peer = id(headers::SERVER_FROM).and_then(|sender| shared.peer(sender));
    let peer = peer.filter(|_| id(headers::CLUSTER_ID) == Some(shared.identity.cluster_id));
    let Some((peer, process_id)) = peer.zip(id(headers::PROCESS)) else { return false };
    let previous = peer.process_id.load(Ordering::Relaxed);
    if previous != process_id && previous != 0 && peer.is_reached() {
        let dialer = &shared.identity.dialer;
        let status = member_status::fetch(dialer, &peer.url(), None, ANSWER_TIME).await;
        if matches!(status, Ok(Some(status)) if status.process_id == previous) {
            return true;
        }
    }
    peer.process_id.store(process_id, Ordering::Relaxed);
    false
}
