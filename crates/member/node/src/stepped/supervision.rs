//! The steps, questions and decisions of the supervisor.

use std::collections::BTreeSet;
use std::time::Duration;

use pintle_proto::etcdserverpb::Member;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::Stepped;
use crate::raft_loop::RaftLoop;
use crate::raft_loop::queue::Command;
use crate::{BackupEvent, BackupHealth, BackupTargetId, PeerReport, Question};

impl Stepped {
    /// Runs the step of the supervisor that a running member takes ten times a second.
    pub fn supervise(&mut self) {
        let read = self.own_read.as_mut().map(oneshot::Receiver::try_recv);
        if let Some(read) = read.filter(|read| !matches!(read, Err(TryRecvError::Empty))) {
            self.own_read = None;
            self.context.supervisor().note_own_read(self.context.now(), read == Ok(Ok(())));
        }
        self.context.member_status.serves.set(true);
        self.context.supervise(|| self.views());
    }

    /// Returns the questions of the supervisor since the last call. The next step begins the read
    /// of [`Question::OwnRead`], so that one needs no answer from the caller.
    pub fn take_questions(&mut self) -> BTreeSet<Question> {
        let questions = self.context.peers.take_questions();
        if questions.contains(&Question::OwnRead) {
            let (read, result) = oneshot::channel();
            self.own_read = Some(result);
            self.input.reads.push(read);
        }
        questions
    }

    /// Returns the report of this member for the supervisors of the others.
    pub fn report(&self) -> PeerReport {
        self.context.report(self.views())
    }

    /// Takes the report of another member; `None` if that has not answered.
    pub fn note_report(&self, id: u64, report: Option<PeerReport>) {
        self.context.supervisor().note_report(self.context.now(), id, report);
    }

    /// Queues the answer to [`Question::Members`] for the next step.
    pub fn note_members(&mut self, id: u64, members: Vec<Member>) {
        let note = move |it: &mut RaftLoop| it.note_members_of_candidate(id, &members);
        self.input.commands.push(Command::Call(Box::new(note)));
    }

    /// Queues the answer to [`Question::Machine`] for the next step.
    pub fn note_machine(&mut self, has_answered: bool) {
        let note = move |it: &mut RaftLoop| it.note_machine_probe(has_answered);
        self.input.commands.push(Command::Call(Box::new(note)));
    }

    /// Notes that another member with a healthy disk has served a read.
    pub fn note_read(&self, id: u64) {
        self.context.supervisor().note_read(self.context.now(), id, false);
    }

    /// Returns whether this member sends its clients away.
    pub fn moves_clients(&self) -> bool {
        *self.context.member_status.moves_clients().borrow()
    }

    /// See [`Backups::add_target`](crate::Backups::add_target).
    pub fn add_backup_target(&self, is_shared: bool, log_interval: Duration) -> BackupTargetId {
        let now = self.context.now();
        self.context.supervisor().add_backup_target(now, String::new(), is_shared, log_interval)
    }

    /// Tells the supervisor what has happened at a target.
    pub fn note_backup_event(&self, target: BackupTargetId, event: BackupEvent) {
        self.context.supervisor().note_backup_event(target, event);
    }

    /// Returns how far a restore from a target is known to get.
    pub fn backup_health(&self, target: BackupTargetId) -> BackupHealth {
        self.context.supervisor().backup_health(target)
    }

    /// Returns whether this member is to upload to a target.
    pub fn uploads(&self, target: BackupTargetId) -> bool {
        self.context.supervisor().uploads(target)
    }
}
