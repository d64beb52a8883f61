//! Calls that get their line in the audit log when they end.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use pintle_node::Node;
use tokio::time::Instant;

use super::{Audit, AuditedCall, SharedEffects};
use crate::status::Status;

/// The audit log of a member, once it is set.
pub(crate) type AuditSlot = Arc<OnceLock<Audit>>;

/// The name of the user who has sent a call, once it is known.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditedUser(Arc<OnceLock<Arc<str>>>);

impl AuditedUser {
    pub(crate) fn set(&self, name: impl Into<Arc<str>>) {
        // A call has one user.
        let _ = self.0.set(name.into());
    }
}

/// A running call that gets a line in the audit log when this is dropped.
pub(crate) struct RunningCall<'a> {
    audit: &'a Audit,
    /// The source of the wall clock time.
    node: &'a Node,
    pub(crate) service: &'static str,
    method: &'static str,
    remote: Option<SocketAddr>,
    user: AuditedUser,
    /// See [`AuditedCall::request`].
    request: Option<Bytes>,
    /// `None` if the client gave up.
    outcome: Option<Result<(), Status>>,
    pub(crate) effects: SharedEffects,
    begun: Instant,
}

impl<'a> RunningCall<'a> {
    pub(crate) fn new(
        audit: &'a Audit,
        node: &'a Node,
        service: &'static str,
        method: &'static str,
        remote: Option<SocketAddr>,
        user: AuditedUser,
        request: Option<Bytes>,
    ) -> Self {
        let (effects, begun) = (SharedEffects::default(), Instant::now());
        Self { audit, node, service, method, remote, user, request, outcome: None, effects, begun }
    }

    /// Writes the line of a call that has an outcome.
    pub(crate) fn end(mut self, outcome: Result<(), Status>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        self.audit.record(&AuditedCall {
            service: self.service,
            method: self.method,
            remote: self.remote,
            user: self.user.0.get().map(|name| &**name),
            request: self.request.as_ref(),
            outcome: self.outcome.as_ref(),
            effects: Some(&self.effects.lock()),
            started: self.node.wall_clock().saturating_sub(took),
            took,
        });
    }
}
