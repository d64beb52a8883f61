use crate::Error;
use crate::bytes_at::{u16_at, u32_at, u64_at};
use crate::page::{HEADER_LEN, META_FLAG};

/// The value of `freelist` in a file that does not store its freelist. The free pages are then
/// found by a walk over all reachable pages.
pub(crate) const NO_FREELIST: u64 = u64::MAX;

/// The highest valid txid. Txids must not wrap around, because the commit with the highest one is
/// the newest.
const LAST_TXID: u64 = u64::MAX - 1;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The length of the page header and the meta, in bytes.
pub(crate) const META_PAGE_LEN: usize = HEADER_LEN + 64;

/// The content of a meta page: the root of one committed state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_size: u32,
    /// The root page of the root bucket, whose keys are the names of the buckets.
    pub(crate) root: u64,
    pub(crate) sequence: u64,
    /// The page of the stored freelist, or [`NO_FREELIST`].
    pub(crate) freelist: u64,
    /// The first page id that was never allocated.
    pub(crate) high_water: u64,
    pub(crate) txid: u64,
}

/// The reason why a meta page is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InvalidMeta {
    Invalid,
    Version(u32),
}

impl Meta {
    /// Decodes a meta page from at least [`META_PAGE_LEN`] bytes. Like bbolt it ignores the page
    /// header and checks only the checksum of the body.
    pub(crate) fn decode(page: &[u8]) -> Result<Self, InvalidMeta> {
        let body = page.get(HEADER_LEN..META_PAGE_LEN).ok_or(InvalidMeta::Invalid)?;
        if u32_at(body, 0) != Some(MAGIC) {
            return Err(InvalidMeta::Invalid);
        }
        let version = u32_at(body, 4).ok_or(InvalidMeta::Invalid)?;
        if version != VERSION {
            return Err(InvalidMeta::Version(version));
        }
        let sum = body.get(..56).map(fnv1a64);
        let meta = || {
            Some(Self {
                page_size: u32_at(body, 8)?,
                root: u64_at(body, 16)?,
                sequence: u64_at(body, 24)?,
                freelist: u64_at(body, 32)?,
                high_water: u64_at(body, 40)?,
                txid: u64_at(body, 48)?,
            })
        };
        match meta() {
            Some(meta) if sum.is_some() && sum == u64_at(body, 56) => Ok(meta),
            _ => Err(InvalidMeta::Invalid),
        }
    }

    /// Encodes a whole meta page with this page id.
    pub(crate) fn encode(&self, id: u64) -> Vec<u8> {
        let page_size = self.page_size as usize;
        let mut page = Vec::with_capacity(page_size);
        page.extend_from_slice(&id.to_le_bytes());
        page.extend_from_slice(&META_FLAG.to_le_bytes());
        page.extend_from_slice(&[0; 6]);
        let mut body = Vec::with_capacity(64);
        body.extend_from_slice(&MAGIC.to_le_bytes());
        body.extend_from_slice(&VERSION.to_le_bytes());
        body.extend_from_slice(&self.page_size.to_le_bytes());
        body.extend_from_slice(&[0; 4]);
        for number in [self.root, self.sequence, self.freelist, self.high_water, self.txid] {
            body.extend_from_slice(&number.to_le_bytes());
        }
        let sum = fnv1a64(&body);
        body.extend_from_slice(&sum.to_le_bytes());
        page.extend_from_slice(&body);
        page.resize(page_size.max(META_PAGE_LEN), 0);
        page
    }

    /// Returns the checksum that the meta page has, which covers all fields.
    pub(crate) fn checksum(&self) -> u64 {
        u64_at(&self.encode(0), META_PAGE_LEN - 8).unwrap_or_default()
    }

    /// Returns the id of the meta page that this transaction writes to.
    pub(crate) fn page_id(&self) -> u64 {
        self.txid % 2
    }

    /// Returns the txid of the next transaction.
    pub(crate) fn next_txid(&self) -> Result<u64, Error> {
        let next = self.txid.checked_add(1).filter(|next| *next <= LAST_TXID);
        next.ok_or(Error::corrupt(self.page_id(), "transaction ids are used up"))
    }

    /// Returns the length of the file up to the high water mark, in bytes.
    pub(crate) fn len_bytes(&self) -> u64 {
        self.high_water.saturating_mul(u64::from(self.page_size))
    }

    /// Checks that the fields are consistent, which a valid checksum does not guarantee.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let pages = 2..self.high_water;
        if self.txid > LAST_TXID {
            return Err(Error::corrupt(self.page_id(), "transaction id out of range"));
        }
        if !pages.contains(&self.root) {
            return Err(Error::corrupt(self.page_id(), "root page out of range"));
        }
        if self.freelist != NO_FREELIST && !pages.contains(&self.freelist) {
            return Err(Error::corrupt(self.page_id(), "freelist page out of range"));
        }
        if self.high_water.checked_mul(u64::from(self.page_size)).is_none() {
            return Err(Error::corrupt(self.page_id(), "high water mark out of range"));
        }
        Ok(())
    }
}

/// Returns whether a db file can have this page size.
pub(crate) fn is_page_size(size: u32) -> bool {
    size.is_power_of_two() && (1024..=16 << 20).contains(&size)
}

/// Returns the valid meta with the higher txid.
pub(crate) fn newest_meta(first: Option<Meta>, second: Option<Meta>) -> Option<Meta> {
    match (first, second) {
        (Some(a), Some(b)) => Some(if b.txid > a.txid { b } else { a }),
        (one, other) => one.or(other),
    }
}

fn fnv1a64(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, b| (hash ^ u64::from(*b)).wrapping_mul(0x100_0000_01b3))
}

/// Returns the fields of a page header: id, flags, count and overflow.
pub(crate) fn page_header(bytes: &[u8]) -> Option<(u64, u16, u16, u32)> {
    Some((u64_at(bytes, 0)?, u16_at(bytes, 8)?, u16_at(bytes, 10)?, u32_at(bytes, 12)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(txid: u64) -> Meta {
        Meta { page_size: 4096, root: 4, sequence: 0, freelist: NO_FREELIST, high_water: 6, txid }
    }

    #[test]
    fn checksum_matches_a_page_written_by_bbolt() {
        let page = meta(15).encode(1);
        assert_eq!(u64_at(&page, 72), Some(0xab2a_2d91_02a1_b52e));
    }

    #[test]
    fn encodes_and_decodes_and_rejects_any_flipped_bit() {
        let page = meta(15).encode(1);
        assert_eq!(Meta::decode(&page), Ok(meta(15)));
        for bit in 0..64 * 8 {
            let mut broken = page.clone();
            broken[HEADER_LEN + bit / 8] ^= 1 << (bit % 8);
            assert!(Meta::decode(&broken).is_err(), "bit {bit}");
        }
        for len in 0..META_PAGE_LEN {
            assert_eq!(Meta::decode(&page[..len]), Err(InvalidMeta::Invalid));
        }
    }

    #[test]
    fn an_unknown_version_is_reported() {
        let mut page = meta(15).encode(1);
        page[20] = 3;
        assert_eq!(Meta::decode(&page), Err(InvalidMeta::Version(3)));
    }

    #[test]
    fn the_valid_meta_with_the_higher_txid_is_newest() {
        assert_eq!(newest_meta(Some(meta(2)), Some(meta(3))), Some(meta(3)));
        assert_eq!(newest_meta(Some(meta(4)), Some(meta(3))), Some(meta(4)));
        assert_eq!(newest_meta(None, Some(meta(3))), Some(meta(3)));
        assert_eq!(newest_meta(None, None), None);
    }
}
