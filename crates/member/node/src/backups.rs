//! The access of backups to a member: its applied entries, images of its state, and the decisions
//! of its supervisor.

use std::time::Duration;

use pintle_state::{Image, Views};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::driver::Driver;
use crate::raft_loop::Tap;
use crate::raft_loop::queue::Command;
use crate::{BackupEvent, BackupHealth, BackupTargetId};

/// The handle for backups.
#[derive(Clone, Copy)]
pub struct Backups<'a> {
    driver: &'a Driver,
}

/// An image of the state that is taken at the next commit of the db file.
#[derive(Debug)]
pub struct PendingImage(oneshot::Receiver<Image>);

impl<'a> Backups<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { driver }
    }

    /// Has the next step make a tap from the current state, and use it from then on.
    pub fn set_tap(self, make_tap: impl FnOnce(&Views) -> Tap + Send + 'static) {
        self.send(Command::Call(Box::new(|raft_loop| raft_loop.set_tap(make_tap))));
    }

    /// Asks for an image of the state.
    pub fn request_image(self) -> PendingImage {
        let (command, image) = PendingImage::new();
        self.send(command);
        image
    }

    /// Returns the index of the last applied entry, which the tap has got by then.
    pub fn applied(self) -> u64 {
        self.driver.context.member_status.applied.read()
    }

    /// Adds a target that all members know by the name `place`. If it is shared, one of them
    /// uploads for all.
    pub fn add_target(
        self,
        place: String,
        is_shared: bool,
        log_interval: Duration,
    ) -> BackupTargetId {
        let context = &self.driver.context;
        let target =
            context.supervisor().add_backup_target(context.now(), place, is_shared, log_interval);
        // A member that is stopped at once makes a backup, too.
        context.supervise(|| self.driver.views());
        target
    }

    /// Tells the supervisor what has happened at a target.
    pub fn note(self, target: BackupTargetId, event: BackupEvent) {
        self.driver.context.supervisor().note_backup_event(target, event);
    }

    /// Returns whether this member is to upload to a target.
    pub fn uploads(self, target: BackupTargetId) -> bool {
        self.driver.context.supervisor().uploads(target)
    }

    /// Returns how far a restore from a target is known to get.
    pub fn health(self, target: BackupTargetId) -> BackupHealth {
        self.driver.context.supervisor().backup_health(target)
    }

    /// Returns whether this member is to begin a new run. Each order is returned once.
    pub fn take_new_run(self, target: BackupTargetId) -> bool {
        self.driver.context.supervisor().take_new_run(target)
    }

    /// Returns whether this member is to prune a target now. Each order is returned once.
    pub fn take_prune(self, target: BackupTargetId) -> bool {
        self.driver.context.supervisor().take_prune(target)
    }

    fn send(self, command: Command) {
        self.driver.queue.push_command(command);
        self.driver.context.wake();
    }
}

impl PendingImage {
    /// Returns the command that asks for an image, and the place of its result.
    pub(crate) fn new() -> (Command, Self) {
        let (sender, image) = oneshot::channel();
        (Command::Call(Box::new(|raft_loop| raft_loop.request_image(sender))), Self(image))
    }

    /// Returns the image of a request once there is one, and forgets the request then. It makes one
    /// if there is none.
    pub fn poll(pending: &mut Option<Self>, request: impl FnOnce() -> Self) -> Option<Image> {
        let received = pending.get_or_insert_with(request).0.try_recv();
        if !matches!(received, Err(TryRecvError::Empty)) {
            *pending = None;
        }
        received.ok()
    }
}
