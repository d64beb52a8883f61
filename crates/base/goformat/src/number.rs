//! Numbers and booleans in the formats of Go's `strconv`.

/// The reason why a text is not a valid number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParseNumberError {
    /// The text is not a number.
    Syntax,
    /// The number is out of the type's range.
    Range,
}

/// Parses one of Go's words for true and false.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Some(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Some(false),
        _ => None,
    }
}

/// Parses `10`, `0x1f`, `0o17`, `017`, `0b11` or `1_000`, with at most `bits` bits.
pub fn parse_uint(text: &str, bits: u32) -> Result<u64, ParseNumberError> {
    let (digits, radix) = split_radix(text);
    if digits.is_empty() || !underscores_separate_digits(text) {
        return Err(ParseNumberError::Syntax);
    }
    let mut value: u64 = 0;
    let mut fits = true;
    for digit in digits.chars().filter(|digit| *digit != '_') {
        let digit = digit.to_digit(radix).ok_or(ParseNumberError::Syntax)?;
        let next =
            value.checked_mul(radix.into()).and_then(|value| value.checked_add(digit.into()));
        fits &= next.is_some();
        value = next.unwrap_or(u64::MAX);
    }
    if !fits || (bits < 64 && value >> bits != 0) {
        return Err(ParseNumberError::Range);
    }
    Ok(value)
}

/// Parses the formats of [`parse_uint`] with an optional sign.
pub fn parse_int(text: &str) -> Result<i64, ParseNumberError> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.trim_prefix('+')),
    };
    let magnitude = i128::from(parse_uint(digits, 64)?);
    let value = if negative { -magnitude } else { magnitude };
    i64::try_from(value).map_err(|_| ParseNumberError::Range)
}

fn split_radix(text: &str) -> (&str, u32) {
    let prefixed = |prefix: &str| {
        let head = text.get(..2)?;
        if head.eq_ignore_ascii_case(prefix) { text.get(2..) } else { None }
    };
    if let Some(digits) = prefixed("0x") {
        (digits, 16)
    } else if let Some(digits) = prefixed("0o") {
        (digits, 8)
    } else if let Some(digits) = prefixed("0b") {
        (digits, 2)
    } else if text.len() > 1 && text.starts_with('0') {
        (&text[1..], 8)
    } else {
        (text, 10)
    }
}

/// Returns whether all underscores are between two digits, or between a prefix such as `0x` and a
/// digit. A decimal number must not start with one.
fn underscores_separate_digits(text: &str) -> bool {
    let (digits, radix) = split_radix(text);
    let mut after_digit = radix != 10;
    for mark in digits.chars() {
        if mark == '_' && !after_digit {
            return false;
        }
        after_digit = mark != '_';
    }
    after_digit
}

#[cfg(test)]
mod tests {
    use super::{ParseNumberError, parse_bool, parse_int, parse_uint};

    #[test]
    fn parses_integers_in_gos_formats() {
        let good = [
            ("0", 0),
            ("10", 10),
            ("0x1F", 31),
            ("0X1f", 31),
            ("0o17", 15),
            ("017", 15),
            ("0b101", 5),
            ("1_000", 1000),
            ("0x_10", 16),
            ("0_7", 7),
            ("18446744073709551615", u64::MAX),
        ];
        for (text, value) in good {
            assert_eq!(parse_uint(text, 64), Ok(value), "{text}");
        }
        for text in
            ["", "x", "-1", "+1", "1__0", "_1", "1_", "0x", "08", "1.5", "1e3", "0x1g", " 1"]
        {
            assert_eq!(parse_uint(text, 64), Err(ParseNumberError::Syntax), "{text}");
        }
        assert_eq!(parse_uint("18446744073709551616", 64), Err(ParseNumberError::Range));
        assert_eq!(parse_uint("4294967296", 32), Err(ParseNumberError::Range));
        assert_eq!(parse_uint("4294967295", 32), Ok(u64::from(u32::MAX)));
        assert_eq!(parse_int("-0x10"), Ok(-16));
        assert_eq!(parse_int("+7"), Ok(7));
        assert_eq!(parse_int("-9223372036854775808"), Ok(i64::MIN));
        assert_eq!(parse_int("9223372036854775808"), Err(ParseNumberError::Range));
        assert_eq!(parse_int("--1"), Err(ParseNumberError::Syntax));
    }

    #[test]
    fn parses_gos_words_for_booleans() {
        for word in ["1", "t", "T", "TRUE", "true", "True"] {
            assert_eq!(parse_bool(word), Some(true));
        }
        for word in ["0", "f", "F", "FALSE", "false", "False"] {
            assert_eq!(parse_bool(word), Some(false));
        }
        for word in ["", "yes", "tRue", "on"] {
            assert_eq!(parse_bool(word), None);
        }
    }
}
