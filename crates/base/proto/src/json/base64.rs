//! Base64 encoding and decoding, compatible with Go's decoder.
//!
//! The crate `base64` rejects line breaks, which Go ignores, and has other positions in its errors,
//! which the JSON gateway sends to clients. So it decodes only a beginning without either.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

/// The characters for the values 62 and 63.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    /// `+` and `/`.
    Standard,
    /// `-` and `_`.
    Url,
}

/// Encodes bytes with the standard alphabet and padding, and appends the text to `out`.
pub fn encode(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    let room = out.get_mut(start..).unwrap_or_default();
    STANDARD.encode_slice(bytes, room).expect("there is room for the text");
}

/// Returns bytes in base64, with the standard alphabet and padding.
pub fn base64_text(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes a text and appends the bytes to `out`. Line breaks are ignored. The error is the
/// position of the first invalid character.
pub fn decode(
    text: &[u8],
    alphabet: Alphabet,
    padded: bool,
    out: &mut Vec<u8>,
) -> Result<(), usize> {
    out.reserve(text.len() / 4 * 3 + 3);
    let mut bits = 0;
    let mut digits = 0;
    let start = out.len();
    let beginning = text.get(..text.len().saturating_sub(1) / 4 * 4).unwrap_or_default();
    let is_plain =
        alphabet == Alphabet::Standard && STANDARD_NO_PAD.decode_vec(beginning, out).is_ok();
    let decoded = if is_plain { beginning.len() } else { 0 };
    out.truncate(start + decoded / 4 * 3);
    let mut rest = text.iter().enumerate().skip(decoded);
    while let Some((index, byte)) = rest.next() {
        if matches!(byte, b'\r' | b'\n') {
            continue;
        }
        if padded && *byte == b'=' {
            let mut after = rest.filter(|(_, byte)| !matches!(byte, b'\r' | b'\n'));
            match digits {
                0 | 1 => return Err(index),
                2 => match after.next() {
                    Some((_, b'=')) => {}
                    Some((index, _)) => return Err(index),
                    None => return Err(text.len()),
                },
                _ => {}
            }
            return match after.next() {
                Some((index, _)) => Err(index),
                None => {
                    flush(bits, digits, out);
                    Ok(())
                }
            };
        }
        bits = bits << 6 | value(*byte, alphabet).ok_or(index)?;
        digits += 1;
        if digits == 4 {
            flush(bits, digits, out);
            (bits, digits) = (0, 0);
        }
    }
    match digits {
        0 => {}
        2 | 3 if !padded => flush(bits, digits, out),
        _ => return Err(text.len().saturating_sub(digits)),
    }
    Ok(())
}

/// Appends the bytes of two to four base64 digits.
fn flush(bits: u32, digits: usize, out: &mut Vec<u8>) {
    let missing = 4_usize.saturating_sub(digits);
    let [_, a, b, c] = (bits << (6 * missing)).to_be_bytes();
    match digits {
        2 => out.push(a),
        3 => out.extend([a, b]),
        _ => out.extend([a, b, c]),
    }
}

fn value(byte: u8, alphabet: Alphabet) -> Option<u32> {
    let value = match (byte, alphabet) {
        (b'A'..=b'Z', _) => byte - b'A',
        (b'a'..=b'z', _) => byte - b'a' + 26,
        (b'0'..=b'9', _) => byte - b'0' + 52,
        (b'+', Alphabet::Standard) | (b'-', Alphabet::Url) => 62,
        (b'/', Alphabet::Standard) | (b'_', Alphabet::Url) => 63,
        _ => return None,
    };
    Some(u32::from(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(text: &str, padded: bool) -> Result<Vec<u8>, usize> {
        let mut out = Vec::new();
        decode(text.as_bytes(), Alphabet::Standard, padded, &mut out).map(|()| out)
    }

    #[test]
    fn decodes_what_it_encodes() {
        for len in 0..50 {
            let bytes: Vec<u8> = (0..len).map(|number: u8| number.wrapping_mul(101)).collect();
            let mut text = Vec::new();
            encode(&bytes, &mut text);
            let text = String::from_utf8(text).unwrap();
            assert_eq!(decoded(&text, true), Ok(bytes.clone()), "{text}");
            assert_eq!(decoded(text.trim_end_matches('='), false), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn errors_have_the_positions_of_go() {
        assert_eq!(decoded("Zm9v\r\nYm\n==\n", true), Ok(b"foob".to_vec()));
        assert_eq!(decoded("Zh==", true), Ok(b"f".to_vec()));
        for (text, padded, index) in [
            ("?", false, 0),
            ("Zm9v====", true, 4),
            ("Zg==Zg==", true, 4),
            ("Zg=g", true, 3),
            ("Zm9=Zm9v", true, 4),
            ("Zg=", false, 2),
            ("Zm9vZ", false, 4),
            ("Zm9v\nYmF", true, 5),
            ("Zm-v", true, 2),
            ("Zg=\n", true, 4),
        ] {
            assert_eq!(decoded(text, padded), Err(index), "{text}");
        }
    }
}
