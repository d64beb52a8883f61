//! Errors of streams and connections.

use std::fmt;

/// An error code (RFC 9113, section 7). Peers may send codes without a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ErrorCode(pub u32);

impl ErrorCode {
    /// No error.
    pub const NO_ERROR: Self = Self(0x0);
    /// The peer has violated the protocol.
    pub const PROTOCOL_ERROR: Self = Self(0x1);
    /// An internal error of the server.
    pub const INTERNAL_ERROR: Self = Self(0x2);
    /// A peer has exceeded a flow-control window, or a window has become too large.
    pub const FLOW_CONTROL_ERROR: Self = Self(0x3);
    /// A frame was received on a closed stream.
    pub const STREAM_CLOSED: Self = Self(0x5);
    /// A frame has an invalid size.
    pub const FRAME_SIZE_ERROR: Self = Self(0x6);
    /// The stream was not processed, so the request can be retried.
    pub const REFUSED_STREAM: Self = Self(0x7);
    /// The stream is no longer needed.
    pub const CANCEL: Self = Self(0x8);
    /// A header block could not be decoded, so the header tables now differ.
    pub const COMPRESSION_ERROR: Self = Self(0x9);
    /// The peer generates excessive load.
    pub const ENHANCE_YOUR_CALM: Self = Self(0xb);
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match *self {
            Self::NO_ERROR => "NO_ERROR",
            Self::PROTOCOL_ERROR => "PROTOCOL_ERROR",
            Self::INTERNAL_ERROR => "INTERNAL_ERROR",
            Self::FLOW_CONTROL_ERROR => "FLOW_CONTROL_ERROR",
            Self::STREAM_CLOSED => "STREAM_CLOSED",
            Self::FRAME_SIZE_ERROR => "FRAME_SIZE_ERROR",
            Self::REFUSED_STREAM => "REFUSED_STREAM",
            Self::CANCEL => "CANCEL",
            Self::COMPRESSION_ERROR => "COMPRESSION_ERROR",
            Self::ENHANCE_YOUR_CALM => "ENHANCE_YOUR_CALM",
            Self(number) => return write!(out, "error {number:#x}"),
        };
        out.write_str(name)
    }
}

/// An error caused by a frame from the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Error {
    /// A stream error: the stream with this ID is reset.
    Stream(u32, ErrorCode),
    /// A connection error: the connection is closed with this reason.
    Connection(ErrorCode, &'static str),
}

impl Error {
    pub(crate) fn protocol_error(reason: &'static str) -> Self {
        Self::Connection(ErrorCode::PROTOCOL_ERROR, reason)
    }

    pub(crate) fn size_error(reason: &'static str) -> Self {
        Self::Connection(ErrorCode::FRAME_SIZE_ERROR, reason)
    }
}
