//! Streams to another member, which that member requests.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::body::Frame;
use pintle_env::Unpoisoned as _;
use pintle_node::OutgoingStream;
use pintle_proto::raftpb::Message;
use prometheus::IntCounter;
use tokio::time::{Instant, Sleep};

use crate::append_counter::AppendCounter;
use crate::codec::{Encoder, StreamType};
use crate::served_connection::ServedConnection;

/// Upper limit of queued messages; more are dropped.
const MAX_QUEUED_MESSAGES: usize = 4096;
/// Interval of heartbeats on an idle stream: a third of the shortest read timeout that other
/// members may have, whatever this member's own timeouts are.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(1667);
/// Size at which a chunk is sent; further messages go into the next one.
const CHUNK_BYTES: usize = 1 << 20;
/// The size of the messages up to which their sender writes them itself.
const MAX_INLINE_BYTES: usize = 16 << 10;
const MAX_INLINE_MESSAGES: usize = 4;
/// Streams that end within this time of each other count as one loss. A proxy may cut them all.
const FLAP_INTERVAL: Duration = Duration::from_millis(500);

/// The queue of messages for one type of stream to one member. It outlives the connections.
#[derive(Debug)]
pub(crate) struct StreamWriter {
    stream_type: StreamType,
    sent_bytes: IntCounter,
    /// Missing if appends are not counted.
    append_counter: Option<Arc<AppendCounter>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    queue: VecDeque<Box<Message>>,
    /// Id of the connected stream; 0 if there is none.
    current_stream_id: u64,
    last_stream_id: u64,
    /// The kind of the connected stream.
    stream: Option<OutgoingStream>,
    /// The end of the last stream, and of the last one that has lasted.
    ended_at: Option<Instant>,
    missing_since: Instant,
    waker: Option<Waker>,
    connection: Option<Arc<ServedConnection>>,
}

/// The result of [`StreamWriter::push`].
#[derive(Debug, PartialEq)]
pub(crate) enum PushResult {
    Queued,
    /// There is no stream that may carry the message, which this contains.
    NoStream(Box<Message>),
    /// The queue is full, and the message was dropped.
    QueueFull,
}

impl StreamWriter {
    pub(crate) fn new(
        stream_type: StreamType,
        sent_bytes: IntCounter,
        append_counter: Option<Arc<AppendCounter>>,
    ) -> Self {
        let state = Mutex::new(State {
            queue: VecDeque::new(),
            current_stream_id: 0,
            last_stream_id: 0,
            stream: None,
            ended_at: None,
            missing_since: Instant::now(),
            waker: None,
            connection: None,
        });
        Self { stream_type, sent_bytes, append_counter, state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }

    /// Queues a message for the stream. Call [`StreamWriter::wake`] after the last message of a
    /// batch.
    pub(crate) fn push(&self, message: Box<Message>) -> PushResult {
        let mut state = self.state();
        // The queue ends with its stream, so no other program can get the message.
        if !state.stream.is_some_and(|stream| stream.may_carry(&message)) {
            return PushResult::NoStream(message);
        }
        if state.queue.len() >= MAX_QUEUED_MESSAGES {
            return PushResult::QueueFull;
        }
        state.queue.push_back(message);
        PushResult::Queued
    }

    pub(crate) fn stream(&self) -> OutgoingStream {
        let state = self.state();
        state.stream.unwrap_or_else(|| OutgoingStream::MissingFor(state.missing_since.elapsed()))
    }

    /// Returns whether a stream is connected.
    pub(crate) fn is_attached(&self) -> bool {
        self.state().current_stream_id != 0
    }

    /// Has the queued messages written: on this thread if they are small, and `may_write` is set.
    pub(crate) fn wake(&self, may_write: bool) {
        let mut state = self.state();
        if state.queue.is_empty() {
            return;
        }
        let Some(waker) = state.waker.take() else { return };
        let entries = state.queue.iter().flat_map(|message| &message.entries);
        let is_small = state.queue.len() <= MAX_INLINE_MESSAGES
            && entries.map(|entry| entry.data().len()).sum::<usize>() <= MAX_INLINE_BYTES;
        let connection = state.connection.clone().filter(|_| may_write && is_small);
        drop(state);
        if !connection.is_some_and(|connection| connection.advance()) {
            waker.wake();
        }
    }

    /// Starts a new stream, which replaces the current one. `connection` is closed when the
    /// stream is replaced or closed. `on_disconnect` is called if its connection breaks instead;
    /// the messages that the stream has taken may be lost then.
    pub(crate) fn attach(
        self: &Arc<Self>,
        stream: OutgoingStream,
        connection: Arc<ServedConnection>,
        on_disconnect: impl FnOnce() + Send + Sync + 'static,
    ) -> AttachedStream {
        let mut state = self.state();
        let replaced_stream = state.current_stream_id != 0;
        let dropped_messages = detach(&mut state);
        state.last_stream_id += 1;
        state.current_stream_id = state.last_stream_id;
        state.stream = Some(stream);
        state.connection = Some(connection);
        let body = StreamBody {
            writer: Arc::clone(self),
            stream_id: state.last_stream_id,
            encoder: Encoder::new(self.stream_type),
            heartbeat_timer: Box::pin(tokio::time::sleep(HEARTBEAT_INTERVAL)),
            on_disconnect: Some(Box::new(on_disconnect)),
        };
        AttachedStream { body, replaced_stream, dropped_messages }
    }

    /// Closes the current stream.
    pub(crate) fn close(&self) {
        detach(&mut self.state());
    }
}

/// A new stream and its effect on the previous one.
pub(crate) struct AttachedStream {
    pub(crate) body: StreamBody,
    /// The stream has replaced another one.
    pub(crate) replaced_stream: bool,
    /// Messages queued for the previous stream were dropped.
    pub(crate) dropped_messages: bool,
}

/// Closes the current stream and clears the queue. Returns whether messages were dropped.
fn detach(state: &mut State) -> bool {
    state.current_stream_id = 0;
    if state.stream.take().is_some() {
        let now = Instant::now();
        if state.ended_at.replace(now).is_none_or(|previous| now >= previous + FLAP_INTERVAL) {
            state.missing_since = now;
        }
    }
    let dropped_messages = !state.queue.is_empty();
    state.queue.clear();
    if let Some(connection) = state.connection.take() {
        connection.close();
    }
    state.waker = None;
    dropped_messages
}

/// The response body of a stream. Its connection is closed when another stream replaces it.
pub(crate) struct StreamBody {
    writer: Arc<StreamWriter>,
    stream_id: u64,
    encoder: Encoder,
    heartbeat_timer: Pin<Box<Sleep>>,
    on_disconnect: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl hyper::body::Body for StreamBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let this = &mut *self;
        let mut buffer = BytesMut::new();
        loop {
            // Messages are encoded without the lock, so that the node need not wait to queue more.
            let message = {
                let mut state = this.writer.state();
                if state.current_stream_id != this.stream_id {
                    // Its end would let the connection take another request, on any thread.
                    return Poll::Pending;
                }
                let message = state.queue.pop_front();
                if message.is_none() && buffer.is_empty() {
                    state.waker = Some(cx.waker().clone());
                }
                message
            };
            let Some(message) = message else { break };
            let buffered = buffer.len();
            this.encoder.encode(&message, &mut buffer);
            if let Some(counter) = &this.writer.append_counter {
                counter.sent(&message, buffer.len() - buffered);
            }
            if buffer.len() >= CHUNK_BYTES {
                break;
            }
        }
        if buffer.is_empty() {
            match this.heartbeat_timer.as_mut().poll(cx) {
                Poll::Ready(()) => this.encoder.encode_heartbeat(&mut buffer),
                Poll::Pending => return Poll::Pending,
            }
        }
        this.heartbeat_timer.as_mut().reset(Instant::now() + HEARTBEAT_INTERVAL);
        this.writer.sent_bytes.inc_by(buffer.len() as u64);
        Poll::Ready(Some(Ok(Frame::data(buffer.freeze()))))
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        let mut state = self.writer.state();
        if state.current_stream_id != self.stream_id {
            return;
        }
        state.connection = None;
        detach(&mut state);
        drop(state);
        if let Some(counter) = &self.writer.append_counter {
            counter.disconnected();
        }
        if let Some(on_disconnect) = self.on_disconnect.take() {
            on_disconnect();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use hyper::body::Body as _;
    use pintle_proto::raftpb::MessageType;

    use super::*;

    fn writer() -> Arc<StreamWriter> {
        let counter = IntCounter::new("sent", "for a test").expect("the name is valid");
        Arc::new(StreamWriter::new(StreamType::Message, counter, None))
    }

    fn message(index: u64) -> Box<Message> {
        let kind = MessageType::MsgAppResp as i32;
        Box::new(Message { r#type: Some(kind), index: Some(index), ..Message::default() })
    }

    fn attach(writer: &Arc<StreamWriter>) -> (AttachedStream, Arc<AtomicBool>) {
        let is_disconnected = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_disconnected);
        let on_disconnect = move || flag.store(true, Ordering::SeqCst);
        (writer.attach(OutgoingStream::ToPintle, Arc::default(), on_disconnect), is_disconnected)
    }

    fn poll(body: &mut StreamBody) -> Poll<Option<Bytes>> {
        let mut cx = Context::from_waker(Waker::noop());
        let frame = Pin::new(body).poll_frame(&mut cx);
        frame.map(|frame| frame.map(|frame| frame.unwrap().into_data().unwrap()))
    }

    #[tokio::test(start_paused = true)]
    async fn queued_messages_form_one_chunk_and_an_idle_stream_sends_heartbeats() {
        let writer = writer();
        assert_eq!(writer.push(message(1)), PushResult::NoStream(message(1)));
        let (mut attached, _) = attach(&writer);
        for index in 0..100 {
            assert_eq!(writer.push(message(index)), PushResult::Queued);
        }
        let mut decoder = crate::codec::Decoder::new(StreamType::Message, 1, 2);
        let mut messages = Vec::new();
        let Poll::Ready(Some(chunk)) = poll(&mut attached.body) else { panic!("no data") };
        decoder.feed(&chunk, &mut messages).unwrap();
        assert_eq!(messages.len(), 100);
        assert!(poll(&mut attached.body).is_pending());
        // The receiver closes a stream that is silent for 5 seconds.
        tokio::time::advance(Duration::from_secs(2)).await;
        let Poll::Ready(Some(heartbeat)) = poll(&mut attached.body) else { panic!("no heartbeat") };
        decoder.feed(&heartbeat, &mut messages).unwrap();
        assert_eq!(messages.len(), 100, "the heartbeat is not a raft message");
        assert!(poll(&mut attached.body).is_pending());
        let sent = writer.sent_bytes.get();
        assert_eq!(sent as usize, chunk.len() + heartbeat.len());
    }

    #[tokio::test]
    async fn a_new_stream_replaces_the_old_one_and_a_lost_stream_is_reported() {
        let writer = writer();
        let (mut first, first_disconnected) = attach(&writer);
        assert!(!first.replaced_stream);
        assert_eq!(writer.push(message(1)), PushResult::Queued);
        let (second, second_disconnected) = attach(&writer);
        assert!(second.replaced_stream && second.dropped_messages);
        assert!(poll(&mut first.body).is_pending());
        drop(first);
        assert!(!first_disconnected.load(Ordering::SeqCst));
        assert_eq!(writer.push(message(2)), PushResult::Queued);
        drop(second);
        assert!(second_disconnected.load(Ordering::SeqCst));
        assert_eq!(writer.push(message(3)), PushResult::NoStream(message(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn streams_that_keep_breaking_count_as_missing() {
        let (writer, ms) = (writer(), Duration::from_millis);
        for (lasts, missing_for) in [(100, 0), (100, 100), (100, 200), (500, 0)] {
            let (attached, _) = attach(&writer);
            tokio::time::advance(ms(lasts)).await;
            assert_eq!(writer.stream(), OutgoingStream::ToPintle);
            drop(attached);
            assert_eq!(writer.stream(), OutgoingStream::MissingFor(ms(missing_for)));
        }
    }

    #[tokio::test]
    async fn messages_are_refused_if_the_queue_is_full() {
        let writer = writer();
        let (attached, _) = attach(&writer);
        for index in 0..MAX_QUEUED_MESSAGES as u64 {
            assert_eq!(writer.push(message(index)), PushResult::Queued);
        }
        assert_eq!(writer.push(message(0)), PushResult::QueueFull);
        drop(attached);
    }
}
