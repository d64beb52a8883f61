//! The file `member/pintle/unrenewed-leases`, by which leases expire on a sole voter that is
//! restarted more often than their TTL.
//!
//! It is written at an orderly stop, after the last renewal, and names the log entry with which the
//! next term will begin. It counts only for a leader whose term begins with exactly this entry, so
//! nobody, pintle or etcd, can have renewed a lease in between. Without a valid file each lease
//! starts with its whole TTL, as in etcd; that is why it needs no sync.
//!
//! The format is a list of big-endian numbers of 8 bytes: the version (1), cluster id, member id,
//! term and index of that entry; then id and remaining nanoseconds of each lease. The CRC-32C of
//! all this follows in 4 bytes.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use pintle_datadir::OwnFile;
use pintle_env::Access;
use pintle_state::{EntryId, LeaseId};

use crate::context::Context;

const VERSION: u64 = 1;

type RemainingTimes = BTreeMap<LeaseId, Duration>;

/// Writes the file for a member that stops after it has applied this entry as the leader.
pub(crate) fn save(context: &Context, last: EntryId, leases: &RemainingTimes) -> io::Result<()> {
    let next = EntryId { index: last.index + 1, term: last.term + 1 };
    let bytes = encode(header(context, next), leases);
    let (disk, member_dir) = (&context.environment.disk, &context.member_dir);
    disk.create_dir_all(&member_dir.own_dir())?;
    let file = disk.open(&member_dir.own_file(OwnFile::UnrenewedLeases), Access::Create)?;
    file.set_len(0)?;
    file.write_all_at(&bytes, 0)
}

/// Reads and removes the file. Returns `None` if it is missing or damaged, or was not written for
/// the term that begins with the entry `first`.
pub(crate) fn take(context: &Context, first: EntryId) -> Option<RemainingTimes> {
    let disk = &context.environment.disk;
    let path = context.member_dir.own_file(OwnFile::UnrenewedLeases);
    let file = disk.open(&path, Access::Read).ok()?;
    let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok()?];
    file.read_exact_at(&mut bytes, 0).ok()?;
    disk.remove_file(&path).ok()?;
    decode(&header(context, first), &bytes)
}

fn header(context: &Context, first: EntryId) -> Vec<u8> {
    let numbers = [VERSION, context.cluster_id, context.member_id, first.term, first.index];
    numbers.map(u64::to_be_bytes).concat()
}

fn encode(header: Vec<u8>, leases: &RemainingTimes) -> Vec<u8> {
    let mut bytes = header;
    for (id, left) in leases {
        bytes.put_i64(id.0);
        bytes.put_u64(u64::try_from(left.as_nanos()).unwrap_or(u64::MAX));
    }
    bytes.put_u32(crc32c::crc32c(&bytes));
    bytes
}

fn decode(header: &[u8], bytes: &[u8]) -> Option<RemainingTimes> {
    let (content, checksum) = bytes.split_last_chunk()?;
    if crc32c::crc32c(content) != u32::from_be_bytes(*checksum) {
        return None;
    }
    let records = content.strip_prefix(header)?.as_chunks::<16>().0.iter().map(|it| &it[..]);
    Some(
        records.map(|mut it| (LeaseId(it.get_i64()), Duration::from_nanos(it.get_u64()))).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_torn_or_damaged_or_has_another_header_is_ignored() {
        let leases = [(LeaseId(-3), Duration::from_millis(1500)), (LeaseId(7), Duration::ZERO)];
        let bytes = encode(b"header".to_vec(), &leases.into());
        assert_eq!(decode(b"header", &bytes), Some(leases.into()));
        assert_eq!(decode(b"other!", &bytes), None);
        for at in 0..bytes.len() {
            assert_eq!(decode(b"header", &bytes[..at]), None);
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(decode(b"header", &damaged), None);
        }
    }
}
