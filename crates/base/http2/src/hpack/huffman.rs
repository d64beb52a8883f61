//! The Huffman code of strings (RFC 7541, appendix B).
//!
//! The code is canonical: in the order of length and then symbol, each code is the previous one
//! plus one. So it is fully described by the symbols of each code length.

use super::HpackError;

/// The code lengths in bits with their symbols in order. The code after the last one means end of
/// string, which is not allowed in strings.
const SYMBOLS: [(u32, &[u8]); 21] = [
    (5, b"012aceiost"),
    (6, b" %-./3456789=A_bdfghlmnpru"),
    (7, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, b"&*,;XZ"),
    (10, b"!\"()?"),
    (11, b"'+|"),
    (12, b"#>"),
    (13, b"\x00$@[]~"),
    (14, b"^}"),
    (15, b"<`{"),
    (19, b"\\\xc3\xd0"),
    (20, b"\x80\x82\x83\xa2\xb8\xc2\xe0\xe2"),
    (21, b"\x99\xa1\xa7\xac\xb0\xb1\xb3\xd1\xd8\xd9\xe3\xe5\xe6"),
    (
        22,
        b"\x81\x84\x85\x86\x88\x92\x9a\x9c\xa0\xa3\xa4\xa9\xaa\xad\xb2\xb5\xb9\xba\xbb\xbd\xbe\xc4\
          \xc6\xe4\xe8\xe9",
    ),
    (
        23,
        b"\x01\x87\x89\x8a\x8b\x8c\x8d\x8f\x93\x95\x96\x97\x98\x9b\x9d\x9e\xa5\xa6\xa8\xae\xaf\xb4\
          \xb6\xb7\xbc\xbf\xc5\xe7\xef",
    ),
    (24, b"\x09\x8e\x90\x91\x94\x9f\xab\xce\xd7\xe1\xec\xed"),
    (25, b"\xc7\xcf\xea\xeb"),
    (26, b"\xc0\xc1\xc8\xc9\xca\xcd\xd2\xd5\xda\xdb\xee\xf0\xf2\xf3\xff"),
    (27, b"\xcb\xcc\xd3\xd4\xd6\xdd\xde\xdf\xf1\xf4\xf5\xf6\xf7\xf8\xfa\xfb\xfc\xfd\xfe"),
    (
        28,
        b"\x02\x03\x04\x05\x06\x07\x08\x0b\x0c\x0e\x0f\x10\x11\x12\x13\x14\x15\x17\x18\x19\x1a\x1b\
          \x1c\x1d\x1e\x1f\x7f\xdc\xf9",
    ),
    (30, b"\x0a\x0d\x16"),
];

/// The length of the longest code in bits. For comparison, all codes are padded on the right to
/// this length.
const MAX_CODE_BITS: u32 = 30;

/// The codes of one length.
struct CodesOfLength {
    bits: u32,
    symbols: &'static [u8],
    /// The first code, padded with zeros.
    first: u32,
    /// The code after the last one, padded with zeros.
    end: u32,
}

const CODES: [CodesOfLength; SYMBOLS.len()] = codes();

const fn codes() -> [CodesOfLength; SYMBOLS.len()] {
    let mut rows =
        [const { CodesOfLength { bits: 0, symbols: &[], first: 0, end: 0 } }; SYMBOLS.len()];
    let mut code = 0;
    let mut number = 0;
    while number < SYMBOLS.len() {
        let (bits, symbols) = SYMBOLS[number];
        let end = code + ((symbols.len() as u32) << (MAX_CODE_BITS - bits));
        rows[number] = CodesOfLength { bits, symbols, first: code, end };
        code = end;
        number += 1;
    }
    rows
}

/// Decodes a string and appends it to `out`.
pub(super) fn decode(coded: &[u8], out: &mut Vec<u8>) -> Result<(), HpackError> {
    let mut rest = coded.iter();
    let (mut bits, mut bit_count) = (0_u64, 0_u32);
    loop {
        while bit_count < MAX_CODE_BITS
            && let Some(&byte) = rest.next()
        {
            bits = bits << 8 | u64::from(byte);
            bit_count += 8;
        }
        let code = next_code(bits, bit_count);
        match CODES.iter().find(|row| code < row.end) {
            Some(row) if row.bits <= bit_count => {
                let index = (code - row.first) >> (MAX_CODE_BITS - row.bits);
                out.push(*row.symbols.get(index as usize).ok_or(HpackError)?);
                bit_count -= row.bits;
            }
            // Fewer than 8 bits are left, all of them ones: valid padding.
            _ if bit_count < 8 && code == next_code(0, 0) => return Ok(()),
            _ => return Err(HpackError),
        }
    }
}

/// Returns the next `MAX_CODE_BITS` bits, padded with ones at the end of the string.
fn next_code(bits: u64, bit_count: u32) -> u32 {
    let code = if bit_count >= MAX_CODE_BITS {
        bits >> (bit_count - MAX_CODE_BITS)
    } else {
        let missing = MAX_CODE_BITS - bit_count;
        bits << missing | ((1 << missing) - 1)
    };
    code as u32 & ((1 << MAX_CODE_BITS) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the code of a symbol, aligned to the right, and its length in bits.
    fn code_of(symbol: u8) -> (u64, u32) {
        let row = CODES.iter().find(|row| row.symbols.contains(&symbol)).unwrap();
        let index = row.symbols.iter().position(|&other| other == symbol).unwrap();
        (u64::from(row.first >> (MAX_CODE_BITS - row.bits)) + index as u64, row.bits)
    }

    fn encode(text: &[u8]) -> Vec<u8> {
        let (mut out, mut bits, mut bit_count) = (Vec::new(), 0_u64, 0);
        for &symbol in text {
            let (code, len) = code_of(symbol);
            bits = bits << len | code;
            bit_count += len;
            while bit_count >= 8 {
                bit_count -= 8;
                out.push((bits >> bit_count) as u8);
            }
        }
        if bit_count > 0 {
            out.push((bits << (8 - bit_count)) as u8 | (0xff >> bit_count));
        }
        out
    }

    fn decoded(coded: &[u8]) -> Result<Vec<u8>, HpackError> {
        let mut out = Vec::new();
        decode(coded, &mut out).map(|()| out)
    }

    #[test]
    fn every_byte_has_one_code_and_the_last_code_is_end_of_string() {
        let mut all: Vec<u8> = SYMBOLS.iter().flat_map(|(_, symbols)| symbols.to_vec()).collect();
        all.sort_unstable();
        assert!(all.iter().copied().eq(0..=255));
        assert_eq!(CODES.last().unwrap().end, (1 << MAX_CODE_BITS) - 1);
    }

    #[test]
    fn decodes_the_examples_of_the_rfc() {
        let host = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decoded(host).unwrap(), b"www.example.com");
        assert_eq!(decoded(b"\xa8\xeb\x10\x64\x9c\xbf").unwrap(), b"no-cache");
        assert_eq!(decoded(b"\x64\x02").unwrap(), b"302");
    }

    #[test]
    fn decodes_what_it_encodes_at_every_bit_offset() {
        for start in 0..=255_u8 {
            let text: Vec<u8> = (0..=255).map(|byte: u8| byte.wrapping_mul(7) ^ start).collect();
            assert_eq!(decoded(&encode(&text)).unwrap(), text);
        }
        assert_eq!(decoded(b"").unwrap(), b"");
    }

    #[test]
    fn accepts_only_padding_of_less_than_8_one_bits() {
        // The code of '0' is 00000.
        assert_eq!(decoded(b"\x07").unwrap(), b"0");
        for bad in [&b"\x00"[..], b"\x06", b"\x07\xff", b"\xff", b"\xff\xff\xff\xff\xff"] {
            assert_eq!(decoded(bad), Err(HpackError), "{bad:x?}");
        }
    }
}
