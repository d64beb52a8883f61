//! Conversion from protobuf to JSON.

use super::base64;
use super::schema::{Field, Kind, Schema};
use crate::nested_txn::{MAX_MESSAGE_DEPTH, descend};

/// The bytes are not a valid encoding of the message. This does not happen with messages that we
/// encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MalformedMessage;

impl std::fmt::Display for MalformedMessage {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("not the wire form of the message")
    }
}

impl std::error::Error for MalformedMessage {}

/// The characters that are escaped in strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Escaping {
    /// Only those that JSON requires, like Go's `protojson`.
    Minimal,
    /// Also those with a meaning in HTML, like Go's `encoding/json`.
    Html,
}

/// Converts an encoded message to JSON and appends it to `out`.
pub fn wire_to_json(
    schema: &'static Schema,
    wire: &[u8],
    style: Escaping,
    out: &mut Vec<u8>,
) -> Result<(), MalformedMessage> {
    Writer { style, as_struct: false, write_bytes: write_base64, out }.message(
        schema,
        wire,
        MAX_MESSAGE_DEPTH,
    )
}

/// Converts an encoded message to JSON and appends it to `out`, like Go's `encoding/json` with the
/// generated struct of the message: all numbers are bare, enums are numbers, and a oneof is an
/// object around its value, as in `{"Response":{"response_put":{}}}`. `write_bytes` appends the
/// values of type `bytes`; in Go it is [`write_base64`].
pub fn wire_to_struct_json(
    schema: &'static Schema,
    wire: &[u8],
    write_bytes: WriteBytes,
    out: &mut Vec<u8>,
) -> Result<(), MalformedMessage> {
    Writer { style: Escaping::Html, as_struct: true, write_bytes, out }.message(
        schema,
        wire,
        MAX_MESSAGE_DEPTH,
    )
}

/// A function that appends bytes to `out` as a JSON value.
pub type WriteBytes = fn(bytes: &[u8], out: &mut Vec<u8>);

/// Appends bytes to `out` as a JSON string in base64.
pub fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    base64::encode(bytes, out);
    out.push(b'"');
}

/// Appends a JSON string to `out`.
pub fn write_json_string(text: &str, style: Escaping, out: &mut Vec<u8>) {
    Writer { style, as_struct: false, write_bytes: write_base64, out }.text(text);
}

/// An encoded value.
#[derive(Debug, Clone, Copy)]
pub(super) enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// A field with its index in the schema, and its value.
pub(super) type FieldValue<'a> = (usize, &'static Field, Value<'a>);

struct Writer<'o> {
    style: Escaping,
    /// Whether the format is that of [`wire_to_struct_json`].
    as_struct: bool,
    write_bytes: WriteBytes,
    out: &'o mut Vec<u8>,
}

impl Writer<'_> {
    fn message(
        &mut self,
        schema: &'static Schema,
        wire: &[u8],
        depth: usize,
    ) -> Result<(), MalformedMessage> {
        let depth = depth.checked_sub(1).ok_or(MalformedMessage)?;
        let start = self.out.len();
        let mut fields = Fields { schema, rest: wire, index: 0 };
        if self.write_in_order(std::iter::from_fn(|| fields.next().transpose()), depth)? {
            return Ok(());
        }
        // The fields are numbered in another order than they are declared: sort them.
        self.out.truncate(start);
        let sorted = sorted_fields(schema, wire)?;
        self.write_in_order(sorted.into_iter().map(Ok), depth)?;
        Ok(())
    }

    /// Writes the fields if they are in the order of their declaration. Returns whether they were.
    fn write_in_order<'a>(
        &mut self,
        fields: impl Iterator<Item = Result<FieldValue<'a>, MalformedMessage>>,
        depth: usize,
    ) -> Result<bool, MalformedMessage> {
        self.out.push(b'{');
        let mut last: Option<(usize, &Field)> = None;
        for next in fields {
            let (index, field, value) = next?;
            let same = match last {
                Some((before, _)) if before > index => return Ok(false),
                Some((before, _)) if before == index && !field.repeated => return Ok(false),
                Some((before, _)) => before == index,
                None => false,
            };
            if is_default(field, value) {
                continue;
            }
            let oneof = field.oneof.filter(|_| self.as_struct);
            if same {
                self.out.push(b',');
            } else {
                if let Some((_, before)) = last {
                    self.out.extend_from_slice(if before.repeated { b"]," } else { b"," });
                }
                if let Some(oneof) = oneof {
                    self.oneof_name(oneof);
                }
                self.out.push(b'"');
                self.out.extend_from_slice(field.name.as_bytes());
                self.out.extend_from_slice(if field.repeated { b"\":[" } else { b"\":" });
            }
            last = Some((index, field));
            self.values(field, value, depth)?;
            if oneof.is_some() {
                self.out.push(b'}');
            }
        }
        self.out.extend_from_slice(if last.is_some_and(|(_, last)| last.repeated) {
            b"]}"
        } else {
            b"}"
        });
        Ok(true)
    }

    /// Opens the object around the value of a oneof. Its name is that of the Go field, for example
    /// `Response` for `etcdserverpb.ResponseOp.response`.
    fn oneof_name(&mut self, oneof: &str) {
        self.out.push(b'"');
        for word in oneof.rsplit('.').next().unwrap_or_default().split('_') {
            if let Some((first, rest)) = word.as_bytes().split_first() {
                self.out.push(first.to_ascii_uppercase());
                self.out.extend_from_slice(rest);
            }
        }
        self.out.extend_from_slice(b"\":{");
    }

    /// Writes a value, or all values of a packed list.
    fn values(
        &mut self,
        field: &Field,
        value: Value<'_>,
        depth: usize,
    ) -> Result<(), MalformedMessage> {
        match (field.kind, value) {
            (Kind::Message(schema), Value::Bytes(wire)) => {
                descend(|| self.message(schema, wire, depth))?;
            }
            (Kind::Bytes, Value::Bytes(bytes)) => (self.write_bytes)(bytes, self.out),
            (Kind::String, Value::Bytes(bytes)) => {
                self.text(std::str::from_utf8(bytes).map_err(|_| MalformedMessage)?);
            }
            (kind, Value::Number(number)) if !kind.is_delimited() => self.number(kind, number),
            (kind, Value::Bytes(mut packed)) if field.repeated && !kind.is_delimited() => {
                let mut first = true;
                while !packed.is_empty() {
                    if !std::mem::take(&mut first) {
                        self.out.push(b',');
                    }
                    self.number(kind, varint(&mut packed)?);
                }
            }
            _ => return Err(MalformedMessage),
        }
        Ok(())
    }

    fn number(&mut self, kind: Kind, number: u64) {
        match kind {
            Kind::Bool if number != 0 => self.out.extend_from_slice(b"true"),
            Kind::Bool => self.out.extend_from_slice(b"false"),
            Kind::Int64 if self.as_struct => self.signed(number as i64),
            Kind::Uint64 if self.as_struct => self.digits(number),
            Kind::Enum(_) if self.as_struct => self.signed(i64::from(number as i32)),
            Kind::Int64 => {
                self.out.push(b'"');
                self.signed(number as i64);
                self.out.push(b'"');
            }
            Kind::Uint64 => {
                self.out.push(b'"');
                self.digits(number);
                self.out.push(b'"');
            }
            Kind::Uint32 => self.digits(u64::from(number as u32)),
            Kind::Enum(of) => match of.name_of(number as i32) {
                Some(name) => {
                    self.out.push(b'"');
                    self.out.extend_from_slice(name.as_bytes());
                    self.out.push(b'"');
                }
                None => self.signed(i64::from(number as i32)),
            },
            _ => self.signed(i64::from(number as i32)),
        }
    }

    fn signed(&mut self, number: i64) {
        if number < 0 {
            self.out.push(b'-');
        }
        self.digits(number.unsigned_abs());
    }

    fn digits(&mut self, mut number: u64) {
        let start = self.out.len();
        loop {
            self.out.push(b'0' + (number % 10) as u8);
            number /= 10;
            if number == 0 {
                break;
            }
        }
        if let Some(digits) = self.out.get_mut(start..) {
            digits.reverse();
        }
    }

    fn text(&mut self, text: &str) {
        self.out.push(b'"');
        let mut rest = text;
        while let Some(at) = self.find_escaped(rest) {
            let (plain, special) = rest.split_at_checked(at).unwrap_or((rest, ""));
            self.out.extend_from_slice(plain.as_bytes());
            let mut special = special.chars();
            self.escape(special.next().unwrap_or_default());
            rest = special.as_str();
        }
        self.out.extend_from_slice(rest.as_bytes());
        self.out.push(b'"');
    }

    fn find_escaped(&self, text: &str) -> Option<usize> {
        // Without a branch for each byte, the processor looks at a whole block at once.
        let is_plain = |byte: &u8| {
            matches!(byte, b' '..=b'~') & !matches!(byte, b'"' | b'\\' | b'<' | b'>' | b'&')
        };
        let blocks = text.as_bytes().as_chunks::<16>().0.iter();
        let plain = blocks.take_while(|it| it.iter().fold(true, |all, byte| all & is_plain(byte)));
        let start = plain.count() * 16;
        Some(start + text.get(start..)?.find(|c| self.is_escaped(c))?)
    }

    fn is_escaped(&self, c: char) -> bool {
        match c {
            '"' | '\\' | '\0'..' ' => true,
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => self.style == Escaping::Html,
            _ => false,
        }
    }

    fn escape(&mut self, c: char) {
        let short = match c {
            '"' | '\\' => c as u8,
            '\x08' => b'b',
            '\x0c' => b'f',
            '\n' => b'n',
            '\r' => b'r',
            '\t' => b't',
            _ => {
                self.out.extend_from_slice(format!("\\u{:04x}", u32::from(c)).as_bytes());
                return;
            }
        };
        self.out.extend_from_slice(&[b'\\', short]);
    }
}

/// Returns whether a value is the default, so that the field is omitted.
pub(super) fn is_default(field: &Field, value: Value<'_>) -> bool {
    if field.repeated || field.oneof.is_some() || matches!(field.kind, Kind::Message(_)) {
        // These fields are omitted only if they are an empty packed list.
        let is_packed = field.repeated && !field.kind.is_delimited();
        return is_packed && matches!(value, Value::Bytes([]));
    }
    matches!(value, Value::Number(0) | Value::Bytes([]))
}

/// Returns the known fields of an encoded message in the order of their declaration.
pub(super) fn sorted_fields<'a>(
    schema: &'static Schema,
    wire: &'a [u8],
) -> Result<Vec<FieldValue<'a>>, MalformedMessage> {
    let mut fields = Fields { schema, rest: wire, index: 0 };
    let mut sorted: Vec<FieldValue<'_>> = Vec::new();
    while let Some(next) = fields.next()? {
        let (index, field, _) = next;
        if !field.repeated {
            // The last value of a field wins.
            sorted.retain(|(before, ..)| *before != index);
        }
        sorted.push(next);
    }
    sorted.sort_by_key(|(index, ..)| *index);
    Ok(sorted)
}

/// An iterator over the known fields of an encoded message.
struct Fields<'a> {
    schema: &'static Schema,
    rest: &'a [u8],
    index: usize,
}

impl<'a> Fields<'a> {
    fn next(&mut self) -> Result<Option<FieldValue<'a>>, MalformedMessage> {
        while !self.rest.is_empty() {
            let tag = varint(&mut self.rest)?;
            let value = match tag & 7 {
                0 => Value::Number(varint(&mut self.rest)?),
                1 => Value::Bytes(take(&mut self.rest, 8)?),
                2 => {
                    let len =
                        usize::try_from(varint(&mut self.rest)?).map_err(|_| MalformedMessage)?;
                    Value::Bytes(take(&mut self.rest, len)?)
                }
                5 => Value::Bytes(take(&mut self.rest, 4)?),
                _ => return Err(MalformedMessage),
            };
            let number = u32::try_from(tag >> 3).map_err(|_| MalformedMessage)?;
            if let Some((index, field)) = self.schema.by_number(number, self.index) {
                self.index = index;
                return Ok(Some((index, field, value)));
            }
        }
        Ok(None)
    }
}

pub(super) fn varint(rest: &mut &[u8]) -> Result<u64, MalformedMessage> {
    prost::encoding::decode_varint(rest).map_err(|_| MalformedMessage)
}

fn take<'a>(rest: &mut &'a [u8], len: usize) -> Result<&'a [u8], MalformedMessage> {
    let (taken, after) = rest.split_at_checked(len).ok_or(MalformedMessage)?;
    *rest = after;
    Ok(taken)
}
