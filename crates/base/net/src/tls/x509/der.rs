//! A reader of DER, the encoding of certificates and keys, that is as strict as Go's.

use jiff::civil::DateTime;

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
const UTF8_STRING: u8 = 0x0c;
const NUMERIC_STRING: u8 = 0x12;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;

/// The encoded value NULL.
pub(super) const NULL: &[u8] = &[0x05, 0x00];

/// Returns the tag `[number]` of a field with a simple value.
pub(super) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// Returns the tag `[number]` of a field that contains other values.
pub(super) const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

/// Bytes that have not been read yet. All methods return `None` for malformed input, after which
/// the position is undefined.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Der<'a>(pub(super) &'a [u8]);

impl<'a> Der<'a> {
    pub(super) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the next value has this tag.
    pub(super) fn has(self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// Reads a value, and returns its tag and its content.
    pub(super) fn any(&mut self) -> Option<(u8, Der<'a>)> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let has_long_tag = tag & 0x1f == 0x1f;
        let (len, rest) = match first {
            _ if has_long_tag => return None,
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let len = digits.iter().fold(0, |len, digit| (len << 8) | usize::from(*digit));
                let is_shortest = len >= 0x80 && !digits.starts_with(&[0]);
                is_shortest.then_some((len, rest))?
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        Some((tag, Der(content)))
    }

    /// Reads a value, and returns it with its tag and length.
    pub(super) fn encoded(&mut self) -> Option<&'a [u8]> {
        let before = self.0;
        self.any()?;
        before.get(..before.len() - self.0.len())
    }

    /// Reads a value with this tag, and returns its content.
    pub(super) fn read(&mut self, tag: u8) -> Option<Der<'a>> {
        self.any().and_then(|(found, content)| (found == tag).then_some(content))
    }

    /// Reads a field that may be absent.
    pub(super) fn optional<T>(
        &mut self,
        tag: u8,
        read: impl FnOnce(&mut Self, u8) -> Option<T>,
    ) -> Option<Option<T>> {
        if self.has(tag) { read(self, tag).map(Some) } else { Some(None) }
    }

    /// Reads items up to the end.
    pub(super) fn all<T>(mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.is_empty() {
            items.push(read(&mut self)?);
        }
        Some(items)
    }

    /// Reads a boolean that is false if it is absent.
    pub(super) fn flag(&mut self) -> Option<bool> {
        match self.optional(BOOLEAN, Self::read)?.map(|content| content.0) {
            None | Some([0x00]) => Some(false),
            Some([0xff]) => Some(true),
            Some(_) => None,
        }
    }

    /// Reads an integer of any size, in two's complement with the highest byte first.
    fn integer(&mut self, tag: u8) -> Option<&'a [u8]> {
        match self.read(tag)?.0 {
            [] | [0x00, 0..0x80, ..] | [0xff, 0x80..=0xff, ..] => None,
            bytes => Some(bytes),
        }
    }

    /// Reads an integer that is not negative, without leading zeros. It is empty for 0.
    pub(super) fn unsigned(&mut self) -> Option<&'a [u8]> {
        match self.integer(INTEGER)? {
            [0x80..=0xff, ..] => None,
            [0x00, bytes @ ..] => Some(bytes),
            bytes => Some(bytes),
        }
    }

    /// Reads an integer of at most 64 bits.
    pub(super) fn number(&mut self, tag: u8) -> Option<i64> {
        let bytes = self.integer(tag).filter(|bytes| bytes.len() <= 8)?;
        let sign = if *bytes.first()? < 0x80 { 0 } else { -1 };
        Some(bytes.iter().fold(sign, |number, byte| (number << 8) | i64::from(*byte)))
    }

    /// Reads an object identifier whose numbers may have any size.
    pub(super) fn large_oid(&mut self) -> Option<&'a [u8]> {
        let oid = self.read(OID)?.0;
        let is_padded = oid_numbers(oid).any(|number| number.starts_with(&[0x80]));
        (*oid.last()? < 0x80 && !is_padded).then_some(oid)
    }

    /// Reads an object identifier whose numbers have at most 31 bits.
    pub(super) fn oid(&mut self) -> Option<&'a [u8]> {
        let fits = |number: &[u8]| number.len() < 5 || matches!(number, [..0x88, _, _, _, _]);
        self.large_oid().filter(|oid| oid_numbers(oid).all(fits))
    }

    /// Reads a bit string. Returns its bytes, and how many bits of the last one are unused.
    pub(super) fn bits(&mut self) -> Option<(&'a [u8], u8)> {
        let (&unused, bytes) = self.read(BIT_STRING)?.0.split_first()?;
        let zeros = bytes.last().map_or(0, |last| last.trailing_zeros().min(7));
        (u32::from(unused) <= zeros).then_some((bytes, unused))
    }

    /// Reads an algorithm identifier. Returns its object identifier and its encoded parameters,
    /// which may be empty.
    pub(super) fn algorithm(&mut self) -> Option<(&'a [u8], &'a [u8])> {
        let mut fields = self.read(SEQUENCE)?;
        let oid = fields.oid()?;
        Some((oid, if fields.is_empty() { &[] } else { fields.encoded()? }))
    }

    /// Reads a string of one of the types that names may have.
    pub(super) fn string(&mut self) -> Option<String> {
        let (tag, Der(bytes)) = self.any()?;
        let is_allowed: fn(&u8) -> bool = match tag {
            UTF8_STRING => return String::from_utf8(bytes.to_vec()).ok(),
            BMP_STRING => return bmp_string(bytes),
            // It is read as Latin-1.
            T61_STRING => |_| true,
            IA5_STRING => u8::is_ascii,
            NUMERIC_STRING => |byte| byte.is_ascii_digit() || *byte == b' ',
            PRINTABLE_STRING => {
                |byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte)
            }
            _ => return None,
        };
        bytes.iter().all(is_allowed).then(|| bytes.iter().copied().map(char::from).collect())
    }

    /// Reads a time such as `491231235959Z` or `20491231235959+0100`, in seconds since 1970.
    pub(super) fn time(&mut self) -> Option<i64> {
        let (tag, Der(text)) = self.any()?;
        let (digits, zone) = text.split_at(text.iter().position(|it| !it.is_ascii_digit())?);
        let numbers = two_digit_numbers(digits)?;
        let (century, rest) = match (tag, numbers.as_slice()) {
            (UTC_TIME, rest @ [..50, ..]) => (20, rest),
            (UTC_TIME, rest) => (19, rest),
            (GENERALIZED_TIME, [century, rest @ ..]) if rest.len() == 6 => (*century, rest),
            _ => return None,
        };
        let (&[year, month, day, hour, minute], second) = rest.split_first_chunk()?;
        let second = match second {
            [] => 0,
            [second] => *second,
            _ => return None,
        };
        let year = i16::from(century) * 100 + i16::from(year);
        let local = DateTime::new(year, month, day, hour, minute, second, 0).ok()?;
        let seconds = local.duration_since(DateTime::constant(1970, 1, 1, 0, 0, 0, 0)).as_secs();
        Some(seconds - zone_seconds(zone)?)
    }
}

/// Returns the encoded numbers of an object identifier.
fn oid_numbers(oid: &[u8]) -> impl Iterator<Item = &[u8]> {
    oid.split_inclusive(|byte| *byte < 0x80)
}

/// Formats an object identifier from [`Der::oid`] as in `2.5.29.17`, for messages.
pub(super) fn oid_text(oid: &[u8]) -> String {
    // Anybody can send an identifier of many kilobytes.
    const MAX_NUMBERS: usize = 32;
    let value = |bytes: &[u8]| bytes.iter().fold(0, |sum, it| (sum << 7) | u64::from(it & 0x7f));
    let mut numbers = oid_numbers(oid).map(value);
    let first_two = numbers.next().unwrap_or_default();
    let first = (first_two / 40).min(2);
    let all = [first, first_two - first * 40].into_iter().chain(numbers).take(MAX_NUMBERS);
    all.map(|number| number.to_string()).collect::<Vec<_>>().join(".")
}

/// Decodes UCS-2, which may end with a zero.
fn bmp_string(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.trim_suffix(&[0, 0]).as_chunks::<2>() else {
        return None;
    };
    let decode = |unit: &[u8; 2]| match u16::from_be_bytes(*unit) {
        0xfdd0..=0xfdef | 0xfffe.. => None,
        unit => char::from_u32(unit.into()),
    };
    units.iter().map(decode).collect()
}

fn two_digit_numbers(digits: &[u8]) -> Option<Vec<i8>> {
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let number = |pair: &[u8; 2]| match *pair {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => {
            i8::try_from((tens - b'0') * 10 + (ones - b'0')).ok()
        }
        _ => None,
    };
    pairs.iter().map(number).collect()
}

/// Returns the offset of a time zone. An offset of 0 must be written as `Z`.
fn zone_seconds(zone: &[u8]) -> Option<i64> {
    let (sign, digits) = match zone {
        b"Z" => return Some(0),
        [b'+', digits @ ..] => (1, digits),
        [b'-', digits @ ..] => (-1, digits),
        _ => return None,
    };
    let [hours @ ..=24, minutes @ ..60] = two_digit_numbers(digits)?[..] else { return None };
    let seconds = (i64::from(hours) * 60 + i64::from(minutes)) * 60;
    (seconds != 0).then_some(sign * seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag, u8::try_from(content.len()).expect("the content is short")], content].concat()
    }

    #[test]
    fn lengths_and_integers_have_their_shortest_form() {
        for bad in [&b"\x04\x81\x01a"[..], b"\x04\x80a\0\0", b"\x04\x02a", b"\x1f\x01a", b"\x04"] {
            assert!(Der(bad).any().is_none(), "{bad:?}");
        }
        let number = |content: &[u8]| Der(&encode(INTEGER, content)).number(INTEGER);
        assert_eq!(number(&[0x00, 0x80]), Some(128));
        assert_eq!(number(&[0xff, 0x7f]), Some(-129));
        for bad in [&[][..], &[0x00, 0x7f], &[0xff, 0x80], &[1; 9]] {
            assert_eq!(number(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn object_identifiers_have_numbers_of_31_bits() {
        let text = |content: &[u8]| Der(&encode(OID, content)).oid().map(oid_text);
        assert_eq!(text(b"\x88\x37\x87\xff\xff\xff\x7f").as_deref(), Some("2.999.2147483647"));
        for bad in [&b""[..], b"\x55\x88\x80\x80\x80\x00", b"\x55\x80\x01", b"\x55\x81"] {
            assert_eq!(text(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn times_may_have_a_zone_and_lack_seconds() {
        for (tag, text, expected) in [
            (UTC_TIME, "700101000001Z", Some(1)),
            (UTC_TIME, "7001010100+0100", Some(0)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (UTC_TIME, "500101000000Z", Some(-631_152_000)),
            (GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (GENERALIZED_TIME, "197001010000Z", None),
            (GENERALIZED_TIME, "19700101000000.5Z", None),
            (UTC_TIME, "700101000000+0000", None),
            (UTC_TIME, "700230000000Z", None),
            (UTC_TIME, "700101000060Z", None),
            (UTC_TIME, "700101000000", None),
        ] {
            assert_eq!(Der(&encode(tag, text.as_bytes())).time(), expected, "{text}");
        }
    }

    #[test]
    fn strings_are_decoded_by_their_type() {
        let string = |tag, content: &[u8]| Der(&encode(tag, content)).string();
        assert_eq!(string(BMP_STRING, b"\0r\0\xf6\0\0").as_deref(), Some("rö"));
        assert_eq!(string(T61_STRING, b"r\xf6").as_deref(), Some("rö"));
        assert_eq!(string(PRINTABLE_STRING, b"*.a&b").as_deref(), Some("*.a&b"));
        assert_eq!(string(PRINTABLE_STRING, b"a_b"), None);
        assert_eq!(string(BMP_STRING, b"\xd8\0"), None);
        assert_eq!(string(OCTET_STRING, b"root"), None);
    }
}
