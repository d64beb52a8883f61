//! A tokenizer for JSON values whose syntax was checked by the scanner.

use std::borrow::Cow;

use super::error::Error;
use super::quote::quote;

/// A token and its position.
#[derive(Debug)]
pub(super) struct Token<'a> {
    pub(super) at: usize,
    /// The original text.
    pub(super) raw: &'a [u8],
    pub(super) kind: TokenKind<'a>,
}

#[derive(Debug)]
pub(super) enum TokenKind<'a> {
    Null,
    Bool(bool),
    Number,
    String(Cow<'a, str>),
    ObjectStart,
    ObjectEnd,
    ArrayStart,
    ArrayEnd,
    /// The end of the text.
    End,
}

/// Splits a value into tokens. It skips separators without checking them, because the scanner has
/// done that.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tokenizer<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Tokenizer<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        Self { text, at: 0 }
    }

    pub(super) fn next(&mut self) -> Result<Token<'a>, Error> {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let separators = rest
            .iter()
            .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',' | b':'))
            .count();
        self.at += separators;
        let rest = rest.get(separators..).unwrap_or_default();
        let word = |len| Ok((len, rest));
        let (kind, (len, rest)) = match rest.first() {
            None => (TokenKind::End, (0, rest)),
            Some(b'{') => (TokenKind::ObjectStart, (1, rest)),
            Some(b'}') => (TokenKind::ObjectEnd, (1, rest)),
            Some(b'[') => (TokenKind::ArrayStart, (1, rest)),
            Some(b']') => (TokenKind::ArrayEnd, (1, rest)),
            Some(b'n') => (TokenKind::Null, word(4)?),
            Some(b't') => (TokenKind::Bool(true), word(4)?),
            Some(b'f') => (TokenKind::Bool(false), word(5)?),
            Some(b'"') => {
                let (text, len) = self.string(rest)?;
                (TokenKind::String(text), (len, rest))
            }
            Some(_) => {
                let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
                // Consume at least one byte, so that invalid input cannot cause an endless loop.
                (TokenKind::Number, (rest.iter().take_while(is_part).count().max(1), rest))
            }
        };
        let len = len.min(rest.len());
        let at = self.at;
        self.at += len;
        Ok(Token { at, raw: rest.get(..len).unwrap_or_default(), kind })
    }

    /// Returns the next token without consuming it.
    pub(super) fn peek(&self) -> Result<Token<'a>, Error> {
        let mut lookahead = *self;
        lookahead.next()
    }

    /// Skips a value of any type.
    pub(super) fn skip(&mut self) -> Result<(), Error> {
        let mut open = 0_usize;
        loop {
            match self.next()?.kind {
                TokenKind::ObjectStart | TokenKind::ArrayStart => open += 1,
                TokenKind::ObjectEnd | TokenKind::ArrayEnd => open = open.saturating_sub(1),
                TokenKind::End => return Ok(()),
                _ => {}
            }
            if open == 0 {
                return Ok(());
            }
        }
    }

    /// Returns a string and its length including the quotes.
    fn string(&self, text: &'a [u8]) -> Result<(Cow<'a, str>, usize), Error> {
        let inside = text.get(1..).unwrap_or_default();
        let special = |byte: &u8| matches!(byte, b'"' | b'\\');
        let plain = inside.iter().position(special).ok_or_else(unexpected_eof)?;
        let (head, mut rest) = inside.split_at_checked(plain).ok_or_else(unexpected_eof)?;
        let head = self.utf8(head)?;
        if rest.first() == Some(&b'"') {
            return Ok((Cow::Borrowed(head), plain + 2));
        }
        let mut out = head.to_owned();
        loop {
            match rest {
                [b'"', after @ ..] => {
                    return Ok((Cow::Owned(out), text.len() - after.len()));
                }
                [b'\\', b'u', ..] => rest = self.unicode(rest, &mut out)?,
                [b'\\', escaped, after @ ..] => {
                    out.push(match escaped {
                        b'b' => '\x08',
                        b'f' => '\x0c',
                        b'n' => '\n',
                        b'r' => '\r',
                        b't' => '\t',
                        b'"' | b'\\' | b'/' => char::from(*escaped),
                        _ => return Err(self.bad_escape(rest, 2)),
                    });
                    rest = after;
                }
                [] | [b'\\'] => return Err(unexpected_eof()),
                _ => {
                    let plain = rest.iter().position(special).ok_or_else(unexpected_eof)?;
                    let (part, after) = rest.split_at_checked(plain).ok_or_else(unexpected_eof)?;
                    out.push_str(self.utf8(part)?);
                    rest = after;
                }
            }
        }
    }

    /// Decodes an escape like `\u1234`, or a surrogate pair of two.
    fn unicode(&self, text: &'a [u8], out: &mut String) -> Result<&'a [u8], Error> {
        let (first, rest) = text.split_at_checked(6).ok_or_else(unexpected_eof)?;
        let unit = utf16_unit(first).ok_or_else(|| self.bad_escape(text, 6))?;
        if let Some(c) = char::from_u32(u32::from(unit)) {
            out.push(c);
            return Ok(rest);
        }
        let (second, after) = rest.split_at_checked(6).ok_or_else(unexpected_eof)?;
        let units = [Some(unit), utf16_unit(second)].into_iter().flatten();
        match char::decode_utf16(units).collect::<Vec<_>>()[..] {
            [Ok(c)] => out.push(c),
            _ => return Err(self.bad_escape(rest, 6)),
        }
        Ok(after)
    }

    fn utf8(&self, text: &'a [u8]) -> Result<&'a str, Error> {
        std::str::from_utf8(text).map_err(|_| self.syntax(self.at, "invalid UTF-8 in string"))
    }

    fn bad_escape(&self, text: &[u8], len: usize) -> Error {
        let escape = quote(text.get(..len).unwrap_or(text));
        self.syntax(self.at, &format!("invalid escape code {escape} in string"))
    }

    pub(super) fn unexpected(&self, token: &Token<'_>) -> Error {
        let raw = String::from_utf8_lossy(token.raw);
        self.syntax(token.at, &format!("unexpected token {raw}"))
    }

    fn syntax(&self, at: usize, text: &str) -> Error {
        Error::new(format!("proto: syntax error {}: {text}", self.position(at)))
    }

    /// Returns the error for a value that is valid JSON but does not fit its field.
    pub(super) fn value_error(&self, at: usize, text: &str) -> Error {
        Error::new(format!("proto: {}: {text}", self.position(at)))
    }

    fn position(&self, at: usize) -> String {
        let before = self.text.get(..at).unwrap_or(self.text);
        let lines = before.iter().filter(|byte| **byte == b'\n').count();
        let line = before.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let of_chunk =
            |chunk: std::str::Utf8Chunk<'_>| chunk.valid().chars().count() + chunk.invalid().len();
        let column: usize = line.utf8_chunks().map(of_chunk).sum();
        format!("(line {}:{})", lines + 1, column + 1)
    }
}

/// Returns the number of an escape like `\u1234`.
fn utf16_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?;
    let digits = std::str::from_utf8(digits).ok()?;
    digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(())?;
    u16::from_str_radix(digits, 16).ok()
}

fn unexpected_eof() -> Error {
    Error::new("proto: unexpected EOF")
}
