//! The tasks that watch the disk of a member, and that get the answers for its
//! [supervisor](crate::supervisor).
//!
//! `stall` and `space` each have the guarantee of one task, and its decisions as pure code. The
//! tasks wait neither for the disk nor for the raft loop, so they go on during a stall.

mod space;
mod stall;

use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::context::Context;
use crate::driver::Driver;
use crate::supervisor::{CHECK_INTERVAL, DiskState};
use crate::{PeerError, PeerReport, Question};
pub(crate) use space::watch_space;
pub(crate) use stall::watch_stalls;

/// The interval at which the tasks look at the state of the member.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);

/// Gets the answers to the questions of the supervisor. Never returns.
pub(crate) async fn answer_questions(driver: &Arc<Driver>) {
    let (peers, mut asking) = (&driver.context.peers, JoinSet::new());
    loop {
        tokio::select! {
            () = peers.wait_for_questions() => {}
            Some(_) = asking.join_next() => {}
        }
        for question in peers.take_questions() {
            asking.spawn(answer(Arc::clone(driver), question));
        }
    }
}

async fn answer(driver: Arc<Driver>, question: Question) {
    let context = &*driver.context;
    match question {
        Question::Report(id) => {
            let asked_at = context.now();
            let report = timeout(CHECK_INTERVAL * 2, fetch_report(context, id)).await;
            context.supervisor().note_report(asked_at, id, report.ok().flatten());
        }
        Question::Read(id) => {
            let Some(read) = context.peers.get().map(|it| it.probe_read(id)) else { return };
            if let Ok(Ok(health)) = timeout(context.limits.election_timeout * 2, read).await {
                context.supervisor().note_read(context.now(), id, health.has_slow_disk);
            }
        }
        Question::OwnRead => {
            let is_served = driver.read_barrier().await.is_ok();
            context.supervisor().note_own_read(context.now(), is_served);
        }
        Question::Members(id) => {
            let Some(request) = context.peers.get().map(|it| it.members(id)) else { return };
            // After a failure, the next request of the candidate repeats the question.
            let Ok(members) = request.await else { return };
            let _ =
                driver.with_raft_loop(move |it| it.note_members_of_candidate(id, &members)).await;
        }
        Question::Machine { member, wait } => {
            let Some(transport) = context.peers.get() else { return };
            let has_answered = transport.probe_machine(member, wait).await.is_ok();
            let _ = driver.with_raft_loop(move |it| it.note_machine_probe(has_answered)).await;
        }
    }
}

/// A member that reports nothing about its disk, such as one of etcd, must serve a read instead, if
/// this one leads, and is sick or has a lower priority.
async fn fetch_report(context: &Context, id: u64) -> Option<PeerReport> {
    let (transport, status) = (context.peers.get()?, &context.member_status);
    let mut report = transport.report(id).await.ok()?;
    let may_hand_over = status.leader.read() == context.member_id
        && (status.disk_state() != DiskState::Healthy || report.priority > context.leader_priority);
    if report.has_slow_disk.is_none() && may_hand_over {
        report.has_slow_disk = match transport.probe_read(id).await {
            Ok(health) => Some(health.has_slow_disk),
            // etcd before 3.5 cannot be asked for a read.
            Err(PeerError::NotFound) => None,
            Err(_) => return None,
        };
    }
    Some(report)
}
