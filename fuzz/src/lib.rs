//! Shared functions of the fuzz targets: they split the fuzzer's input into parts and add the
//! framing and checksums that a decoder expects.
//!
//! A fuzzer cannot guess checksums, so the targets compute them, to reach the code behind the
//! check. Each target tests one decoder for panics, and checks a property of its result.
//!
//! ```text
//!   input --split--> records, entries --framing, checksums--> decoder --> checks
//! ```

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Access, Disk, SimDisk};
use pintle_proto::{Message, walpb};

/// Removes the first byte and returns it, or returns 0 if there is none.
pub fn take_byte(rest: &mut &[u8]) -> u8 {
    let Some((first, remaining)) = rest.split_first() else { return 0 };
    *rest = remaining;
    *first
}

/// Removes the first chunk and returns it: a length of two bytes, and as many bytes, or all if
/// there are fewer.
pub fn take_chunk<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let len = usize::from(take_byte(rest)) | usize::from(take_byte(rest)) << 8;
    let (chunk, remaining) = rest.split_at(len.min(rest.len()));
    *rest = remaining;
    chunk
}

/// Appends a chunk in the format of [`take_chunk`].
pub fn put_chunk(out: &mut Vec<u8>, chunk: &[u8]) {
    let len = u16::try_from(chunk.len()).expect("chunks of seeds are shorter than 64 KiB");
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(chunk);
}

/// Returns a WAL segment with these records, with framing and checksums.
pub fn wal_segment<'a>(records: impl IntoIterator<Item = (u8, &'a [u8])>) -> Bytes {
    const CRC_RECORD: u8 = 4;
    let mut out = Vec::new();
    let mut crc = 0;
    for (kind, data) in records {
        if kind != CRC_RECORD {
            crc = crc32c::crc32c_append(crc, data);
        }
        let record = walpb::Record {
            r#type: Some(i64::from(kind)),
            crc: Some(crc),
            data: (!data.is_empty()).then(|| Bytes::copy_from_slice(data)),
        };
        let body = record.encode_to_vec();
        let padding = (8 - body.len() % 8) % 8;
        let mut header = body.len() as u64;
        if padding > 0 {
            header |= (0x80 | padding as u64) << 56;
        }
        out.extend_from_slice(&header.to_le_bytes());
        out.extend_from_slice(&body);
        out.extend_from_slice(&[0; 8][..padding]);
    }
    out.into()
}

/// Sets the checksums of both meta pages. The position of the second one follows from the page size
/// in the first one.
pub fn set_meta_checksums(file: &mut [u8]) {
    const HEADER: usize = 16;
    const BODY: usize = 64;
    const CHECKSUMMED: usize = 56;
    let page_size = file
        .get(HEADER + 8..HEADER + 12)
        .map_or(0, |bytes| u32::from_le_bytes(bytes.try_into().expect("four bytes")) as usize);
    for start in [HEADER, page_size.saturating_add(HEADER)] {
        let Some(body) = file.get_mut(start..).and_then(|rest| rest.get_mut(..BODY)) else {
            continue;
        };
        let mut sum = 0xcbf2_9ce4_8422_2325_u64;
        for byte in &body[..CHECKSUMMED] {
            sum = (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        body[CHECKSUMMED..].copy_from_slice(&sum.to_le_bytes());
    }
}

/// Returns a simulated disk with one file.
pub fn disk_with(path: &Path, content: &[u8]) -> Arc<dyn Disk> {
    let disk = SimDisk::new(1);
    let file = disk.open(path, Access::Create).expect("the disk is empty");
    file.write_all_at(content, 0).expect("the disk has room");
    Arc::new(disk)
}
