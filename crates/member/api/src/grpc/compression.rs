//! Compression of messages with gzip. As in grpc-go, a client that compresses its requests gets
//! compressed replies.

use std::io::{self, Read as _, Write as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::budget::SMALL_BYTES;
use crate::error;
use crate::rpc::BoxFuture;
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;

/// The only supported `grpc-encoding`.
pub(super) const GZIP: &str = "gzip";
/// Larger replies of unary calls are compressed on another thread.
pub(super) const LARGEST_HERE_BYTES: usize = SMALL_BYTES;
/// Smaller replies are not compressed, since it would hardly make them smaller.
const SMALLEST_BYTES: usize = 256;

/// Decompresses a message of at most `limit_bytes`, and stops if it is larger.
pub(super) fn decompress(message: &[u8], limit_bytes: usize) -> Result<Bytes, Status> {
    let bad = |reason: &str| {
        Status::new(Code::Internal, format!("grpc: failed to decompress the message: {reason}"))
    };
    if message.is_empty() {
        return Err(bad("EOF"));
    }
    let mut plain = Vec::new();
    let read = MultiGzDecoder::new(message).take(limit_bytes as u64 + 1).read_to_end(&mut plain);
    read.map_err(|error| match error.kind() {
        // Go's texts.
        io::ErrorKind::UnexpectedEof => bad("unexpected EOF"),
        io::ErrorKind::InvalidInput => bad("gzip: invalid header"),
        _ => bad(&format!("gzip: {error}")),
    })?;
    if plain.len() > limit_bytes {
        let text =
            format!("grpc: received message after decompression larger than max {limit_bytes}");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    Ok(plain.into())
}

/// Compresses a reply if `gzip` is set and it becomes smaller. Returns whether it is compressed.
pub(super) fn reply(message: Bytes, gzip: bool) -> (Bytes, bool) {
    match gzip.then(|| compress(&message)).flatten() {
        Some(packed) => (packed, true),
        None => (message, false),
    }
}

/// Encodes and compresses a large reply on another thread.
pub(super) fn large_reply(large: UnaryReply) -> BoxFuture<Result<(Bytes, bool), Status>> {
    Box::pin(async move {
        let work = move || {
            let mut is_compressed = false;
            let message = large.convert(|message| {
                let (message, has_shrunk) = reply(message, true);
                is_compressed = has_shrunk;
                Ok(message)
            })?;
            Ok((message, is_compressed))
        };
        // The task only fails when the runtime shuts down.
        pintle_node::spawn_blocking(work).await.unwrap_or(Err(error::STOPPED))
    })
}

/// Compresses a message; `None` if it does not become smaller.
fn compress(message: &[u8]) -> Option<Bytes> {
    if message.len() < SMALLEST_BYTES {
        return None;
    }
    let mut encoder = GzEncoder::new(Vec::with_capacity(message.len() / 4), Compression::fast());
    // Writing to memory cannot fail.
    encoder.write_all(message).ok()?;
    let packed = encoder.finish().ok()?;
    (packed.len() < message.len()).then(|| packed.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_message_is_restored() {
        let message = b"key and value ".repeat(100);
        let packed = compress(&message).expect("a repetitive message becomes smaller");
        assert!(packed.len() < 200);
        assert_eq!(
            decompress(&packed, message.len()).expect("the message is within the limit"),
            message
        );
        assert_eq!(compress(b"small"), None);
    }

    #[test]
    fn the_limit_applies_to_the_decompressed_message() {
        let packed = compress(&vec![0; 1 << 20]).expect("zeros become smaller");
        let status = decompress(&packed, 1000).expect_err("the message is too large");
        assert_eq!(status.code, Code::ResourceExhausted);
        assert!(status.message.ends_with("larger than max 1000"), "{}", status.message);
    }

    #[test]
    fn invalid_gzip_is_refused() {
        for bad in [&b"plain"[..], b"", &[0x1f, 0x8b, 8]] {
            assert_eq!(decompress(bad, 1000).expect_err("invalid gzip").code, Code::Internal);
        }
    }
}
