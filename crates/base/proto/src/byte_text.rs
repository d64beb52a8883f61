//! Names that are not UTF-8, as Rust strings.
//!
//! A string of Go can hold any bytes, and etcd keeps `m\xfcller` and `m\xf6ller` apart. Here each
//! invalid byte is represented by one of the private-use characters U+10FE80 to U+10FEFF.

use std::borrow::Cow;

/// The character for a byte is this number plus the byte, which is at least 0x80.
const BASE: u32 = 0x10_fe00;
/// The first byte of these characters in UTF-8.
const FIRST_BYTE: u8 = 0xf4;

fn escaped_byte(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(BASE)?).ok()?;
    (!byte.is_ascii()).then_some(byte)
}

fn has_escapes(text: &str) -> bool {
    text.as_bytes().contains(&FIRST_BYTE) && text.chars().any(|it| escaped_byte(it).is_some())
}

/// Returns the text for any bytes. Different bytes have different texts, because the private-use
/// characters themselves are escaped as well.
pub fn escape(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes)
        && !has_escapes(text)
    {
        return Cow::Borrowed(text);
    }
    let for_byte = |byte: &u8| char::from_u32(BASE + u32::from(*byte));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if escaped_byte(character).is_some() {
                text.extend(character.to_string().as_bytes().iter().filter_map(for_byte));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().filter_map(for_byte));
    }
    Cow::Owned(text)
}

/// Returns the bytes that `escape` was called with.
pub fn unescape(text: &str) -> Cow<'_, [u8]> {
    if !has_escapes(text) {
        return Cow::Borrowed(text.as_bytes());
    }
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Cow::Owned(bytes)
}

/// Returns the value for a string field of a message. Valid UTF-8 stays as it is, as in the
/// generated decoders.
pub fn from_field(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| escape(bytes), Cow::Borrowed)
}

/// Returns the bytes that [`from_field`] turns into this value.
pub fn to_field(text: &str) -> Cow<'_, [u8]> {
    let bytes = unescape(text);
    if from_field(&bytes) == text { bytes } else { Cow::Borrowed(text.as_bytes()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Bytes with invalid sequences, and with the characters that stand for those.
    fn names() -> impl Strategy<Value = Vec<u8>> {
        let parts = ["a", "é", "\u{10fec3}", "\u{10fea9}"].map(str::as_bytes);
        let parts = [&parts[..], &[b"\xc3", b"\xa9", b"\xf4", b"\xff"]].concat();
        prop::collection::vec(prop::sample::select(parts), 0..6).prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn escaped_bytes_are_restored(name in names()) {
            prop_assert_eq!(unescape(&escape(&name)).into_owned(), name);
        }

        #[test]
        fn a_field_has_the_same_value_after_it_was_stored(name in names()) {
            let text = from_field(&name);
            prop_assert_eq!(from_field(&to_field(&text)).into_owned(), text);
        }
    }
}
