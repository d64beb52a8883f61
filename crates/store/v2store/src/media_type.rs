//! The header `Content-Type`, by the rules of Go's `mime`.

use std::collections::BTreeSet;

/// Returns the media type in lower case, for example `text/html`. The errors are the texts of Go.
pub(crate) fn parse(header: &[u8]) -> Result<Vec<u8>, &'static str> {
    let name_len = header.iter().position(|byte| *byte == b';').unwrap_or(header.len());
    let (name, mut rest) = header.split_at(name_len);
    let name = name.trim_ascii().to_ascii_lowercase();
    check_name(&name)?;
    let mut parameters = BTreeSet::new();
    loop {
        rest = rest.trim_ascii();
        if matches!(rest, b"" | b";") {
            return Ok(name);
        }
        let (parameter, after) = split_parameter(rest).ok_or("mime: invalid media parameter")?;
        if !parameters.insert(parameter) {
            return Err("mime: duplicate parameter name");
        }
        rest = after;
    }
}

fn check_name(name: &[u8]) -> Result<(), &'static str> {
    let (kind, rest) = split_token(name);
    if kind.is_empty() {
        return Err("mime: no media type");
    }
    if rest.is_empty() {
        return Ok(());
    }
    let rest = rest.strip_prefix(b"/").ok_or("mime: expected slash after first token")?;
    match split_token(rest) {
        (b"", _) => Err("mime: expected token after slash"),
        (_, b"") => Ok(()),
        _ => Err("mime: unexpected content after media subtype"),
    }
}

/// Reads `; name=value`. Returns the name in lower case, and the text after the value.
fn split_parameter(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (name, rest) = split_token(text.strip_prefix(b";")?.trim_ascii_start());
    let value = rest.trim_ascii_start().strip_prefix(b"=")?.trim_ascii_start();
    let rest = match value.strip_prefix(b"\"") {
        Some(quoted) => skip_quoted(quoted)?,
        None => Some(split_token(value)).filter(|(value, _)| !value.is_empty())?.1,
    };
    if name.is_empty() { None } else { Some((name.to_ascii_lowercase(), rest)) }
}

/// Returns the text after the closing quote.
fn skip_quoted(mut text: &[u8]) -> Option<&[u8]> {
    loop {
        text = match text {
            [] => return None,
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', escaped, rest @ ..] if is_special(*escaped) => rest,
            [_, rest @ ..] => rest,
        }
    }
}

/// Splits the text after its first word.
fn split_token(text: &[u8]) -> (&[u8], &[u8]) {
    let is_end = |byte: &u8| !byte.is_ascii_graphic() || is_special(*byte);
    text.split_at(text.iter().position(is_end).unwrap_or(text.len()))
}

/// Returns true for the characters that must be quoted.
fn is_special(byte: u8) -> bool {
    b"()<>@,;:\\\"/[]?=".contains(&byte)
}
