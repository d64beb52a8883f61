//! Lets the connections of clients wait while the member starts.
//!
//! The guarantee: as in etcd, a client gets neither a TLS handshake nor a reply until the member is
//! ready. Nothing that it has sent is executed if it has left by then. Only a request for the
//! metrics goes on at once, so that `diagnose` can tell a member without a quorum from one that
//! hangs. With TLS, it must announce itself before the handshake.

use std::time::Duration;

use pintle_net::{PROBE_PROTOCOL, Stream};
use tokio::sync::watch;
use tokio::time::sleep;

/// The beginning of the only request that a member answers while it starts.
pub(crate) const METRICS_REQUEST: &[u8] = b"GET /metrics ";
/// A connection that has sent this much is closed. Once the kernel's buffer is full, the end of a
/// connection waits behind its unread bytes, so we would not see the client leave.
const MAX_WAITING_BYTES: usize = 32 << 10;
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
/// The kernel gives no sign of further bytes behind unread ones, so we look with growing pauses.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The requests that a connection may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Full,
    /// One request for the metrics.
    Metrics,
}

/// Waits until a connection may go on, and reads nothing. Returns `None` if the client leaves.
pub(crate) async fn wait(stream: &Stream, mut is_held: watch::Receiver<bool>) -> Option<Admission> {
    let mut pause = FIRST_PAUSE;
    while *is_held.borrow_and_update() {
        if is_probe(stream)? {
            return Some(Admission::Metrics);
        }
        tokio::select! {
            changed = is_held.changed() => changed.ok().and(is_probe(stream))?,
            () = sleep(pause) => false,
        };
        pause = LONGEST_PAUSE.min(2 * pause);
    }
    Some(Admission::Full)
}

/// Returns whether the bytes so far are those of a probe; `None` if the connection is to end.
fn is_probe(stream: &Stream) -> Option<bool> {
    let (mut buffer, protocol) = ([0; MAX_WAITING_BYTES], PROBE_PROTOCOL.as_bytes());
    match stream.peek_while_open(&mut buffer).ok()? {
        bytes if bytes.len() == MAX_WAITING_BYTES => None,
        [TLS_HANDSHAKE_RECORD, hello @ ..] => Some(
            hello
                .windows(protocol.len() + 1)
                .any(|name| usize::from(name[0]) == protocol.len() && name.ends_with(protocol)),
        ),
        bytes => Some(bytes.starts_with(METRICS_REQUEST)),
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn a_connection_whose_end_could_go_unseen_is_closed() {
        let (is_held, (mut client, server)) =
            (watch::Sender::new(true), UnixStream::pair().unwrap());
        client.write_all(&vec![b'x'; MAX_WAITING_BYTES]).await.unwrap();
        assert_eq!(wait(&Stream::Unix(server), is_held.subscribe()).await, None);
    }

    #[tokio::test]
    async fn a_request_waits_unread_and_is_dropped_if_its_client_has_left() {
        for leaves in [false, true] {
            let (is_held, (mut client, server)) =
                (watch::Sender::new(true), UnixStream::pair().unwrap());
            client.write_all(&[b'x'; 20_000]).await.unwrap();
            let mut server = Stream::Unix(server);
            {
                let mut waiting = pin!(wait(&server, is_held.subscribe()));
                assert_eq!(waiting.as_mut().now_or_never(), None);
                if leaves {
                    drop(client);
                    assert_eq!(waiting.await, None);
                    continue;
                }
                is_held.send_replace(false);
                assert_eq!(waiting.await, Some(Admission::Full));
            }
            server.read_exact(&mut [0; 20_000]).await.unwrap();
        }
    }
}
