//! The read and write loop of a connection: read available bytes, poll the calls that were woken,
//! write all output. The calls themselves are in `call_lifecycle`.
//!
//! - There is no task per call. A handler is first polled when its request is complete, and most
//!   reads are answered at once. Waiting calls have a slot with a waker.
//! - A call whose client gives up is dropped, so nothing after an `await` runs. What must still be
//!   counted or logged is in a guard.
//! - Each woken call is polled once per round. So the puts of one round share a step of the raft
//!   loop, and their replies share a write.
//! - A connection yields after 2 ms of work, and the connections of one address after 32 polls
//!   (`address_turns`).
//! - Response headers and trailers of successful calls are encoded once. Message bodies up to 4 KiB
//!   are copied behind their frame headers; larger ones are written from where they are.
//! - A read buffer is shared by all connections of a thread. A connection only keeps incomplete
//!   frames.
//! - Streams send one frame each in turn. A client that does not read its replies is not read
//!   either.

mod call_lifecycle;
mod large_requests;
pub(super) mod moving;
mod stopping;
mod time_slice;

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use pintle_http2::{Config, Connection, ErrorCode, Event};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::yield_now;
use tokio::time::{Instant, Sleep, sleep_until, timeout};

use crate::budget::ConnectionWindow;
use crate::connection_info::ConnectionInfo;
use crate::grpc::call::Call;
use crate::grpc::calls::{Calls, SlotPoller, WokenSlots};
use crate::grpc::keepalive::{KeepaliveAction, KeepaliveTimer};
use crate::grpc::link_window::LinkWindow;
use crate::grpc::slow_replies::SlowReplyLog;
use crate::host::Host;
use crate::open_calls::ConnectionHold;
use crate::rpc::BoxFuture;
use crate::status::Code;
use crate::stream_reply::StreamReply;
use stopping::StopPhase;
use time_slice::TimeSlice;

/// Maximum size of a read.
const READ_BYTES: usize = 64 << 10;
/// Maximum number of slices in a vectored write.
const WRITE_SLICES: usize = 64;
/// Rounds of reading and writing per poll, so that other connections of the thread are not delayed.
const ROUNDS: usize = 4;
/// The size of the output after which other connections of the thread get their turn.
const WRITE_BYTES: usize = 256 << 10;
/// Time for a client to read the last output before the connection is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval in which `http2` halves its count of useless frames.
const DECAY_INTERVAL: Duration = Duration::from_secs(1);
/// Slots for [`WokenSlots`] that are not calls.
const TIMER_SLOT: usize = usize::MAX;
const STOP_SLOT: usize = usize::MAX - 1;
const MOVE_SLOT: usize = usize::MAX - 2;
/// The payload of the server's pings.
const PING_DATA: [u8; 8] = *b"are you?";

thread_local! {
    /// The target of reads, shared by all connections of a thread: between reads, most of them have
    /// no bytes to keep.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An accepted connection whose protocol is known to be HTTP/2.
pub(crate) struct ConnectionStart {
    /// Bytes that were read to recognize the protocol.
    pub(crate) first_bytes: Bytes,
    pub(crate) info: ConnectionInfo,
    /// Completes when the client should move to another member.
    pub(crate) next_move: BoxFuture<()>,
}

/// Serves one HTTP/2 connection until the peer closes it, or `stop` is raised and its calls are
/// done.
pub(crate) async fn serve<IO, H: Host>(
    host: Arc<H>,
    io: IO,
    start: ConnectionStart,
    stop: watch::Receiver<bool>,
) where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let mut connection = ConnectionLoop::new(host, io, start, stop);
    // The loop limits its own work per poll; tokio's budget would only cause futile polls.
    let serving = poll_fn(|cx| {
        let polled = connection.poll(cx);
        connection.update_hold(cx);
        polled
    });
    let end = tokio::task::unconstrained(serving).await;
    connection.cancel_all();
    if let ConnectionEnd::Closing = end {
        // Closing a socket with unread input resets the connection, and the client would lose the
        // last output.
        let closing = pin!(timeout(CLOSE_TIMEOUT, close_gracefully(&mut connection.io)));
        let bytes = connection.transferred_bytes;
        let _ = connection.hold.keep_during(closing, || bytes).await;
    }
}

async fn close_gracefully(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    io.shutdown().await?;
    let mut discarded = [0; 1024];
    while io.read(&mut discarded).await? > 0 {}
    Ok(())
}

/// The reason why the loop has ended.
enum ConnectionEnd {
    /// All output was written, and the client should receive it.
    Closing,
    /// The connection is lost, or the client did not respond in time.
    Disconnected,
}

/// The reason why a connection has stopped writing.
#[derive(PartialEq, Eq)]
enum WriteProgress {
    /// There is no more output, or the socket is full.
    Done,
    /// Other connections of the thread get their turn first.
    Interrupted,
}

/// The state of a connection.
struct ConnectionLoop<IO, H> {
    io: IO,
    host: Arc<H>,
    info: ConnectionInfo,
    http2: Connection,
    link: LinkWindow,
    /// `None` if the member has enough memory for any window that the link needs.
    window: Option<ConnectionWindow>,
    /// Set while the client may send large requests before their turns, with the end of that.
    eager: Option<(OwnedSemaphorePermit, Instant)>,
    /// Input that is not parsed yet: an incomplete frame, or more while the output is full.
    unparsed: Vec<u8>,
    /// Whether the time slice ended before the input was processed.
    has_input_left: bool,
    time_slice: TimeSlice,
    calls: Calls<Call<H>>,
    woken: Arc<WokenSlots>,
    keepalive: KeepaliveTimer,
    /// Set if slow requests are logged.
    slow_replies: Option<SlowReplyLog>,
    /// The deadlines of calls, with their slots.
    deadlines: BTreeSet<(Instant, usize)>,
    timer: Timer,
    /// Completes at the end of `stop_phase`.
    stop: Option<(BoxFuture<()>, SlotPoller)>,
    stop_phase: StopPhase,
    hold: ConnectionHold,
    transferred_bytes: u64,
    /// `None` after the client has been sent to another member.
    next_move: Option<(BoxFuture<()>, SlotPoller)>,
    /// The time to close the connection even if the client does not read.
    close_at: Option<Instant>,
    last_decay: Instant,
    /// The woken slots of this round that are not polled yet.
    woken_slots: VecDeque<usize>,
    /// Empty between polls; kept for its memory.
    replies: Vec<StreamReply>,
}

struct Timer {
    sleep: Pin<Box<Sleep>>,
    poller: SlotPoller,
    /// `None` after it has fired.
    at: Option<Instant>,
}

impl<IO: AsyncRead + AsyncWrite + Unpin, H: Host> ConnectionLoop<IO, H> {
    fn new(host: Arc<H>, io: IO, start: ConnectionStart, mut stop: watch::Receiver<bool>) -> Self {
        let now = Instant::now();
        let woken = Arc::new(WokenSlots::default());
        let concurrent_streams = match host.concurrent_streams() {
            // No limit, as in grpc-go.
            0 => u32::MAX,
            limit => limit,
        };
        let window = start.info.account.as_ref().and_then(|it| it.open_window());
        let link = LinkWindow::new(now);
        let config = Config {
            max_concurrent_streams: concurrent_streams,
            ..large_requests::windows(&start.info, &link, window.as_ref())
        };
        let poller = SlotPoller::new(&woken, TIMER_SLOT);
        let stop: BoxFuture<()> = Box::pin(async move {
            // A dropped sender also means that the server stops.
            let _ = stop.wait_for(|stop| *stop).await;
        });
        let mut connection = Self {
            io,
            keepalive: KeepaliveTimer::new(host.keepalive(), now),
            slow_replies: host
                .slow_request_threshold()
                .map(|limit| SlowReplyLog::new(limit, start.info.peer)),
            hold: ConnectionHold::new(host.open_calls()),
            transferred_bytes: 0,
            host,
            info: start.info,
            http2: Connection::new(config),
            link,
            window,
            eager: None,
            unparsed: start.first_bytes.to_vec(),
            has_input_left: false,
            time_slice: TimeSlice::default(),
            calls: Calls::new(&woken),
            deadlines: BTreeSet::new(),
            timer: Timer { sleep: Box::pin(sleep_until(now)), poller, at: None },
            stop: Some((stop, SlotPoller::new(&woken, STOP_SLOT))),
            next_move: Some((start.next_move, SlotPoller::new(&woken, MOVE_SLOT))),
            woken,
            stop_phase: StopPhase::Serving,
            close_at: None,
            last_decay: now,
            woken_slots: VecDeque::new(),
            replies: Vec::new(),
        };
        connection.check_stop();
        connection.check_move();
        connection
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionEnd> {
        self.woken.register(cx.waker());
        if self.poll_woken().is_break() {
            return Poll::Ready(ConnectionEnd::Disconnected);
        }
        // Input has a time slice of its own, so that busy streams cannot keep it waiting.
        let has_slots_left = self.time_slice.has_ended();
        self.time_slice = TimeSlice::default();
        for _ in 0..ROUNDS {
            let was_full = self.http2.is_output_full();
            let read = self.read(cx);
            self.end_calls_if_moved();
            // A client that has closed its half may still read the output.
            let written = self.write(cx);
            let (Ok(progress), Poll::Pending | Poll::Ready(Ok(()))) = (written, &read) else {
                return Poll::Ready(ConnectionEnd::Disconnected);
            };
            if self.http2.is_closed() {
                if self.http2.output().is_empty() {
                    return Poll::Ready(ConnectionEnd::Closing);
                }
                self.close_at.get_or_insert_with(|| Instant::now() + CLOSE_TIMEOUT);
            }
            if progress == WriteProgress::Interrupted
                || has_slots_left
                || self.time_slice.has_ended()
            {
                break;
            }
            let can_go_on = was_full && !self.http2.is_output_full();
            if read.is_pending() && !can_go_on {
                self.set_timer();
                return Poll::Pending;
            }
        }
        self.set_timer();
        // Unlike a direct wake-up, this also lets the thread look for new requests.
        let _ = pin!(yield_now()).poll(cx);
        Poll::Pending
    }

    /// Polls each woken slot once, until the time slice ends. A slot that is woken again meanwhile
    /// is polled in the next round, after the other tasks of the thread.
    fn poll_woken(&mut self) -> ControlFlow<()> {
        self.time_slice = TimeSlice::default();
        self.woken.take(&mut self.woken_slots);
        while !self.time_slice.has_ended()
            && let Some(slot) = self.woken_slots.pop_front()
        {
            match slot {
                TIMER_SLOT => self.check_timers()?,
                STOP_SLOT => self.check_stop(),
                MOVE_SLOT => self.check_move(),
                _ => {
                    if let Some(key) = self.calls.key_at(slot) {
                        self.poll_call(key);
                    }
                }
            }
            self.time_slice.count_work();
        }
        ControlFlow::Continue(())
    }

    /// Reads once and processes the input. Returns `Pending` if nothing was available, and an error
    /// if the connection has ended.
    fn read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.http2.is_output_full() {
            return Poll::Pending;
        }
        if self.has_input_left {
            let unparsed = std::mem::take(&mut self.unparsed);
            self.process_input(&unparsed);
            return Poll::Ready(Ok(()));
        }
        let mut buffer = READ_BUFFER.take();
        let kept = self.unparsed.len();
        if buffer.len() < kept + READ_BYTES {
            buffer.resize(kept + READ_BYTES, 0);
        }
        buffer[..kept].copy_from_slice(&self.unparsed);
        let mut buf = ReadBuf::new(&mut buffer[kept..]);
        let polled = Pin::new(&mut self.io).poll_read(cx, &mut buf);
        let count = buf.filled().len();
        let polled = match polled {
            Poll::Ready(Ok(())) if count == 0 => {
                Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
            }
            other => other,
        };
        if count > 0 {
            self.data_received(Instant::now(), count);
        }
        // Kept input is processed even without new bytes: the output may have room again.
        self.process_input(&buffer[..kept + count]);
        READ_BUFFER.set(buffer);
        polled
    }

    /// Processes input until the time slice ends, and keeps the rest.
    fn process_input(&mut self, mut input: &[u8]) {
        while !self.time_slice.has_ended()
            && let Some(event) = self.http2.next(&mut input)
        {
            match event {
                Event::Head { stream, end } => self.begin(stream, end),
                Event::Data { stream, data, end } => self.feed(stream, data, end),
                Event::Reset { stream, .. } => self.reset(stream),
                Event::Ping => self.ping_received(),
                Event::Pong(large_requests::ROUND_TRIP_PING) => {
                    self.link.end_second_round_trip(Instant::now())
                }
                Event::Pong(_) => {}
            }
            self.time_slice.count_work();
        }
        self.has_input_left = self.time_slice.has_ended();
        self.unparsed.clear();
        self.unparsed.extend_from_slice(input);
    }

    /// Writes until the output is empty, the socket is full, or other connections need a turn.
    fn write(&mut self, cx: &mut Context<'_>) -> io::Result<WriteProgress> {
        let mut total = 0;
        while total < WRITE_BYTES {
            let output = self.http2.output();
            if output.is_empty() {
                // TLS may have buffered some of it.
                return match Pin::new(&mut self.io).poll_flush(cx) {
                    Poll::Ready(Err(error)) => Err(error),
                    Poll::Ready(Ok(())) | Poll::Pending => Ok(WriteProgress::Done),
                };
            }
            let Poll::Ready(written) = write_once(&mut self.io, cx, output) else {
                return Ok(WriteProgress::Done);
            };
            let written = written?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            output.advance(written);
            total += written;
            self.transferred_bytes += written as u64;
            if let Some(slow_replies) = &mut self.slow_replies {
                slow_replies.written(written, &mut self.http2);
            }
            while let Some(key) = self.http2.next_with_capacity() {
                self.poll_call(key);
            }
        }
        Ok(WriteProgress::Interrupted)
    }

    fn check_timers(&mut self) -> ControlFlow<()> {
        if self.timer.poller.poll(&mut self.timer.sleep).is_pending() {
            return ControlFlow::Continue(());
        }
        self.timer.at = None;
        let now = Instant::now();
        if self.close_at.is_some_and(|at| at <= now) {
            return ControlFlow::Break(());
        }
        while let Some((at, slot)) = self.deadlines.first().copied().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(at, slot));
            if let Some(key) = self.calls.key_at(slot) {
                self.deadline_reached(key);
            }
        }
        if self.eager_until().is_some_and(|until| until <= now) {
            self.end_eagerness();
        }
        match self.keepalive.action_at(now) {
            KeepaliveAction::Disconnect => ControlFlow::Break(()),
            KeepaliveAction::SendPing => {
                self.http2.ping(PING_DATA);
                ControlFlow::Continue(())
            }
            KeepaliveAction::Wait => ControlFlow::Continue(()),
        }
    }

    /// Sets the timer to the earliest of all deadlines. It may fire without need, since it is not
    /// reset when a call ends.
    fn set_timer(&mut self) {
        let deadline = self.deadlines.first().map(|(at, _)| *at);
        let mut first = deadline.into_iter().chain(self.close_at).chain(self.eager_until()).min();
        // The keepalive's time only moves later while the timer runs.
        if self.timer.at.is_none() {
            first = first.into_iter().chain(self.keepalive.next_action()).min();
        }
        let Some(first) = first else { return };
        if self.timer.at.is_none_or(|at| first < at) {
            self.timer.at = Some(first);
            self.timer.sleep.as_mut().reset(first);
            if self.timer.poller.poll(&mut self.timer.sleep).is_ready() {
                self.timer.poller.wake();
            }
        }
    }

    fn data_received(&mut self, now: Instant, bytes: usize) {
        self.keepalive.data_received(now);
        self.transferred_bytes += bytes as u64;
        self.count_input(now, bytes);
        if now.duration_since(self.last_decay) >= DECAY_INTERVAL {
            self.last_decay = now;
            self.http2.decay_useless_frames();
        }
    }

    fn ping_received(&mut self) {
        // etcd serves TLS with Go's HTTP/2 server, which has no limit for pings.
        if self.info.is_tls {
            return;
        }
        let (progress, calls) = (self.http2.progress(), self.http2.open_streams());
        if !self.keepalive.accepts_ping(Instant::now(), progress, calls) {
            self.http2.fail(ErrorCode::ENHANCE_YOUR_CALM, b"too_many_pings");
        }
    }

    /// Cancels all calls when the connection has ended.
    fn cancel_all(&mut self) {
        for key in self.calls.keys() {
            self.drop_call(key, Code::Canceled);
        }
        if let Some(slow_replies) = &mut self.slow_replies {
            slow_replies.cancel_all();
        }
    }
}

fn write_once(
    io: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    output: &pintle_http2::Output,
) -> Poll<io::Result<usize>> {
    let mut slices = [IoSlice::new(&[]); WRITE_SLICES];
    match output.chunks_vectored(&mut slices) {
        0 | 1 => Pin::new(io).poll_write(cx, output.chunk()),
        _ if !io.is_write_vectored() => Pin::new(io).poll_write(cx, output.chunk()),
        filled => Pin::new(io).poll_write_vectored(cx, &slices[..filled]),
    }
}
