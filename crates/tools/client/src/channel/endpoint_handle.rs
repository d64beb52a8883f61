//! One endpoint of a [`Channel`], for a caller that watches its health.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::runtime::Handle;

use super::{Channel, Inner, Subchannel, SubchannelState};
use crate::{Call, Error, Metadata};

/// An endpoint. Its calls share their connections with those of its channel.
#[derive(Debug)]
pub struct EndpointHandle {
    inner: Arc<Inner>,
    subchannel: Arc<Subchannel>,
}

impl Channel {
    /// Returns the current endpoints.
    pub fn endpoint_handles(&self) -> Vec<EndpointHandle> {
        let handle = |subchannel| EndpointHandle { inner: Arc::clone(&self.inner), subchannel };
        self.inner.subchannels().iter().cloned().map(handle).collect()
    }
}

impl EndpointHandle {
    /// Starts a call, and waits while there is no connection. For the runtime of the channel.
    pub async fn call(&self, path: &str, metadata: &Metadata) -> Result<Call, Error> {
        let only = || vec![Arc::clone(&self.subchannel)];
        let (_, connection) = Inner::pick(&self.inner, &Handle::current(), only).await;
        let call = connection.call(path, metadata, &self.inner.options).await;
        call.inspect_err(|_| self.subchannel.reset_connection(&connection))
    }

    /// Returns a handle for each connection of another runtime that has room for a call. A balancer
    /// can have led them to other members.
    pub fn other_connections(&self) -> Vec<Self> {
        let others = Vec::from_iter(self.subchannel.of_other_runtimes().values().cloned());
        let has_room = |it: &Arc<Subchannel>| it.open_connection().is_some_and(|it| it.has_room());
        let handle = |subchannel| Self { inner: Arc::clone(&self.inner), subchannel };
        others.into_iter().filter(has_room).map(handle).collect()
    }

    /// Returns a handle of the same endpoint that shares no connection with the channel.
    pub fn with_own_connection(&self) -> Self {
        let subchannel = Subchannel::new(self.subchannel.endpoint.clone());
        Self { inner: Arc::clone(&self.inner), subchannel }
    }

    /// Keeps the channel's new calls away from this endpoint, unless all are avoided.
    pub fn set_avoided(&self, is_avoided: bool) {
        self.subchannel.is_avoided.store(is_avoided, Ordering::Relaxed);
        self.inner.state_changed.notify_waiters();
    }

    /// Closes the connections of all runtimes, so that their calls fail.
    pub fn disconnect_all(&self) {
        let others = Vec::from_iter(self.subchannel.of_other_runtimes().values().cloned());
        others.iter().chain([&self.subchannel]).for_each(|subchannel| close(subchannel));
    }

    /// Closes only the connections of this handle.
    pub fn disconnect(&self) {
        close(&self.subchannel);
    }
}

fn close(subchannel: &Subchannel) {
    subchannel.earlier().clear();
    let mut state = subchannel.state();
    if matches!(*state, SubchannelState::Ready(_)) {
        *state = SubchannelState::Idle { failures: 0 };
    }
}

impl std::fmt::Display for EndpointHandle {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.subchannel.endpoint.fmt(out)
    }
}
