//! Lines of standard input: words and quoted texts, with Go's escapes.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt as _;

/// The most words in a line. A request has a few, and each takes many times the memory of its text.
const MAX_WORDS: usize = 10_000;

/// A line cannot be split into words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidQuotes {
    #[error("invalid syntax")]
    Escape,
    #[error(r#"a quote is not closed; write a line break as \n within double quotes"#)]
    NotClosed,
    #[error(r#"text follows a closing quote; write a quote as \" within double quotes"#)]
    TextAfterQuote,
    #[error("the line has more than {MAX_WORDS} words; put quotes around a value with spaces")]
    TooManyWords,
}

/// Splits a line into words. Text in single quotes is taken as it is; text in double quotes may
/// have escapes. A quote within a word has no meaning. A `;` directly after the last quote of a
/// request is left out.
pub(crate) fn split_words(line: &[u8]) -> Result<Vec<OsString>, InvalidQuotes> {
    Ok(split(line)?.into_iter().map(|word| OsString::from_vec(word.text)).collect())
}

/// A word of a line, without its quotes and escapes.
struct Word {
    text: Vec<u8>,
    is_quoted: bool,
}

fn split(mut line: &[u8]) -> Result<Vec<Word>, InvalidQuotes> {
    let mut words = Vec::new();
    while let Some((&first, rest)) = line.split_first() {
        if words.len() > MAX_WORDS {
            return Err(InvalidQuotes::TooManyWords);
        }
        let end = match first {
            b'"' => closing_quote(rest),
            b'\'' => rest.iter().position(|byte| *byte == b'\''),
            _ => None,
        };
        line = match end {
            Some(end) => {
                let (content, after) = rest.split_at(end);
                let is_double = first == b'"';
                let text = if is_double { unescape(content)? } else { content.to_vec() };
                words.push(Word { text, is_quoted: true });
                match after.get(1..).unwrap_or_default() {
                    rest @ [b';', ..] if is_line_end(rest) => &[],
                    [next, ..] if !is_space(*next) => return Err(InvalidQuotes::TextAfterQuote),
                    rest => rest,
                }
            }
            None if is_space(first) => rest,
            None if first == b'"' || first == b'\'' => return Err(InvalidQuotes::NotClosed),
            None => {
                let end = line.iter().position(|byte| is_space(*byte)).unwrap_or(line.len());
                let (word, after) = line.split_at(end);
                words.push(Word { text: word.to_vec(), is_quoted: false });
                after
            }
        };
    }
    Ok(words)
}

/// Returns whether the text after a closing quote is at most a `;` and a comment.
pub(crate) fn is_line_end(rest: &[u8]) -> bool {
    let rest = rest.trim_ascii_start().strip_prefix(b";").unwrap_or(rest);
    matches!(rest.trim_ascii_start(), [] | [b'#'] | [b'#', b' ', ..])
}

/// Returns whether the line has the word `first` without quotes, directly before `second`.
pub(crate) fn is_unquoted_before(line: &[u8], first: &OsStr, second: &OsStr) -> bool {
    let words = split(line).unwrap_or_default();
    words.iter().zip(words.iter().skip(1)).any(|(word, next)| {
        !word.is_quoted
            && word.text == first.as_encoded_bytes()
            && next.text == second.as_encoded_bytes()
    })
}

/// Fails if a request has more than the two arguments that it can use, other than a comment.
pub(crate) fn check_argument_count(arguments: &[OsString]) -> Result<(), String> {
    match arguments.get(2) {
        Some(word) if word != "#" => Err(format!(
            "too many arguments, from {} on; put quotes around a key or value with spaces",
            pintle_print::text::quote(word.as_encoded_bytes())
        )),
        _ => Ok(()),
    }
}

/// Takes a text in double quotes or backquotes from the start of a line. Spaces may precede it.
pub(crate) fn take_quoted(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let line = line.trim_ascii_start();
    let (quote, rest) = line.split_first()?;
    let end = match quote {
        b'"' => closing_quote(rest)?,
        b'`' => rest.iter().position(|byte| *byte == b'`')?,
        _ => return None,
    };
    let (content, after) = rest.split_at(end);
    let content = if *quote == b'"' { unescape(content).ok()? } else { content.to_vec() };
    Some((content, after.get(1..)?))
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | b'\x0c')
}

/// Returns the position of the next double quote that is not escaped.
fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut is_escaped = false;
    text.iter().position(|byte| {
        let closes = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        closes
    })
}

/// Replaces the escapes of Go's strings.
fn unescape(mut text: &[u8]) -> Result<Vec<u8>, InvalidQuotes> {
    let mut out = Vec::with_capacity(text.len());
    while let Some((&byte, rest)) = text.split_first() {
        text = rest;
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let (&kind, rest) = text.split_first().ok_or(InvalidQuotes::Escape)?;
        let simple = match kind {
            b'a' => Some(0x07),
            b'b' => Some(0x08),
            b'f' => Some(0x0c),
            b'n' => Some(b'\n'),
            b'r' => Some(b'\r'),
            b't' => Some(b'\t'),
            b'v' => Some(0x0b),
            b'\\' | b'"' => Some(kind),
            _ => None,
        };
        if let Some(byte) = simple {
            out.push(byte);
            text = rest;
            continue;
        }
        let (digits, radix, length) = match kind {
            b'x' => (rest, 16, 2),
            b'u' => (rest, 16, 4),
            b'U' => (rest, 16, 8),
            b'0'..=b'7' => (text, 8, 3),
            _ => return Err(InvalidQuotes::Escape),
        };
        let (digits, rest) = digits.split_at_checked(length).ok_or(InvalidQuotes::Escape)?;
        let number = parse_digits(digits, radix).ok_or(InvalidQuotes::Escape)?;
        match kind {
            b'u' | b'U' => {
                let letter = char::from_u32(number).ok_or(InvalidQuotes::Escape)?;
                out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => out.push(u8::try_from(number).map_err(|_| InvalidQuotes::Escape)?),
        }
        text = rest;
    }
    Ok(out)
}

fn parse_digits(digits: &[u8], radix: u32) -> Option<u32> {
    digits.iter().try_fold(0_u32, |number, digit| {
        let digit = char::from(*digit).to_digit(radix)?;
        number.checked_mul(radix)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt as _;

    use super::{InvalidQuotes, split_words, take_quoted};

    #[test]
    fn splits_lines_as_etcdctl_does() {
        for (line, expected) in [
            ("put k v", &["put", "k", "v"][..]),
            ("  put\t'k 1'  \"v \\\"1\\\"\\n\" ", &["put", "k 1", "v \"1\"\n"]),
            ("put k '' \"\"", &["put", "k", "", ""]),
            ("put a\"b c'd", &["put", "a\"b", "c'd"]),
            ("put k \"v\";", &["put", "k", "v"]),
            ("del 'k'; # note", &["del", "k"]),
            ("put 'k' ;", &["put", "k", ";"]),
            ("put k v;", &["put", "k", "v;"]),
            ("", &[]),
        ] {
            let expected: Vec<OsString> = expected.iter().map(OsString::from).collect();
            assert_eq!(split_words(line.as_bytes()), Ok(expected), "{line}");
        }
        assert_eq!(split_words(&b"a ".repeat(20_000)), Err(InvalidQuotes::TooManyWords));
        let binary = OsString::from_vec(vec![0xff, 0, b'x']);
        assert_eq!(split_words(br#""\xff\000x""#), Ok(vec![binary]));
        assert_eq!(split_words(br#""\u00e4\U0001F600""#), Ok(vec!["\u{e4}\u{1f600}".into()]));
        for line in [r#""\d""#, r#""\x1""#, r#""\ud800""#, r#""\400""#, r#""\'""#] {
            assert_eq!(split_words(line.as_bytes()), Err(InvalidQuotes::Escape), "{line}");
        }
    }

    #[test]
    fn takes_a_quoted_text_and_returns_the_rest() {
        assert_eq!(take_quoted(b"  \"a\\tb\") >"), Some((b"a\tb".to_vec(), &b") >"[..])));
        assert_eq!(take_quoted(b"`a\\`x"), Some((b"a\\".to_vec(), &b"x"[..])));
        for line in ["", "a", "\"a", "\"\\d\"", "'a'"] {
            assert_eq!(take_quoted(line.as_bytes()), None, "{line}");
        }
    }
}
