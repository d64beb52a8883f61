//! A connection of a server that stops.
//!
//! Most streams would not end by themselves. Clients reopen them at another member, or here after a
//! restart. Those that renew leases end last, when the stop waits for no other call (`open_calls`).
//! Finite streams, such as a snapshot, count as other calls.

use std::sync::Arc;
use std::task::Context;

use pintle_http2::StreamKey;
use pintle_proto::rpc::LEASE_KEEP_ALIVE;

use super::ConnectionLoop;
use crate::error;
use crate::grpc::call::{Call, CallState};
use crate::host::Host;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopPhase {
    Serving,
    /// The client was told to begin no further calls.
    Draining,
    /// All streams but those of renewals have ended.
    Renewing,
}

impl<IO, H: Host> ConnectionLoop<IO, H> {
    pub(super) fn is_stopping(&self) -> bool {
        self.stop_phase != StopPhase::Serving
    }

    /// Begins the next phase of the stop if the current one is over.
    pub(super) fn check_stop(&mut self) {
        while let Some((phase_end, poller)) = &mut self.stop
            && poller.poll(phase_end).is_ready()
        {
            match (self.stop_phase, self.host.open_calls()) {
                (StopPhase::Serving, _) => {
                    (self.stop_phase, *phase_end) = (StopPhase::Draining, self.host.stream_grace());
                    self.http2.drain();
                }
                (StopPhase::Draining, Some(calls)) => {
                    self.stop_phase = StopPhase::Renewing;
                    *phase_end = Box::pin(Arc::clone(calls).renewal_grace());
                    self.end_streams(|method| method != LEASE_KEEP_ALIVE.name);
                }
                (StopPhase::Draining, None) | (StopPhase::Renewing, _) => {
                    self.stop = None;
                    self.end_streams(|_| true);
                }
            }
        }
    }

    /// Makes a stop wait for this connection while it may have other calls than streams.
    pub(super) fn update_hold(&mut self, cx: &mut Context<'_>) {
        if !self.is_stopping() {
            return;
        }
        let has_calls = self.http2.accepts_streams()
            || self.http2.has_output()
            || self.http2.open_streams() > self.streams(|_| true).len();
        self.hold.update(cx, has_calls, self.transferred_bytes);
    }

    fn end_streams(&mut self, is_method: fn(&str) -> bool) {
        for key in self.streams(is_method) {
            self.finish_stream(key, Err(error::STOPPED));
        }
    }

    /// Returns the streams of these methods that would not end by themselves.
    fn streams(&mut self, is_method: fn(&str) -> bool) -> Vec<StreamKey> {
        let mut keys = self.calls.keys();
        keys.retain(|key| match self.calls.get(*key) {
            Some((Call { state: CallState::Stream { .. }, rpc: Some(rpc), .. }, _)) => {
                !rpc.is_finite_stream() && is_method(rpc.method)
            }
            _ => false,
        });
        keys
    }
}
