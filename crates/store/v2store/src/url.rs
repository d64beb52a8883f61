//! Percent-encoding and canonical paths of URLs, by the rules of Go's `net/url` and `net/http`.

use std::borrow::Cow;

use pintle_proto::json::quote;
use pintle_urltext::{DecodedByte, canonical_path, percent_decode, percent_encode};

/// The part of a URL, which determines the meaning of `+`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UrlPart {
    Path,
    /// The query, or a form in the body. A `+` is a space.
    Query,
}

/// Decodes percent-encoded bytes. The error is the text of Go.
pub(crate) fn unescape(text: &[u8], part: UrlPart) -> Result<Cow<'_, [u8]>, String> {
    if !text.iter().any(|byte| matches!(byte, b'%' | b'+')) {
        return Ok(Cow::Borrowed(text));
    }
    let mut out = Vec::with_capacity(text.len());
    for decoded in percent_decode(text) {
        out.push(match decoded {
            DecodedByte::Plain(b'+') if part == UrlPart::Query => b' ',
            DecodedByte::Plain(byte) | DecodedByte::Escaped(byte, _) => byte,
            DecodedByte::Invalid(escape) => {
                return Err(format!("invalid URL escape {}", quote(escape)));
            }
        });
    }
    Ok(Cow::Owned(out))
}

/// Returns where a path without empty, `.` and `..` elements must be redirected to: the canonical
/// path, percent-encoded, with the query. Returns `None` if the decoded path is canonical.
pub(crate) fn redirect_location(path: &str, query: &str) -> Option<String> {
    let canonical = canonical_path(path);
    if canonical == path {
        return None;
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@".contains(&byte);
    let mut location = percent_encode(&canonical, is_plain);
    if !query.is_empty() {
        location.push('?');
        location.push_str(query);
    }
    Some(location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded() {
        let decode = |text: &'static str, part| unescape(text.as_bytes(), part);
        assert_eq!(decode("a+%2b%e9", UrlPart::Query).as_deref(), Ok(&b"a +\xe9"[..]));
        assert_eq!(decode("a+%2B", UrlPart::Path).as_deref(), Ok(&b"a++"[..]));
        assert!(matches!(decode("abc", UrlPart::Path), Ok(Cow::Borrowed(b"abc"))));
        for (text, shown) in [("a%", "%"), ("%4", "%4"), ("%4x5", "%4x"), ("%41%%41", "%%4")] {
            let expected = Err(format!("invalid URL escape \"{shown}\""));
            assert_eq!(decode(text, UrlPart::Query), expected, "{text}");
        }
    }

    #[test]
    fn only_canonical_paths_are_not_redirected() {
        for path in ["/", "/a", "/a/", "/a/b/", "/...", "/a b"] {
            assert_eq!(redirect_location(path, "x"), None, "{path}");
        }
        for (path, location) in [
            ("/a/..", "/?x=1"),
            ("/a//", "/a/?x=1"),
            ("/a/./b?", "/a/b%3F?x=1"),
            ("//é", "/%C3%A9?x=1"),
            ("", "/?x=1"),
        ] {
            assert_eq!(redirect_location(path, "x=1").as_deref(), Some(location), "{path}");
        }
    }
}
