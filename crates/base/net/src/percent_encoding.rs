//! Percent-encoding by the rules of Go's `net/url`.

use pintle_urltext::{DecodedByte, percent_decode, percent_encode};

/// A part of a URL. Each has its own set of unescaped characters.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum UrlPart {
    User,
    Host,
    Path,
    Fragment,
}

impl UrlPart {
    /// Returns whether a byte is written without an escape.
    fn is_unescaped(self, byte: u8) -> bool {
        let marks: &[u8] = match self {
            UrlPart::User => b"-_.~$&+,;=",
            UrlPart::Host => b"-_.~!$&'()*+,;=:[]<>\"",
            UrlPart::Path => b"-_.~$&+,/:;=@",
            UrlPart::Fragment => b"-_.~!$&()*+,/:;=?@",
        };
        byte.is_ascii_alphanumeric() || marks.contains(&byte)
    }
}

pub(crate) fn unescape(text: &str, part: UrlPart) -> Result<String, String> {
    let is_host = part == UrlPart::Host;
    let mut out = Vec::with_capacity(text.len());
    for decoded in percent_decode(text.as_bytes()) {
        out.push(match decoded {
            DecodedByte::Plain(byte) if is_host && byte.is_ascii() && !part.is_unescaped(byte) => {
                let shown = char::from(byte).to_string();
                return Err(format!("invalid character {shown:?} in host name"));
            }
            DecodedByte::Plain(byte) => byte,
            // In a host, only non-ASCII bytes and the `%` before an IPv6 zone may be escaped.
            DecodedByte::Escaped(byte, _) if !is_host || byte >= 0x80 || byte == b'%' => byte,
            DecodedByte::Escaped(_, escape) | DecodedByte::Invalid(escape) => {
                return Err(format!("invalid URL escape {:?}", String::from_utf8_lossy(escape)));
            }
        });
    }
    String::from_utf8(out).map_err(|_| format!("invalid URL escape {text:?}"))
}

pub(crate) fn escape(text: &str, part: UrlPart) -> String {
    percent_encode(text, |byte| part.is_unescaped(byte))
}

/// Escapes a path or fragment. Keeps the original form if it is valid, because there are several.
pub(crate) fn escape_like_original(original: &str, unescaped: &str, part: UrlPart) -> String {
    let valid = |byte: u8| part.is_unescaped(byte) || b"!$&'()*+,;=:@[]%".contains(&byte);
    if original.bytes().all(valid) { original.to_owned() } else { escape(unescaped, part) }
}
