//! The response to a watch.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use pintle_env::Unpoisoned as _;
use pintle_v2store::{Event, Watcher, event_line};

use super::V2Api;
use crate::rpc::BoxFuture;
use crate::watch_limits::CountedStream;

/// Maximum size of a part of the body. A connection takes the next part when the client has read
/// most of the ones before.
const PART_BYTES: usize = 64 << 10;

/// The events of a watch, one line each. It ends with the watch, with the connection, or when the
/// member stops.
pub(super) struct WatchBody {
    lines: Arc<EventLines>,
    watcher: Watcher,
    _counted: CountedStream,
    /// The end of the last line.
    unsent: Bytes,
    client_gone: Option<BoxFuture<()>>,
    stop: BoxFuture<()>,
}

impl WatchBody {
    pub(super) fn new(
        api: &V2Api,
        watcher: Watcher,
        counted: CountedStream,
        client_gone: Option<BoxFuture<()>>,
    ) -> Self {
        let (lines, node, mut stop) =
            (Arc::clone(&api.event_lines), api.node.clone(), api.stop.clone());
        let stop = Box::pin(async move {
            // A dropped sender also means that the member has stopped.
            let _ = stop.wait_for(|stop| *stop).await;
            node.status().stream_grace().await;
        });
        Self { lines, watcher, _counted: counted, unsent: Bytes::new(), client_gone, stop }
    }

    /// Returns whether the client has gone or the member stops.
    fn is_cancelled(&mut self, cx: &mut Context<'_>) -> bool {
        let client_gone = self.client_gone.as_mut();
        client_gone.is_some_and(|gone| gone.as_mut().poll(cx).is_ready())
            || self.stop.as_mut().poll(cx).is_ready()
    }
}

impl Body for WatchBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        if self.unsent.is_empty() {
            self.unsent = match self.watcher.poll_next(cx) {
                Poll::Ready(Some(event)) => self.lines.line(&event),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending if self.is_cancelled(cx) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            };
        }
        let len = self.unsent.len().min(PART_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.unsent.split_to(len)))))
    }
}

/// The line of the last event. All clients that wait for the event share it, however large it is
/// and however slowly they read.
#[derive(Debug, Default)]
pub(super) struct EventLines {
    last: Mutex<(Weak<Event>, Bytes)>,
}

impl EventLines {
    fn line(&self, event: &Arc<Event>) -> Bytes {
        let mut last = self.last.lock().unpoisoned();
        if last.0.as_ptr() != Arc::as_ptr(event) {
            *last = (Arc::downgrade(event), event_line(event).into());
        }
        last.1.clone()
    }
}
