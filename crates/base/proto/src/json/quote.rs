//! Quoted text as in Go's `%q`.

use std::fmt::Write as _;

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

/// Quotes bytes, and escapes those that are not printable or not UTF-8.
pub fn quote(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        chunk.valid().chars().for_each(|c| push(&mut out, c, '"'));
        for byte in chunk.invalid() {
            // Writing to a String cannot fail.
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out.push('"');
    out
}

/// Quotes a byte as the character with its number, like the errors of `encoding/json`.
pub(super) fn quote_byte(byte: u8) -> String {
    let mut out = String::from("'");
    match byte {
        b'"' => out.push('"'),
        _ => push(&mut out, char::from(byte), '\''),
    }
    out.push('\'');
    out
}

fn push(out: &mut String, c: char, quote: char) {
    let short = match c {
        '\x07' => 'a',
        '\x08' => 'b',
        '\x0c' => 'f',
        '\n' => 'n',
        '\r' => 'r',
        '\t' => 't',
        '\x0b' => 'v',
        '\\' => '\\',
        _ if c == quote => quote,
        _ if is_printable(c) => return out.push(c),
        _ => {
            // Writing to a String cannot fail.
            let _ = match u32::from(c) {
                number @ ..0x80 => write!(out, "\\x{number:02x}"),
                number @ ..0x1_0000 => write!(out, "\\u{number:04x}"),
                number => write!(out, "\\U{number:08x}"),
            };
            return;
        }
    };
    out.push('\\');
    out.push(short);
}

/// Returns whether a character is a letter, mark, number, punctuation, symbol or ASCII space.
pub fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        return matches!(c, ' '..='~');
    }
    let group = c.general_category_group();
    !matches!(group, GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_like_go() {
        assert_eq!(quote(b"a\"\\\n\x01\xff"), r#""a\"\\\n\x01\xff""#);
        assert_eq!(quote("\u{fc}\u{a0}".as_bytes()), "\"\u{fc}\\u00a0\"");
        assert_eq!(quote_byte(b'\''), r"'\''");
        assert_eq!(quote_byte(b'"'), "'\"'");
        assert_eq!(quote_byte(0xff), "'\u{ff}'");
        assert_eq!(quote_byte(0), r"'\x00'");
        assert_eq!(quote_byte(0x80), r"'\u0080'");
    }

    #[test]
    fn quotes_like_etcdctl() {
        // Output of `etcdctl get -w fields`.
        assert_eq!(quote(b"b\xfe\n'\""), r#""b\xfe\n'\"""#);
        assert_eq!(quote(b"a\0\xff\n\"q\"<&>\xe2\x80\xa8"), r#""a\x00\xff\n\"q\"<&>\u2028""#);
        assert_eq!(quote(b""), r#""""#);
    }

    #[test]
    fn quotes_other_languages() {
        for printable in ["\u{fc}", "\u{4e16}", "e\u{301}", "\u{301}", "\u{1f600}", "\u{fffd}"] {
            assert_eq!(quote(printable.as_bytes()), format!("\"{printable}\""));
        }
        let special = "\u{a0}\u{e000}\u{e0001}\x7f";
        assert_eq!(quote(special.as_bytes()), r#""\u00a0\ue000\U000e0001\x7f""#);
    }
}
