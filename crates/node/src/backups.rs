//! The access of backups to a member: its applied entries, and images of its state.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use state::{Image, Views};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::driver::Driver;
use crate::raft_loop::Tap;
use crate::raft_loop::queue::Command;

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

    /// Sets the text that other members get for a target.
    pub fn set_role(self, target: &str, role: String) {
        let roles = &self.driver.context.backup_roles;
        roles.lock().unwrap_or_else(PoisonError::into_inner).insert(target.to_owned(), role);
    }

    /// Returns the texts of [`Backups::set_role`].
    pub fn roles(self) -> BTreeMap<String, String> {
        self.driver.context.backup_roles.lock().unwrap_or_else(PoisonError::into_inner).clone()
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
