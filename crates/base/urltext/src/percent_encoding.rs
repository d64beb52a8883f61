//! Percent-encoding: `%` and two hexadecimal digits for a byte.

/// A byte of a percent-encoded text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecodedByte<'a> {
    /// A byte that stands for itself.
    Plain(u8),
    /// The value of an escape, and its text.
    Escaped(u8, &'a [u8]),
    /// A `%` that starts no escape. For error texts, the slice includes up to two bytes after it;
    /// decoding continues with these.
    Invalid(&'a [u8]),
}

/// Returns the decoded bytes of a text.
#[inline]
pub fn percent_decode(mut text: &[u8]) -> impl Iterator<Item = DecodedByte<'_>> {
    std::iter::from_fn(move || {
        let (decoded, len) = match *text.first()? {
            b'%' => {
                let escape = text.get(..3).unwrap_or(text);
                match escape_value(escape) {
                    Some(byte) => (DecodedByte::Escaped(byte, escape), 3),
                    None => (DecodedByte::Invalid(escape), 1),
                }
            }
            byte => (DecodedByte::Plain(byte), 1),
        };
        text = text.get(len..)?;
        Some(decoded)
    })
}

#[inline]
fn escape_value(escape: &[u8]) -> Option<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let [b'%', high, low] = *escape else { return None };
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

/// Decodes the valid escapes of a text and keeps the others, as gRPC does with status messages.
pub fn unescape_valid(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    out.extend(percent_decode(text.as_bytes()).map(|decoded| match decoded {
        DecodedByte::Plain(byte) | DecodedByte::Escaped(byte, _) => byte,
        DecodedByte::Invalid(_) => b'%',
    }));
    out
}

/// Escapes all bytes of a text but those that `is_plain` accepts, which must be ASCII.
pub fn percent_encode(text: &str, is_plain: impl Fn(u8) -> bool) -> String {
    let digit = |value: u8| char::from(b"0123456789ABCDEF"[usize::from(value)]);
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if is_plain(byte) {
            out.push(char::from(byte));
        } else {
            out.extend(['%', digit(byte >> 4), digit(byte & 15)]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_escapes_can_be_kept() {
        for (text, unescaped) in [
            ("a %C3%A4%25", "a ä%"),
            ("100%", "100%"),
            ("%zz%2", "%zz%2"),
            ("%ä", "%ä"),
            ("%+f", "%+f"),
        ] {
            assert_eq!(unescape_valid(text), unescaped.as_bytes(), "{text}");
        }
    }

    #[test]
    fn escapes_come_with_their_text() {
        use DecodedByte::{Escaped, Invalid, Plain};
        let decoded: Vec<_> = percent_decode(b"%%2f%4").collect();
        assert_eq!(decoded, [Invalid(b"%%2"), Escaped(b'/', b"%2f"), Invalid(b"%4"), Plain(b'4')]);
    }

    #[test]
    fn escapes_are_written_in_upper_case() {
        assert_eq!(percent_encode("a ä%", |byte| byte == b'a'), "a%20%C3%A4%25");
    }
}
