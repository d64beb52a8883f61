//! Keys of the records in the `key` bucket: the revision of a change, and a suffix for tombstones.

use std::fmt;

use crate::{Error, Revision};

/// The length of the key of a put: main revision, `_`, sub revision.
pub(crate) const PUT_LEN: usize = 17;
/// The additional last byte in the key of a tombstone.
const TOMBSTONE_SUFFIX: u8 = b't';
const SEPARATOR: u8 = b'_';

/// The key of a record. Record keys sort like their encoded bytes, which is by revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordKey {
    /// The revision of the change.
    pub revision: Revision,
    /// Whether the change deleted its key.
    pub tombstone: bool,
}

impl RecordKey {
    pub(crate) const fn put(revision: Revision) -> Self {
        Self { revision, tombstone: false }
    }

    pub(crate) const fn tombstone(revision: Revision) -> Self {
        Self { revision, tombstone: true }
    }

    /// Returns the smallest record key after this one.
    pub(crate) const fn next(self) -> Self {
        let Revision { main, sub } = self.revision;
        match self.tombstone {
            true => Self::put(Revision::new(main, sub + 1)),
            false => Self::tombstone(self.revision),
        }
    }

    /// Parses a key of the `key` bucket.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let damaged = || Error::Damaged(format!("not a revision key: {bytes:02x?}"));
        let tombstone = match bytes.get(PUT_LEN..) {
            Some([]) => false,
            Some([TOMBSTONE_SUFFIX]) => true,
            _ => return Err(damaged()),
        };
        let main = bytes.first_chunk::<8>().ok_or_else(damaged)?;
        let sub = bytes.get(9..PUT_LEN).and_then(|sub| sub.first_chunk::<8>());
        let sub = sub.ok_or_else(damaged)?;
        let revision = Revision::new(i64::from_be_bytes(*main), i64::from_be_bytes(*sub));
        // The index has 32 bits for `sub`. No transaction has more changes.
        if bytes.get(8) != Some(&SEPARATOR)
            || revision.main < 0
            || !(0..1 << 32).contains(&revision.sub)
        {
            return Err(damaged());
        }
        Ok(Self { revision, tombstone })
    }

    pub(crate) fn encode(self) -> EncodedRecordKey {
        let mut bytes = [TOMBSTONE_SUFFIX; PUT_LEN + 1];
        bytes[..8].copy_from_slice(&self.revision.main.to_be_bytes());
        bytes[8] = SEPARATOR;
        bytes[9..PUT_LEN].copy_from_slice(&self.revision.sub.to_be_bytes());
        EncodedRecordKey { bytes, len: PUT_LEN + usize::from(self.tombstone) }
    }
}

impl fmt::Debug for RecordKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}{}", self.revision, if self.tombstone { "t" } else { "" })
    }
}

/// The encoded bytes of a [`RecordKey`], stored without an allocation.
pub(crate) struct EncodedRecordKey {
    bytes: [u8; PUT_LEN + 1],
    len: usize,
}

impl AsRef<[u8]> for EncodedRecordKey {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_keys_like_etcd() {
        let put = RecordKey::put(Revision::new(2, 0));
        assert_eq!(put.encode().as_ref(), b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0");
        let tombstone = RecordKey::tombstone(Revision::new(5, 3));
        assert_eq!(tombstone.encode().as_ref(), b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\x03t");
        for key in [put, tombstone] {
            assert_eq!(
                RecordKey::parse(key.encode().as_ref()).expect("our own encoding is valid"),
                key
            );
        }
    }

    #[test]
    fn next_is_the_directly_following_key() {
        let put = RecordKey::put(Revision::new(5, 3));
        assert_eq!(put.next(), RecordKey::tombstone(Revision::new(5, 3)));
        assert_eq!(put.next().next(), RecordKey::put(Revision::new(5, 4)));
        assert!(put < put.next() && put.next() < put.next().next());
    }

    #[test]
    fn rejects_invalid_keys() {
        let valid = RecordKey::tombstone(Revision::new(5, 3)).encode().as_ref().to_vec();
        for len in 0..PUT_LEN {
            assert!(RecordKey::parse(&valid[..len]).is_err(), "{len} bytes");
        }
        for (at, byte) in [(0, 0x80), (8, b'-'), (9, 0x80), (9, 0x10), (17, b'x')] {
            let mut invalid = valid.clone();
            invalid[at] = byte;
            assert!(RecordKey::parse(&invalid).is_err(), "byte {at} = {byte:#x}");
        }
    }
}
