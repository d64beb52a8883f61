//! Sizes as text.

/// Formats a size as etcd does: in powers of 1000, with one decimal below ten, like `2.1 GB`.
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [(u64, &str); 6] = [
        (1_000_000_000_000_000_000, "EB"),
        (1_000_000_000_000_000, "PB"),
        (1_000_000_000_000, "TB"),
        (1_000_000_000, "GB"),
        (1_000_000, "MB"),
        (1_000, "kB"),
    ];
    let Some((unit, name)) = UNITS.iter().find(|(unit, _)| bytes >= *unit) else {
        return format!("{bytes} B");
    };
    let unit = u128::from(*unit);
    let tenths = (u128::from(bytes) * 20 + unit) / (unit * 2);
    let (whole, rest) = (tenths / 10, tenths % 10);
    if whole < 10 {
        return format!("{whole}.{rest} {name}");
    }
    // Halves are rounded to the even number: 20.5 to 20, and 21.5 to 22.
    let up = rest > 5 || (rest == 5 && whole % 2 == 1);
    format!("{} {name}", whole + u128::from(up))
}

/// Parses a size such as `4096`, `500MB`, `1.5 GiB` or `2Gi`, in any case. Units with an `i` are
/// powers of 1024, and the others powers of 1000.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim().replace('_', "").to_ascii_lowercase();
    let number = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = &text[number.len()..];
    let power = |letter| b"kmgtp".iter().position(|it| it == letter).map(|at| at as u32 + 1);
    let factor = match unit.trim_suffix('b').as_bytes() {
        // `500.000` may mean half a million.
        [] if !number.contains('.') => 1,
        [letter] => 1000_u128.pow(power(letter)?),
        [letter, b'i'] => 1024_u128.pow(power(letter)?),
        _ => return None,
    };
    let (whole, fraction) = number.trim_end().split_once('.').unwrap_or((number.trim_end(), ""));
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    (u128::from(digits) * factor / divisor).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_write_them() {
        for (text, bytes) in [
            ("0", 0),
            ("1_000 B", 1000),
            ("500MB", 500_000_000),
            ("1.5 GiB", 3 << 29),
            ("2Gi", 2 << 30),
            (" .5k ", 500),
        ] {
            assert_eq!(parse_bytes(text), Some(bytes), "{text}");
        }
        for text in ["", "MB", "-1", "1,5 GB", "500.000", "1.2.3G", "5 Mbit", "1e9", "99999999 PB"]
        {
            assert_eq!(parse_bytes(text), None, "{text}");
        }
    }

    #[test]
    fn equals_sizes_of_etcdctl() {
        let sizes = [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (9_960, "10 kB"),
            (16_384, "16 kB"),
            (20_480, "20 kB"),
            (21_504, "22 kB"),
            (24_576, "25 kB"),
            (200_000, "200 kB"),
            (311_296, "311 kB"),
            (684_032, "684 kB"),
            (999_999, "1000 kB"),
            (2_147_483_648, "2.1 GB"),
            (u64::MAX, "18 EB"),
        ];
        for (bytes, text) in sizes {
            assert_eq!(human_bytes(bytes), text);
        }
    }

    #[test]
    fn sizes_are_formatted_as_in_etcds_log() {
        let cases = [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (10_485_760, "10 MB"),
            (1_572_864, "1.6 MB"),
            (2_147_483_648, "2.1 GB"),
            (8_589_934_592, "8.6 GB"),
            (9_999_999_999_999_999_999, "10 EB"),
        ];
        for (bytes, text) in cases {
            assert_eq!(human_bytes(bytes), text);
        }
    }
}
