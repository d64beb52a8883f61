//! Encoding and decoding of frames (RFC 9113, sections 4 and 6).

use crate::error::{Error, ErrorCode};

/// The start of the client's connection preface.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The length of a frame header in bytes.
pub(crate) const HEADER_BYTES: usize = 9;
/// The maximum payload of received and sent frames. This is the protocol's default, which grpc-go
/// also uses.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 16_384;
/// The maximum size of a flow-control window.
pub(crate) const MAX_WINDOW: i64 = i32::MAX as i64;
/// The initial sizes of the flow-control windows and of the header table.
pub(crate) const DEFAULT_WINDOW: i64 = 65_535;
pub(crate) const DEFAULT_TABLE_BYTES: u32 = 4096;

pub(crate) mod kind {
    pub(crate) const DATA: u8 = 0x0;
    pub(crate) const HEADERS: u8 = 0x1;
    pub(crate) const PRIORITY: u8 = 0x2;
    pub(crate) const RST_STREAM: u8 = 0x3;
    pub(crate) const SETTINGS: u8 = 0x4;
    pub(crate) const PUSH_PROMISE: u8 = 0x5;
    pub(crate) const PING: u8 = 0x6;
    pub(crate) const GOAWAY: u8 = 0x7;
    pub(crate) const WINDOW_UPDATE: u8 = 0x8;
    pub(crate) const CONTINUATION: u8 = 0x9;
}

pub(crate) mod flag {
    pub(crate) const ACK: u8 = 0x1;
    pub(crate) const END_STREAM: u8 = 0x1;
    pub(crate) const END_HEADERS: u8 = 0x4;
    pub(crate) const PADDED: u8 = 0x8;
    pub(crate) const PRIORITY: u8 = 0x20;
}

pub(crate) mod setting {
    pub(crate) const HEADER_TABLE_SIZE: u16 = 0x1;
    pub(crate) const ENABLE_PUSH: u16 = 0x2;
    pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 0x3;
    pub(crate) const INITIAL_WINDOW_SIZE: u16 = 0x4;
    pub(crate) const MAX_FRAME_SIZE: u16 = 0x5;
    pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 0x6;
}

/// A frame header without the length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

impl Frame {
    pub(crate) fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Parses the next frame and removes it from `input`. Returns `None` if it is not complete.
pub(crate) fn parse<'a>(input: &mut &'a [u8]) -> Result<Option<(Frame, &'a [u8])>, Error> {
    let Some((header, rest)) = input.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [l0, l1, l2, kind, flags, s0, s1, s2, s3] = *header;
    let len = u32::from_be_bytes([0, l0, l1, l2]) as usize;
    if len > MAX_PAYLOAD_BYTES {
        return Err(Error::size_error("frame too large"));
    }
    let Some((payload, rest)) = rest.split_at_checked(len) else { return Ok(None) };
    *input = rest;
    let stream = u32::from_be_bytes([s0, s1, s2, s3]) & 0x7fff_ffff;
    Ok(Some((Frame { kind, flags, stream }, payload)))
}

/// Returns a payload without its padding.
pub(crate) fn strip_padding(frame: Frame, payload: &[u8]) -> Result<&[u8], Error> {
    if !frame.has(flag::PADDED) {
        return Ok(payload);
    }
    let Some((padding, rest)) = payload.split_first() else {
        return Err(Error::size_error("padded frame without a padding length"));
    };
    let kept = rest.len().checked_sub(usize::from(*padding));
    kept.and_then(|kept| rest.get(..kept)).ok_or(Error::protocol_error("more padding than payload"))
}

/// Encodes a frame header.
pub(crate) fn header(kind: u8, flags: u8, stream: u32, len: usize) -> [u8; HEADER_BYTES] {
    // Sent payloads are never larger than `MAX_PAYLOAD_BYTES`.
    let [_, l0, l1, l2] = u32::try_from(len).unwrap_or(0).to_be_bytes();
    let [s0, s1, s2, s3] = stream.to_be_bytes();
    [l0, l1, l2, kind, flags, s0, s1, s2, s3]
}

/// Parses a payload that consists of one number.
pub(crate) fn parse_u32(payload: &[u8], reason: &'static str) -> Result<u32, Error> {
    let bytes = payload.try_into().map_err(|_| Error::size_error(reason))?;
    Ok(u32::from_be_bytes(bytes))
}

/// Returns the settings in a SETTINGS payload.
pub(crate) fn settings(payload: &[u8]) -> Result<impl Iterator<Item = (u16, u32)>, Error> {
    let (pairs, rest) = payload.as_chunks::<6>();
    if !rest.is_empty() {
        return Err(Error::size_error("SETTINGS with a length that is not a multiple of 6"));
    }
    Ok(pairs.iter().map(|[i0, i1, v0, v1, v2, v3]| {
        (u16::from_be_bytes([*i0, *i1]), u32::from_be_bytes([*v0, *v1, *v2, *v3]))
    }))
}

/// Returns the error code of a RST_STREAM payload.
pub(crate) fn reset_code(payload: &[u8]) -> Result<ErrorCode, Error> {
    Ok(ErrorCode(parse_u32(payload, "RST_STREAM with a wrong length")?))
}
