//! Numbers in arguments, with the error texts of Go's `strconv`.

use std::num::{IntErrorKind, ParseIntError};

/// Parses a signed number, such as the id of a lease with radix 16.
pub(crate) fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    i64::from_str_radix(text, radix).map_err(|error| reason("ParseInt", text, &error))
}

/// Parses an unsigned number, such as the id of a member with radix 16.
pub(crate) fn parse_uint(text: &str, radix: u32) -> Result<u64, String> {
    let number = if text.starts_with('+') { "" } else { text };
    u64::from_str_radix(number, radix).map_err(|error| reason("ParseUint", text, &error))
}

fn reason(function: &str, text: &str, error: &ParseIntError) -> String {
    let reason = match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.{function}: parsing {text:?}: {reason}")
}

#[cfg(test)]
mod tests {
    use super::{parse_int, parse_uint};

    #[test]
    fn parses_numbers_with_gos_errors() {
        assert_eq!(parse_int("694d9b8f2ac8a90c", 16), Ok(0x694d_9b8f_2ac8_a90c));
        assert_eq!(parse_int("-1", 10), Ok(-1));
        assert_eq!(parse_uint("ec7835e433d9e2c0", 16), Ok(0xec78_35e4_33d9_e2c0));
        let syntax = "strconv.ParseInt: parsing \"zz\": invalid syntax";
        assert_eq!(parse_int("zz", 16), Err(syntax.to_owned()));
        let range = "strconv.ParseInt: parsing \"ec7835e433d9e2c0\": value out of range";
        assert_eq!(parse_int("ec7835e433d9e2c0", 16), Err(range.to_owned()));
        for text in ["", "+1", "-1", "0x1"] {
            assert!(parse_uint(text, 16).is_err(), "{text}");
        }
    }
}
