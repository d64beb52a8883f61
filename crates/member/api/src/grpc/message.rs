//! The length-prefixed messages of gRPC in HTTP/2 data.

use bytes::{Bytes, BytesMut};

use crate::grpc::compression::decompress;
use crate::status::{Code, Status};

/// Size of the prefix of a message: the compression flag and the length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Memory that is reserved for an incomplete message at first. A client could announce a large one
/// at no cost, so the rest is allocated when this much has arrived.
const FIRST_BYTES: usize = 64 << 10;

/// Returns the prefix of a message.
pub(crate) fn prefix(message: &[u8], is_compressed: bool) -> [u8; PREFIX_BYTES] {
    prefix_of_len(message.len(), is_compressed)
}

/// Returns the prefix of a message of this length.
pub(crate) fn prefix_of_len(len: usize, is_compressed: bool) -> [u8; PREFIX_BYTES] {
    let [l0, l1, l2, l3] = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
    [u8::from(is_compressed), l0, l1, l2, l3]
}

/// Splits a request body into messages. They are copied: a small key that is stored must not keep
/// the whole receive buffer in memory.
#[derive(Debug)]
pub(crate) struct MessageReader {
    limit_bytes: usize,
    /// Whether the request headers announce gzip.
    gzip: bool,
    prefix: [u8; PREFIX_BYTES],
    prefix_len: usize,
    message: BytesMut,
}

impl MessageReader {
    /// Creates a reader for messages of at most `limit_bytes`.
    pub(crate) fn new(limit_bytes: usize, gzip: bool) -> Self {
        Self {
            limit_bytes,
            gzip,
            prefix: [0; PREFIX_BYTES],
            prefix_len: 0,
            message: BytesMut::new(),
        }
    }

    /// Removes bytes from the front of `data` until a message is complete or `data` is empty.
    pub(crate) fn next(&mut self, data: &mut &[u8]) -> Result<Option<Bytes>, Status> {
        let missing = (PREFIX_BYTES - self.prefix_len).min(data.len());
        let (now, rest) = data.split_at(missing);
        self.prefix[self.prefix_len..][..missing].copy_from_slice(now);
        self.prefix_len += missing;
        *data = rest;
        if self.prefix_len < PREFIX_BYTES {
            return Ok(None);
        }
        let len = self.message_len()?;
        if self.message.is_empty()
            && let Some((message, rest)) = data.split_at_checked(len)
        {
            *data = rest;
            self.prefix_len = 0;
            return match self.is_compressed() {
                true => decompress(message, self.limit_bytes).map(Some),
                false => Ok(Some(Bytes::copy_from_slice(message))),
            };
        }
        if self.message.is_empty() {
            self.message.reserve(len.min(FIRST_BYTES));
        }
        let (part, rest) = data.split_at(data.len().min(len - self.message.len()));
        if self.message.len() + part.len() > self.message.capacity() {
            // All at once: doubling would copy the message several times, and waste up to half.
            self.message.reserve(len - self.message.len());
        }
        self.message.extend_from_slice(part);
        *data = rest;
        if self.message.len() < len {
            return Ok(None);
        }
        self.prefix_len = 0;
        let message = std::mem::take(&mut self.message);
        match self.is_compressed() {
            true => decompress(&message, self.limit_bytes).map(Some),
            false => Ok(Some(message.freeze())),
        }
    }

    /// Returns whether the client uses gzip, and therefore gets compressed replies.
    pub(crate) fn uses_gzip(&self) -> bool {
        self.gzip
    }

    fn is_compressed(&self) -> bool {
        self.prefix[0] == 1
    }

    /// Returns the size of the incomplete message; 0 if that is not known yet.
    pub(crate) fn announced_bytes(&self) -> usize {
        if self.prefix_len == PREFIX_BYTES { self.message_len().unwrap_or(0) } else { 0 }
    }

    /// Returns how much of the incomplete message has arrived.
    pub(crate) fn received_bytes(&self) -> usize {
        self.message.len()
    }

    /// Returns whether the body may end here.
    pub(crate) fn is_between_messages(&self) -> bool {
        self.prefix_len == 0
    }

    /// Returns the message length from the prefix.
    fn message_len(&self) -> Result<usize, Status> {
        let [compressed, len @ ..] = self.prefix;
        match (compressed, self.gzip) {
            (0, _) | (1, true) => {}
            (1, false) => {
                let text = "grpc: compressed flag set with identity or empty encoding";
                return Err(Status::new(Code::Internal, text));
            }
            (other, _) => {
                let text = format!("grpc: received unexpected payload format {other}");
                return Err(Status::new(Code::Internal, text));
            }
        }
        let len = u32::from_be_bytes(len) as usize;
        let limit = self.limit_bytes;
        if len > limit {
            let text = format!("grpc: received message larger than max ({len} vs. {limit})");
            return Err(Status::new(Code::ResourceExhausted, text));
        }
        Ok(len)
    }
}

/// Returns grpc-go's error for an unsupported `grpc-encoding`.
pub(crate) fn unsupported_encoding(encoding: &str) -> Status {
    let text = format!("grpc: Decompressor is not installed for grpc-encoding {encoding:?}");
    Status::new(Code::Unimplemented, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(body: &mut MessageReader, mut data: &[u8]) -> Vec<Bytes> {
        let mut messages = Vec::new();
        loop {
            match body.next(&mut data).unwrap() {
                Some(message) => messages.push(message),
                None => return messages,
            }
        }
    }

    #[test]
    fn messages_do_not_depend_on_the_size_of_the_reads() {
        let mut wire = Vec::new();
        let sent: Vec<Vec<u8>> = [3, 0, 1, 300, 0].iter().map(|len| vec![7; *len]).collect();
        for message in &sent {
            wire.extend_from_slice(&prefix(message, false));
            wire.extend_from_slice(message);
        }
        for step in 1..wire.len() {
            let mut body = MessageReader::new(1000, false);
            let got: Vec<Bytes> = wire.chunks(step).flat_map(|part| all(&mut body, part)).collect();
            assert_eq!(got, sent, "{step}");
            assert!(body.is_between_messages());
        }
        let mut body = MessageReader::new(1000, false);
        assert!(all(&mut body, &wire[..wire.len() - 1]).len() == 4);
        assert!(!body.is_between_messages());
    }

    #[test]
    fn large_and_malformed_messages_are_refused() {
        let error = |gzip: bool, mut data: &[u8]| {
            let mut body = MessageReader::new(100, gzip);
            body.next(&mut data).unwrap_err()
        };
        let oversized = error(false, b"\0\0\0\x10\0rest");
        assert_eq!(oversized.message, "grpc: received message larger than max (4096 vs. 100)");
        assert_eq!(oversized.code, Code::ResourceExhausted);
        assert_eq!(error(false, b"\x01\0\0\0\0").code, Code::Internal);
        assert_eq!(error(false, b"\x02\0\0\0\0").code, Code::Internal);
        assert_eq!(error(true, b"\x01\0\0\0\0").code, Code::Internal, "invalid gzip");
    }
}
