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

#[cfg(test)]
mod tests {
    use super::*;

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
