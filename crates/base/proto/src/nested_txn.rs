//! Transactions in transactions, the only recursive messages.
//!
//! `--max-txn-ops` lets them be far deeper than the stack of a thread allows, and than the 100
//! messages at which the generated decoders stop. So the two messages that close the cycle are
//! written by hand, and each function that recurses into a nested transaction does so through
//! [`descend`].

use std::cell::Cell;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};

use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::response_op::Response;

/// The maximum nesting depth of messages in Go's protobuf library.
pub(crate) const MAX_MESSAGE_DEPTH: usize = 10_000;

/// The number of levels of a transaction that are decoded, including the outermost one. etcd 3.7
/// stops at a log entry with more: each level has two messages, and the entry and the innermost put
/// have one each.
pub const MAX_TXN_LEVELS: usize = (MAX_MESSAGE_DEPTH - 2) / 2;

/// The stack that suffices for one level, including its reads and writes of keys.
const MIN_STACK_BYTES: usize = 256 << 10;
/// The size of a further stack.
const NEW_STACK_BYTES: usize = 2 << 20;

/// The number of the field with a nested transaction, in requests and in responses.
const TXN_FIELD: u32 = 4;

thread_local! {
    /// The number of further levels that the running decoder accepts.
    static LEVELS_LEFT: Cell<usize> = const { Cell::new(MAX_TXN_LEVELS - 1) };
}

/// Runs the work for a nested transaction, on a new stack if the current one is almost full.
pub fn descend<T>(work: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(MIN_STACK_BYTES, NEW_STACK_BYTES, work)
}

/// Runs a decoder that accepts this many nested transactions in each other.
pub(crate) fn with_levels<T>(levels: usize, decode: impl FnOnce() -> T) -> T {
    let before = LEVELS_LEFT.replace(levels);
    let decoded = decode();
    LEVELS_LEFT.set(before);
    decoded
}

/// Decodes a nested transaction. The error is short; the original one names every level.
#[expect(deprecated, reason = "prost has no other way to create an error")]
fn decode_level(decode: impl FnOnce() -> Result<(), DecodeError>) -> Result<(), DecodeError> {
    let levels_left = LEVELS_LEFT.get().checked_sub(1);
    match levels_left.map(|levels| with_levels(levels, || descend(decode))) {
        Some(Ok(())) => Ok(()),
        _ => Err(DecodeError::new("a nested transaction is malformed or too deep")),
    }
}

/// Defines a message whose only content is a oneof with the fields 1 to 4.
macro_rules! operation {
    ($(#[$doc:meta])* $name:ident { $field:ident: $oneof:ident :: $txn:ident }) => {
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub struct $name {
            pub $field: Option<$oneof>,
        }

        impl $name {
            /// Runs work on the content.
            fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
                if matches!(self.$field, Some($oneof::$txn(_))) { descend(work) } else { work() }
            }
        }

        impl Clone for $name {
            fn clone(&self) -> Self {
                Self { $field: self.enter(|| self.$field.clone()) }
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.enter(|| self.$field == other.$field)
            }
        }

        impl Message for $name {
            fn encode_raw(&self, buf: &mut impl BufMut) {
                if let Some(content) = &self.$field {
                    self.enter(|| content.encode(buf));
                }
            }

            fn merge_field(
                &mut self,
                tag: u32,
                wire_type: WireType,
                buf: &mut impl Buf,
                context: DecodeContext,
            ) -> Result<(), DecodeError> {
                match tag {
                    1..TXN_FIELD => $oneof::merge(&mut self.$field, tag, wire_type, buf, context),
                    TXN_FIELD => decode_level(|| {
                        let context = DecodeContext::default();
                        $oneof::merge(&mut self.$field, tag, wire_type, buf, context)
                    }),
                    _ => skip_field(wire_type, tag, buf, context),
                }
            }

            fn encoded_len(&self) -> usize {
                self.enter(|| self.$field.as_ref().map_or(0, $oneof::encoded_len))
            }

            fn clear(&mut self) {
                self.$field = None;
            }
        }
    };
}

operation! {
    /// An operation of a transaction.
    RequestOp { request: Request::RequestTxn }
}

operation! {
    /// The response to an operation of a transaction.
    ResponseOp { response: Response::ResponseTxn }
}

/// Log entries can have any number of levels. Responses have at most [`MAX_TXN_LEVELS`], and
/// dropping those fits into a stack.
impl Drop for RequestOp {
    fn drop(&mut self) {
        if matches!(self.request, Some(Request::RequestTxn(_))) {
            descend(|| self.request = None);
        }
    }
}
