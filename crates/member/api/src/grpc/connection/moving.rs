//! Makes gRPC clients move to other members while this one cannot serve them.
//!
//! gRPC libraries balance calls over the connections whose server has sent its SETTINGS frame. So
//! open connections get a GOAWAY, and new ones get that frame only when the member serves again.
//! A client that sends a request without waiting for the frame is served, as probes and Prometheus
//! do. So is `pintle ctl`, which must wait for it over TLS, and says so in its own settings.

use std::io;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::watch;

use super::ConnectionLoop;
use crate::error;
use crate::host::Host;
use crate::rpc::BoxFuture;

/// A client that sends more than this before its first request is served, too.
const MAX_HELD_BYTES: usize = 16 << 10;
const FRAME_HEADER_BYTES: usize = 9;
const HEADERS_FRAME: u8 = 1;
const SETTINGS_FRAME: u8 = 4;
/// The id of `SETTINGS_MAX_HEADER_LIST_SIZE`.
const HEADER_LIST_SIZE: [u8; 2] = [0, 6];

/// Waits while clients should move and this one does not insist. Adds its input to `received`,
/// which begins with the preface. Returns a future that completes when the next move begins.
pub(crate) async fn hold_back(
    io: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    moving: Option<watch::Receiver<bool>>,
) -> io::Result<BoxFuture<()>> {
    let Some(mut moving) = moving else { return Ok(Box::pin(std::future::pending())) };
    while *moving.borrow_and_update() && !insists(received) && received.len() < MAX_HELD_BYTES {
        tokio::select! {
            read = io.read_buf(received) => if read? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            },
            changed = moving.changed() => changed.map_err(io::Error::other)?,
        }
    }
    Ok(Box::pin(async move {
        while moving.changed().await.is_ok() {
            if *moving.borrow_and_update() {
                return;
            }
        }
        std::future::pending().await
    }))
}

/// Returns whether the first bytes of a connection have a request, or the setting of `pintle ctl`.
fn insists(received: &[u8]) -> bool {
    let wanted =
        [&HEADER_LIST_SIZE[..], &pintle_net::INSISTING_HEADER_LIST_SIZE.to_be_bytes()].concat();
    let mut at = pintle_http2::PREFACE.len();
    while let Some(&[high, middle, low, kind, ..]) = received.get(at..) {
        let start = at + FRAME_HEADER_BYTES;
        at = start + u32::from_be_bytes([0, high, middle, low]) as usize;
        let mut settings = received.get(start..at).unwrap_or_default().chunks(wanted.len());
        if kind == HEADERS_FRAME || kind == SETTINGS_FRAME && settings.any(|it| it == wanted) {
            return true;
        }
    }
    false
}

impl<IO, H: Host> ConnectionLoop<IO, H> {
    /// Sends the client away if a move has begun.
    pub(super) fn check_move(&mut self) {
        let Some((begun, poller)) = &mut self.next_move else { return };
        if poller.poll(begun).is_ready() {
            self.next_move = None;
            self.http2.drain();
            self.end_calls_if_moved();
        }
    }

    /// Ends the calls of a client that was sent away, so that it repeats them at another member.
    /// Those of the Maintenance service are about this member, and go on.
    pub(super) fn end_calls_if_moved(&mut self) {
        if self.next_move.is_some() {
            return;
        }
        for key in self.calls.keys() {
            // A stream that requires a leader ends with the error that its client waits for.
            self.poll_call(key);
            let rpc = self.calls.get(key).and_then(|(call, _)| call.rpc.as_ref());
            if rpc.is_some_and(|rpc| rpc.service != pintle_proto::rpc::STATUS.service) {
                self.end_call(key, error::TIMEOUT);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_found_behind_other_frames() {
        let settings = [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 1, 0, 1, 1, 1];
        let bytes = [pintle_http2::PREFACE, &settings, &[0, 0, 9, HEADERS_FRAME]].concat();
        assert!(insists(&bytes));
        assert!((0..bytes.len()).all(|len| !insists(&bytes[..len])));
    }

    #[tokio::test]
    async fn the_client_of_pintle_insists_in_its_settings() {
        let mut bytes =
            [pintle_http2::PREFACE, &[0, 0, 6, SETTINGS_FRAME, 0, 0, 0, 0, 0, 0, 6]].concat();
        bytes.extend(pintle_net::INSISTING_HEADER_LIST_SIZE.to_be_bytes());
        let (_sender, moving) = watch::channel(true);
        // A read would fail.
        let (mut io, mut received) = (tokio::io::empty(), BytesMut::from(&bytes[..]));
        assert!(hold_back(&mut io, &mut received, Some(moving.clone())).await.is_ok());
        received[bytes.len() - 1] ^= 1;
        assert!(hold_back(&mut io, &mut received, Some(moving)).await.is_err());
    }
}
