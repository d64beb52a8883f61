//! The tasks that watch the disk of a member and whether it can serve its clients, and that ask the
//! other members for the [supervisor](crate::supervisor).
//!
//! `stall`, `move_clients` and `space` each have the guarantee of one task, and its decisions as
//! pure code. They wait neither for the disk nor for the raft loop, so they go on during a stall.

mod move_clients;
mod space;
mod stall;

use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::context::member_status::DiskState;
use crate::driver::Driver;
use crate::raft_loop::RaftLoop;
use crate::raft_loop::queue::Command;
use crate::supervisor::CHECK_INTERVAL;
use crate::{PeerError, PeerReport, PeerTransport};
pub(crate) use move_clients::move_clients_while_unavailable;
pub(crate) use space::watch_space;
pub(crate) use stall::watch_stalls;

/// The interval at which the tasks look at the state of the member.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);

/// Gets the reports that the supervisor asks for. Never returns.
pub(crate) async fn fetch_reports(driver: &Driver) {
    let (context, mut requests) = (&driver.context, JoinSet::new());
    loop {
        tokio::select! {
            () = context.peers.wait_for_report_request() => {}
            Some(finished) = requests.join_next() => {
                let Ok((asked_at, id, report)) = finished else { continue };
                let note = move |it: &mut RaftLoop| it.note_report(asked_at, id, report);
                driver.queue.push_command(Command::Call(Box::new(note)));
            }
        }
        let Some(transport) = context.peers.get() else { continue };
        for id in context.peers.take_report_requests() {
            let is_sick = context.member_status.disk_state() != DiskState::Healthy;
            let report = fetch_report(Arc::clone(transport), id, is_sick, context.leader_priority);
            let (report, asked_at) = (timeout(CHECK_INTERVAL * 2, report), context.now());
            requests.spawn(async move { (asked_at, id, report.await.ok().flatten()) });
        }
    }
}

/// A member that reports nothing about its disk, such as one of etcd, must serve a read instead, if
/// this leader is sick or has a lower priority.
async fn fetch_report(
    transport: Arc<dyn PeerTransport>,
    id: u64,
    is_sick: bool,
    own_priority: i64,
) -> Option<PeerReport> {
    let mut report = transport.report(id).await.ok()?;
    if report.has_slow_disk.is_none() && (is_sick || report.priority > own_priority) {
        report.has_slow_disk = match transport.probe_read(id).await {
            Ok(health) => Some(health.has_slow_disk),
            // etcd before 3.5 cannot be asked for a read.
            Err(PeerError::NotFound) => None,
            Err(_) => return None,
        };
    }
    Some(report)
}
