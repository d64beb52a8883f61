//! A reply message of a stream.

use bytes::Bytes;

/// An encoded message in parts. Large values are parts of their own, so that the replies to all
/// their watchers share them.
#[derive(Debug, Default)]
pub struct StreamReply {
    /// The parts before the last one; mostly none.
    pub(crate) parts: Vec<Bytes>,
    pub(crate) last: Bytes,
}

impl StreamReply {
    /// Returns the length of the whole message.
    pub fn message_len(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum::<usize>() + self.last.len()
    }

    /// Returns the message in one piece.
    pub fn into_message(mut self) -> Bytes {
        if self.parts.is_empty() {
            return self.last;
        }
        self.parts.push(self.last);
        self.parts.concat().into()
    }
}

impl From<Bytes> for StreamReply {
    fn from(message: Bytes) -> Self {
        Self { parts: Vec::new(), last: message }
    }
}
