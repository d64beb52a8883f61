//! The text of a file, as editors and shells save it.

use std::borrow::Cow;

/// The text of a file, without its byte order mark.
#[derive(Debug)]
pub struct FileText<'a> {
    /// The text, with a replacement character for each invalid sequence of bytes.
    pub text: Cow<'a, str>,
    has_invalid_bytes: bool,
}

/// A file with bytes that are no text. The message has no part of the content.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} has invalid characters; save the file as UTF-8")]
pub struct InvalidText {
    /// The first line with such bytes, from 1.
    pub line: usize,
}

impl<'a> FileText<'a> {
    /// Decodes UTF-8, or UTF-16 with a byte order mark.
    pub fn decode(bytes: &'a [u8]) -> Self {
        let (text, _, has_invalid_bytes) = encoding_rs::UTF_8.decode(bytes);
        Self { text, has_invalid_bytes }
    }

    /// Returns the text if all bytes were valid.
    pub fn valid(&self) -> Result<&str, InvalidText> {
        if !self.has_invalid_bytes {
            return Ok(&self.text);
        }
        let before = self.text.lines().take_while(|it| !it.contains(char::REPLACEMENT_CHARACTER));
        Err(InvalidText { line: before.count() + 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_names_the_encoding() {
        for bytes in ["ä\n".as_bytes(), "\u{feff}ä\n".as_bytes(), b"\xff\xfe\xe4\0\n\0"] {
            assert_eq!(FileText::decode(bytes).valid(), Ok("ä\n"));
        }
    }

    #[test]
    fn invalid_bytes_are_refused_with_their_line() {
        for bytes in [&b"a\r\n\xe9\r\n\xe9"[..], b"\xfe\xff\0a\0\n\0"] {
            assert_eq!(FileText::decode(bytes).valid(), Err(InvalidText { line: 2 }));
        }
    }
}
