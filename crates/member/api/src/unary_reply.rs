//! The reply of a call with one request and one reply.

use bytes::Bytes;

use crate::budget::Share;
use crate::reply::ReplyParts;
use crate::status::Status;

/// An encoded reply. One with many or large rows is encoded in parts, while the client receives it.
#[derive(Debug)]
pub struct UnaryReply {
    /// The message. If there are parts, each list of rows is replaced by one placeholder.
    message: Bytes,
    parts: Option<Box<ReplyParts>>,
    /// Kept while the reply is encoded as a whole. The parts that a transport takes do not have it,
    /// because they wait for the client.
    _share: Option<Box<Share>>,
}

impl From<Bytes> for UnaryReply {
    fn from(message: Bytes) -> Self {
        Self { message, parts: None, _share: None }
    }
}

impl UnaryReply {
    pub(crate) fn in_parts(outline: Bytes, parts: ReplyParts, share: Option<Box<Share>>) -> Self {
        Self { message: outline, parts: Some(Box::new(parts)), _share: share }
    }

    /// Returns the length of the message.
    pub(crate) fn message_len(&self) -> usize {
        self.parts.as_ref().map_or(self.message.len(), |parts| parts.message_len())
    }

    /// Returns the message, or of a large one the fields other than rows.
    pub(crate) fn without_large_rows(&self) -> &Bytes {
        &self.message
    }

    /// Takes the parts out of a large reply.
    pub(crate) fn take_parts(&mut self) -> Option<Box<ReplyParts>> {
        self.parts.take()
    }

    /// Encodes the whole message. This takes long if it is large.
    pub(crate) fn into_message(self) -> Result<Bytes, Status> {
        self.parts.map_or(Ok(self.message), |mut parts| parts.encode_all())
    }

    /// Encodes and converts the whole message. The call keeps its share of the budget meanwhile.
    pub(crate) fn convert(
        self,
        convert: impl FnOnce(Bytes) -> Result<Bytes, Status>,
    ) -> Result<Bytes, Status> {
        let Some(mut parts) = self.parts else { return convert(self.message) };
        convert(parts.encode_all()?)
    }
}
