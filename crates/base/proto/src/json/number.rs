//! Integers in all forms that JSON allows: `10`, `1e1`, `100.0e-1`.

/// The maximum number of digits of an integer.
const MAX_DIGITS: i64 = 20;

/// Returns the longest prefix of a text that may be a number.
pub(super) fn prefix(text: &str) -> &[u8] {
    let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-._".contains(byte);
    let end = match text.as_bytes().iter().position(|byte| !is_part(byte)) {
        // Go's `protojson` 1.36.11 ignores an `e` without digits if other text follows it.
        Some(end) => text.find(['e', 'E']).filter(|at| at + 1 == end).unwrap_or(end),
        None => text.len(),
    };
    text.as_bytes().get(..end).unwrap_or_default()
}

/// Converts a number to a sign and digits. Returns `None` if it is not an integer or has too many
/// digits.
pub(super) fn parse_integer(text: &[u8]) -> Option<String> {
    let parts = split_number(text)?;
    let fraction = parts.fraction.trim_end_matches('0');
    let integer = if parts.integer == "0" { "" } else { parts.integer };
    if integer.is_empty() && fraction.is_empty() {
        return Some("0".to_owned());
    }
    let exponent = match parts.exponent {
        "" => 0,
        text => i64::from(text.parse::<i32>().ok()?),
    };
    let mut number = String::from(if parts.negative { "-" } else { "" });
    if let Ok(shift) = usize::try_from(exponent) {
        let zeros = shift.checked_sub(fraction.len())?;
        if integer.len() as i64 + exponent > MAX_DIGITS {
            return None;
        }
        number.push_str(integer);
        number.push_str(fraction);
        number.extend(std::iter::repeat_n('0', zeros));
    } else {
        let removed = usize::try_from(-exponent).ok()?;
        let kept = integer.len().checked_sub(removed)?;
        let (kept, dropped) = integer.split_at_checked(kept)?;
        if !fraction.is_empty() || dropped.bytes().any(|digit| digit != b'0') {
            return None;
        }
        number.push_str(kept);
    }
    Some(number)
}

struct NumberParts<'a> {
    negative: bool,
    integer: &'a str,
    fraction: &'a str,
    exponent: &'a str,
}

fn split_number(text: &[u8]) -> Option<NumberParts<'_>> {
    let text = std::str::from_utf8(text).ok()?;
    let (negative, text) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (integer, rest) = digits(text);
    if integer.is_empty() || (integer.starts_with('0') && integer.len() > 1) {
        return None;
    }
    let (fraction, rest) = match rest.strip_prefix('.') {
        Some(rest) => digits(rest),
        None => ("", rest),
    };
    if fraction.is_empty() && text.get(integer.len()..)?.starts_with('.') {
        return None;
    }
    let exponent = match rest.strip_prefix(['e', 'E']) {
        Some(exponent) => exponent,
        None if rest.is_empty() => "",
        None => return None,
    };
    let unsigned = exponent.trim_prefix(['+', '-']);
    let is_exponent = !unsigned.is_empty() && unsigned.bytes().all(|byte| byte.is_ascii_digit());
    (rest.is_empty() || is_exponent).then_some(NumberParts {
        negative,
        integer,
        fraction,
        exponent,
    })
}

fn digits(text: &str) -> (&str, &str) {
    let end = text.bytes().position(|byte| !byte.is_ascii_digit()).unwrap_or(text.len());
    text.split_at_checked(end).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_exponent_is_ignored_only_before_other_text() {
        for (text, number) in
            [("20e,1", Some("20")), ("20e", None), ("2e1e,", None), ("2e-,", None)]
        {
            assert_eq!(parse_integer(prefix(text)).as_deref(), number, "{text}");
        }
    }

    #[test]
    fn parses_integers_in_all_json_forms() {
        for (text, number) in [
            ("0", "0"),
            ("-0", "0"),
            ("-0.00e99999999999", "0"),
            ("12", "12"),
            ("-12.0", "-12"),
            ("1.50e1", "15"),
            ("0.5E+1", "5"),
            ("1e3", "1000"),
            ("1200e-2", "12"),
            ("18446744073709551615", "18446744073709551615"),
        ] {
            assert_eq!(parse_integer(text.as_bytes()).as_deref(), Some(number), "{text}");
        }
        for text in ["1.5", "1.55e1", "5e-1", "1e21", "1e99999999999", "1.0e-1", "12e-1"] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
        for text in ["", "-", "01", "1.", ".5", "1e", "1e+", "1 ", " 1", "+1", "1x", "0x1", "1,"] {
            assert!(split_number(text.as_bytes()).is_none(), "{text}");
        }
    }
}
