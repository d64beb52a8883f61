//! Conversion from JSON to protobuf.

use super::base64::{self, Alphabet};
use super::error::Error;
use super::number;
use super::schema::{Field, Kind, Schema};
use super::token::{Token, TokenKind, Tokenizer};
use crate::nested_txn::{MAX_MESSAGE_DEPTH, descend};

/// Up to this depth, a message is moved to make room for its length. Deeper ones get a length that
/// is padded to `PADDED_LEN_BYTES`, so that a large value is not moved thousands of times.
const MOVED_LEVELS: usize = 32;
const PADDED_LEN_BYTES: usize = 5;

/// Converts a JSON value to an encoded message and appends it to `out`. A
/// [`Scanner`](super::Scanner) must have found the value, so that its syntax is correct. Unknown
/// fields are ignored.
pub fn json_to_wire(schema: &'static Schema, text: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
    let mut reader = Reader { tokens: Tokenizer::new(text), depth: 0 };
    reader.message(schema, out)?;
    let token = reader.tokens.next()?;
    match token.kind {
        TokenKind::End => Ok(()),
        _ => Err(reader.tokens.unexpected(&token)),
    }
}

struct Reader<'a> {
    tokens: Tokenizer<'a>,
    depth: usize,
}

impl Reader<'_> {
    fn message(&mut self, schema: &'static Schema, out: &mut Vec<u8>) -> Result<(), Error> {
        if self.depth >= MAX_MESSAGE_DEPTH {
            return Err(Error::new("proto: exceeded max recursion depth"));
        }
        self.depth += 1;
        let token = self.tokens.next()?;
        let TokenKind::ObjectStart = token.kind else { return Err(self.tokens.unexpected(&token)) };
        let mut seen = 0_u64;
        let mut oneofs = Vec::new();
        loop {
            let token = self.tokens.next()?;
            let name = match &token.kind {
                TokenKind::ObjectEnd => break,
                TokenKind::String(name) => name,
                _ => return Err(self.tokens.unexpected(&token)),
            };
            let Some((index, field)) = schema.by_name(name) else {
                self.tokens.skip()?;
                continue;
            };
            let raw = String::from_utf8_lossy(token.raw);
            let mark = 1_u64.checked_shl(index as u32).unwrap_or_default();
            if seen & mark != 0 {
                return Err(self.tokens.value_error(token.at, &format!("duplicate field {raw}")));
            }
            seen |= mark;
            if let TokenKind::Null = self.tokens.peek()?.kind {
                self.tokens.next()?;
                continue;
            }
            if let Some(oneof) = field.oneof {
                if oneofs.contains(&oneof) {
                    let text = format!("error parsing {raw}, oneof {oneof} is already set");
                    return Err(self.tokens.value_error(token.at, &text));
                }
                oneofs.push(oneof);
            }
            if field.repeated { self.list(field, out)? } else { self.single(field, out)? }
        }
        self.depth -= 1;
        Ok(())
    }

    fn single(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<(), Error> {
        let start = out.len();
        varint(field.tag(), out);
        let value = out.len();
        let is_set = self.value(field, out)?;
        let is_default = out.get(value..).is_none_or(|bytes| matches!(bytes, [] | [0]));
        let has_presence = field.oneof.is_some() || matches!(field.kind, Kind::Message(_));
        if !is_set || (is_default && !has_presence) {
            out.truncate(start);
        }
        Ok(())
    }

    fn list(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<(), Error> {
        let token = self.tokens.next()?;
        let TokenKind::ArrayStart = token.kind else { return Err(self.tokens.unexpected(&token)) };
        let packed = !field.kind.is_delimited();
        if packed {
            varint(field.tag() | 2, out);
        }
        let start = out.len();
        loop {
            if let TokenKind::ArrayEnd = self.tokens.peek()?.kind {
                self.tokens.next()?;
                break;
            }
            let before = out.len();
            if !packed {
                varint(field.tag(), out);
            }
            if !self.value(field, out)? {
                out.truncate(before);
            }
        }
        if packed && out.len() == start {
            out.truncate(start - varint_len(field.tag() | 2));
        } else if packed {
            put_len(start, out);
        }
        Ok(())
    }

    /// Reads a value without its tag. Returns `false` for an unknown enum name, which is ignored.
    fn value(&mut self, field: &Field, out: &mut Vec<u8>) -> Result<bool, Error> {
        if let Kind::Message(schema) = field.kind {
            self.nested_message(schema, out)?;
            return Ok(true);
        }
        let token = self.tokens.next()?;
        let number = match (field.kind, &token.kind) {
            (Kind::Bool, TokenKind::Bool(value)) => Some(u64::from(*value)),
            (Kind::Int32, _) => integer::<i32>(&token).map(|value| value as i64 as u64),
            (Kind::Int64, _) => integer::<i64>(&token).map(|value| value as u64),
            (Kind::Uint32, _) => integer::<u32>(&token).map(u64::from),
            (Kind::Uint64, _) => integer::<u64>(&token),
            (Kind::Enum(of), TokenKind::String(name)) => match of.number_of(name) {
                Some(number) => Some(i64::from(number) as u64),
                None => return Ok(false),
            },
            (Kind::Enum(_), TokenKind::Number) => {
                integer::<i32>(&token).map(|value| value as i64 as u64)
            }
            (Kind::String, TokenKind::String(text)) => {
                varint(text.len() as u64, out);
                out.extend_from_slice(text.as_bytes());
                return Ok(true);
            }
            (Kind::Bytes, TokenKind::String(text)) if bytes(text, out) => return Ok(true),
            _ => None,
        };
        varint(number.ok_or_else(|| self.invalid(field, &token))?, out);
        Ok(true)
    }

    /// Reads a message, and writes its length before it.
    fn nested_message(&mut self, schema: &'static Schema, out: &mut Vec<u8>) -> Result<(), Error> {
        let start = out.len();
        if self.depth < MOVED_LEVELS {
            descend(|| self.message(schema, out))?;
            put_len(start, out);
            return Ok(());
        }
        out.extend([0; PADDED_LEN_BYTES]);
        descend(|| self.message(schema, out))?;
        let len = (out.len() - start - PADDED_LEN_BYTES) as u64;
        for (at, byte) in out.iter_mut().skip(start).take(PADDED_LEN_BYTES).enumerate() {
            let continues = if at + 1 < PADDED_LEN_BYTES { 0x80 } else { 0 };
            *byte = continues | ((len >> (7 * at)) as u8 & 0x7f);
        }
        Ok(())
    }

    fn invalid(&self, field: &Field, token: &Token<'_>) -> Error {
        let (kind, name) = (field.kind.name(), field.json_name);
        let raw = String::from_utf8_lossy(token.raw);
        self.tokens.value_error(token.at, &format!("invalid value for {kind} field {name}: {raw}"))
    }
}

/// Parses an integer from a number, or from the start of a string. Like Go's `protojson` 1.36.11,
/// it ignores other text after the number in a string, but not white space or characters that can
/// be part of a number.
fn integer<N: std::str::FromStr>(token: &Token<'_>) -> Option<N> {
    let digits = match &token.kind {
        TokenKind::Number => number::parse_integer(token.raw)?,
        TokenKind::String(text) if text.trim() == text => {
            number::parse_integer(number::prefix(text))?
        }
        _ => return None,
    };
    digits.parse().ok()
}

/// Decodes base64 with either alphabet, with or without padding. Returns whether it is valid.
fn bytes(text: &str, out: &mut Vec<u8>) -> bool {
    let start = out.len();
    let alphabet =
        if text.contains('-') || text.contains('_') { Alphabet::Url } else { Alphabet::Standard };
    // etcd 3.7 counts line breaks too, and so accepts them only for some lengths.
    let padded = text.trim_end_matches(['\r', '\n']).ends_with('=');
    let good = base64::decode(text.as_bytes(), alphabet, padded, out).is_ok();
    put_len(start, out);
    good
}

/// Inserts the length of the bytes after `start` before them.
fn put_len(start: usize, out: &mut Vec<u8>) {
    let len = (out.len() - start) as u64;
    varint(len, out);
    if let Some(part) = out.get_mut(start..) {
        part.rotate_right(varint_len(len));
    }
}

fn varint(value: u64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(value, out);
}

fn varint_len(value: u64) -> usize {
    prost::encoding::encoded_len_varint(value)
}
