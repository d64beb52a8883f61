//! Header compression: HPACK (RFC 7541).

mod huffman;
mod table;

use bytes::Bytes;

use table::DynamicTable;

/// The maximum size of the dynamic table. This is the protocol's default, which our settings do not
/// change.
const MAX_TABLE_BYTES: usize = 4096;

/// A header field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// The name, which is in lower case in valid HTTP/2.
    pub name: Bytes,
    /// The value, which can be any bytes.
    pub value: Bytes,
}

/// A malformed header block. The connection must be closed, because the header tables of the two
/// sides now differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed header block")]
pub struct HpackError;

/// An HPACK decoder for the header blocks of one connection, in order.
#[derive(Debug)]
pub struct Decoder {
    table: DynamicTable,
    /// A buffer for Huffman-coded strings.
    text: Vec<u8>,
}

impl Default for Decoder {
    fn default() -> Self {
        Self::new()
    }
}

impl Decoder {
    /// Creates a decoder with an empty dynamic table.
    pub fn new() -> Self {
        Self { table: DynamicTable::new(MAX_TABLE_BYTES), text: Vec::new() }
    }

    /// Decodes a complete header block (HEADERS with its CONTINUATIONs) and passes its fields to
    /// `on_field`.
    ///
    /// A small block can contain far more than its size, so `on_field` must limit what it stores.
    /// The block must be decoded to its end all the same, because later blocks refer to its fields.
    pub fn decode(
        &mut self,
        mut block: &[u8],
        mut on_field: impl FnMut(Field),
    ) -> Result<(), HpackError> {
        let mut may_resize = true;
        while let Some(&first) = block.first() {
            match first {
                0x80.. => {
                    let index = read_int(&mut block, 7)?;
                    on_field(self.table.find(index).ok_or(HpackError)?);
                }
                0x40.. => {
                    let field = self.literal(&mut block, 6)?;
                    self.table.insert(field.clone());
                    on_field(field);
                }
                0x20.. => {
                    let limit_bytes = read_int(&mut block, 5)?;
                    if !may_resize || limit_bytes > MAX_TABLE_BYTES {
                        return Err(HpackError);
                    }
                    self.table.set_limit(limit_bytes);
                    continue;
                }
                // A literal without indexing, or one that is never indexed. The difference matters
                // only to proxies.
                _ => on_field(self.literal(&mut block, 4)?),
            }
            may_resize = false;
        }
        Ok(())
    }

    fn literal(&mut self, block: &mut &[u8], prefix_bits: u32) -> Result<Field, HpackError> {
        let name = match read_int(block, prefix_bits)? {
            0 => self.string(block)?,
            index => self.table.find(index).ok_or(HpackError)?.name,
        };
        Ok(Field { name, value: self.string(block)? })
    }

    fn string(&mut self, block: &mut &[u8]) -> Result<Bytes, HpackError> {
        let is_coded = block.first().is_some_and(|first| first & 0x80 != 0);
        let len = read_int(block, 7)?;
        let (string, rest) = block.split_at_checked(len).ok_or(HpackError)?;
        *block = rest;
        if !is_coded {
            return Ok(Bytes::copy_from_slice(string));
        }
        self.text.clear();
        huffman::decode(string, &mut self.text)?;
        Ok(Bytes::copy_from_slice(&self.text))
    }
}

/// Decodes an integer whose prefix has `prefix_bits` bits.
fn read_int(block: &mut &[u8], prefix_bits: u32) -> Result<usize, HpackError> {
    let mut next = || {
        let (&byte, rest) = block.split_first().ok_or(HpackError)?;
        *block = rest;
        Ok(usize::from(byte))
    };
    let mask = (1 << prefix_bits) - 1;
    let mut number = next()? & mask;
    if number < mask {
        return Ok(number);
    }
    // Four more bytes allow values up to 256 MiB, which is above all limits and cannot overflow.
    for shift in [0, 7, 14, 21] {
        let byte = next()?;
        number += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(HpackError)
}

/// Encodes a field, with the static table if possible. It does not change the peer's dynamic table,
/// so an encoded block can be reused.
pub fn encode(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    let mut name_index = 0;
    for (index, (known_name, known_value)) in table::STATIC_TABLE.iter().enumerate() {
        if known_name.as_bytes() == name {
            if known_value.as_bytes() == value {
                write_int(out, 0x80, 7, index + 1);
                return;
            }
            if name_index == 0 {
                name_index = index + 1;
            }
        }
    }
    write_int(out, 0, 4, name_index);
    if name_index == 0 {
        write_int(out, 0, 7, name.len());
        out.extend_from_slice(name);
    }
    write_int(out, 0, 7, value.len());
    out.extend_from_slice(value);
}

fn write_int(out: &mut Vec<u8>, pattern: u8, prefix_bits: u32, number: usize) {
    let mask = (1 << prefix_bits) - 1;
    if number < mask {
        out.push(pattern | number as u8);
        return;
    }
    out.push(pattern | mask as u8);
    let mut rest = number - mask;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(decoder: &mut Decoder, block: &[u8]) -> Result<Vec<(String, String)>, HpackError> {
        let mut fields = Vec::new();
        decoder.decode(block, |field| {
            let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            fields.push((text(&field.name), text(&field.value)));
        })?;
        Ok(fields)
    }

    fn fields(list: &[(&str, &str)]) -> Vec<(String, String)> {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    /// The requests of RFC 7541, C.3 (without Huffman coding) and C.4 (with it): three blocks with
    /// one dynamic table.
    #[test]
    fn decodes_the_requests_of_the_rfc() {
        let plain: [&[u8]; 3] = [
            b"\x82\x86\x84\x41\x0fwww.example.com",
            b"\x82\x86\x84\xbe\x58\x08no-cache",
            b"\x82\x87\x85\xbf\x40\x0acustom-key\x0ccustom-value",
        ];
        let coded: [&[u8]; 3] = [
            b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
            b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf",
            b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\
              \xe8\xb4\xbf",
        ];
        let host = (":authority", "www.example.com");
        let expected = [
            fields(&[(":method", "GET"), (":scheme", "http"), (":path", "/"), host]),
            fields(&[
                (":method", "GET"),
                (":scheme", "http"),
                (":path", "/"),
                host,
                ("cache-control", "no-cache"),
            ]),
            fields(&[
                (":method", "GET"),
                (":scheme", "https"),
                (":path", "/index.html"),
                host,
                ("custom-key", "custom-value"),
            ]),
        ];
        for blocks in [plain, coded] {
            let mut decoder = Decoder::new();
            for (block, expected) in blocks.iter().zip(&expected) {
                assert_eq!(decode(&mut decoder, block).as_ref(), Ok(expected));
            }
        }
    }

    #[test]
    fn a_full_table_evicts_its_oldest_entries() {
        let mut decoder = Decoder::new();
        // The table has room for one entry of 5 + 5 + 32 bytes. The second one evicts the first.
        let block = b"\x3f\x0b\x40\x05first\x05value\x40\x05other\x05value\xbe";
        let expected = fields(&[("first", "value"), ("other", "value"), ("other", "value")]);
        assert_eq!(decode(&mut decoder, block), Ok(expected));
        assert_eq!(decode(&mut decoder, b"\xbf"), Err(HpackError));
        // An entry that is larger than the table empties it, but the field is decoded.
        let long = fields(&[("first", "longer than the other")]);
        assert_eq!(decode(&mut decoder, b"\x40\x05first\x15longer than the other"), Ok(long));
        assert_eq!(decode(&mut decoder, b"\xbe"), Err(HpackError));
    }

    #[test]
    fn accepts_a_table_size_update_only_before_fields_and_within_the_limit() {
        assert_eq!(decode(&mut Decoder::new(), b"\x20\x3f\xe1\x1f\x82").map(|f| f.len()), Ok(1));
        assert_eq!(decode(&mut Decoder::new(), b"\x82\x20"), Err(HpackError));
        assert_eq!(decode(&mut Decoder::new(), b"\x3f\xe2\x1f"), Err(HpackError));
    }

    #[test]
    fn rejects_malformed_blocks() {
        let bad: [&[u8]; 8] = [
            b"\x80",                     // index 0
            b"\xbe",                     // the dynamic table is empty
            b"\x40",                     // no name
            b"\x40\x05ab",               // an incomplete name
            b"\x41",                     // no value
            b"\xff",                     // an incomplete index
            b"\xff\x80\x80\x80\x80\x01", // an index that is too long
            b"\x41\x82\xff\xff",         // padding of more than 7 bits
        ];
        for block in bad {
            assert_eq!(decode(&mut Decoder::new(), block), Err(HpackError), "{block:x?}");
        }
    }

    #[test]
    fn decodes_what_it_encodes() {
        let long = "x".repeat(300);
        let list = [
            (":status", "200"),
            (":status", "415"),
            ("content-type", "application/grpc"),
            ("grpc-status", "0"),
            ("grpc-message", long.as_str()),
        ];
        let mut block = Vec::new();
        for (name, value) in list {
            encode(&mut block, name.as_bytes(), value.as_bytes());
        }
        assert_eq!(block[0], 0x88, "a field of the static table is one byte");
        assert_eq!(decode(&mut Decoder::new(), &block), Ok(fields(&list)));
    }
}
