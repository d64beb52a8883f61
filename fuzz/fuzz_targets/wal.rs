//! Reads a WAL with any content.
//!
//! If the first byte is 0, the input is a segment. Otherwise it contains records, which get framing
//! and correct checksums: the type and the data of each. If the high bit of the type is set, the
//! record begins a new segment. The second and third byte are the index and the term of the
//! snapshot from which to read.
#![no_main]

use bytes::Bytes;
use fuzz::{take_byte, take_chunk, wal_segment};
use libfuzzer_sys::fuzz_target;
use pintle_wal::{Decoder, SnapshotId, read_from};

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let is_raw = take_byte(&mut rest) == 0;
    let from = SnapshotId { index: take_byte(&mut rest).into(), term: take_byte(&mut rest).into() };
    let segments = if is_raw { vec![Bytes::copy_from_slice(rest)] } else { take_segments(rest) };
    let names = (0u64..).map(|number| format!("{number:016x}-{number:016x}.wal"));
    let mut decoder = Decoder::from_bytes(names.zip(segments));
    let Ok(recovered) = read_from(&mut decoder, from) else { return };
    let mut next = from.index + 1;
    for entry in recovered.load().expect("the entries can be read again").entries {
        assert_eq!(entry.index(), next, "the entries follow the snapshot without a gap");
        next += 1;
    }
});

fn take_segments(mut rest: &[u8]) -> Vec<Bytes> {
    let mut segments = Vec::new();
    let mut records: Vec<(u8, &[u8])> = Vec::new();
    while !rest.is_empty() {
        let kind = take_byte(&mut rest);
        if kind & 0x80 != 0 {
            segments.push(wal_segment(records.drain(..)));
        }
        records.push((kind & 0x7f, take_chunk(&mut rest)));
    }
    segments.push(wal_segment(records));
    segments
}
