//! The open streams, accessible by ID and by slot.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

/// The key of a stream. Slots are small and reused, so a caller can keep its own data in a list by
/// slot. The ID tells whether a slot still belongs to the same stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct StreamKey {
    pub(crate) id: u32,
    pub(crate) slot: u32,
}

impl StreamKey {
    /// Returns the stream ID of the protocol.
    pub fn id(self) -> u32 {
        self.id
    }

    /// Returns a small number that is unique among the open streams of the connection.
    pub fn slot(self) -> usize {
        self.slot as usize
    }
}

/// The end of a response, to be sent after the queued data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EndOfStream {
    /// The response has not ended yet.
    NotYet,
    /// The last DATA frame has the END_STREAM flag.
    Data,
    /// The response ends with trailers: an encoded header block.
    Trailers(Bytes),
}

#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: u32,
    /// The number of bytes that the peer may still send.
    pub(crate) receive_window: i64,
    /// The number of received bytes that were released but not yet returned to the peer's window.
    pub(crate) window_to_return: i64,
    /// The number of bytes by which the window was widened.
    pub(crate) added_window: i64,
    /// Whether the peer has ended the request.
    pub(crate) remote_closed: bool,
    /// The number of body bytes still to come according to `content-length`.
    pub(crate) content_left: Option<u64>,
    /// The number of bytes that may still be sent. It is negative if the peer has reduced the
    /// window.
    pub(crate) send_window: i64,
    pub(crate) head_sent: bool,
    pub(crate) end_of_stream: EndOfStream,
    /// Whether the response was sent completely.
    pub(crate) local_closed: bool,
    /// The data that waits for a flow-control window.
    pub(crate) queue: VecDeque<Bytes>,
    pub(crate) queued: usize,
    /// Whether the caller waits for capacity in the queue.
    pub(crate) wants_capacity: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Streams {
    slots: Vec<Option<Stream>>,
    /// Whether each slot is in `Connection::scheduled_slots`. A slot stays there when its stream
    /// closes, so that list is never longer than the list of slots.
    scheduled: Vec<bool>,
    free: Vec<u32>,
    by_id: BTreeMap<u32, u32>,
}

impl Streams {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn insert(&mut self, stream: Stream) -> StreamKey {
        let id = stream.id;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.scheduled.push(false);
            // Stream IDs have 31 bits, so the number of slots fits.
            (self.slots.len() - 1) as u32
        });
        if let Some(place) = self.slots.get_mut(slot as usize) {
            *place = Some(stream);
        }
        self.by_id.insert(id, slot);
        StreamKey { id, slot }
    }

    pub(crate) fn find(&self, id: u32) -> Option<StreamKey> {
        self.by_id.get(&id).map(|slot| StreamKey { id, slot: *slot })
    }

    pub(crate) fn get(&self, key: StreamKey) -> Option<&Stream> {
        let stream = self.slots.get(key.slot())?.as_ref();
        stream.filter(|stream| stream.id == key.id)
    }

    pub(crate) fn get_mut(&mut self, key: StreamKey) -> Option<&mut Stream> {
        let stream = self.slots.get_mut(key.slot())?.as_mut();
        stream.filter(|stream| stream.id == key.id)
    }

    pub(crate) fn remove(&mut self, key: StreamKey) {
        if self.get(key).is_some() {
            self.by_id.remove(&key.id);
            self.free.push(key.slot);
            if let Some(place) = self.slots.get_mut(key.slot()) {
                *place = None;
            }
        }
    }

    /// Marks the slot of a stream as scheduled. Returns `false` if it already was.
    pub(crate) fn mark_scheduled(&mut self, key: StreamKey) -> bool {
        let place = self.scheduled.get_mut(key.slot());
        place.is_some_and(|place| !std::mem::replace(place, true))
    }

    /// Removes the mark from a slot and returns its current stream.
    pub(crate) fn take_scheduled(&mut self, slot: u32) -> Option<StreamKey> {
        *self.scheduled.get_mut(slot as usize)? = false;
        let stream = self.slots.get(slot as usize)?.as_ref()?;
        Some(StreamKey { id: stream.id, slot })
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = StreamKey> {
        self.by_id.iter().map(|(id, slot)| StreamKey { id: *id, slot: *slot })
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Stream> {
        self.slots.iter_mut().flatten()
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
