//! Abbreviated keys, which speed up the search in a node of the tree.
//!
//! The keys themselves are scattered over the heap, so comparing with one of them usually costs a
//! cache miss. Therefore each node also stores the common prefix of its keys and, in one array, the
//! eight bytes of each key that follow this prefix. A search compares these first and reads only
//! one or two keys at the end.

/// The common prefix of the keys in a node, and the bytes of each key that follow it.
#[derive(Debug, Default)]
pub(super) struct AbbreviatedKeys {
    prefix: Box<[u8]>,
    /// The eight bytes after the prefix, padded with zeros. They sort like the keys, but different
    /// keys can have equal abbreviations.
    abbreviations: Vec<u64>,
}

/// The capacity grows by this many keys at a time, like that of a leaf.
const GROWTH: usize = 8;
/// The number of abbreviations in a cache line.
const PER_LINE: usize = 8;
/// The number of cache lines of a full node. The builder of an index has far longer lists.
const NODE_LINES: usize = 8;

impl AbbreviatedKeys {
    /// Builds the abbreviations of sorted keys.
    pub(super) fn of<'k>(keys: impl Iterator<Item = &'k [u8]> + Clone) -> Self {
        let first = keys.clone().next().unwrap_or_default();
        let last = keys.clone().last().unwrap_or_default();
        let prefix: Box<[u8]> = first[..common_prefix_len(first, last)].into();
        let abbreviations = keys.map(|key| abbreviate(&key[prefix.len()..])).collect();
        Self { prefix, abbreviations }
    }

    /// Returns the position of a key, or the position at which it would be inserted. `key_at`
    /// returns the full key at a position.
    pub(super) fn find<'k>(
        &self,
        key: &[u8],
        key_at: impl Fn(usize) -> &'k [u8],
    ) -> Result<usize, usize> {
        let Some(tail) = key.strip_prefix(self.prefix.as_ref()) else {
            return Err(if key < self.prefix.as_ref() { 0 } else { self.abbreviations.len() });
        };
        let abbreviation = abbreviate(tail);
        let (mut from, mut to) = (count_less(&self.abbreviations, abbreviation), 0);
        if self.abbreviations.get(from).is_some_and(|other| *other == abbreviation) {
            to = from + self.abbreviations[from..].partition_point(|other| *other == abbreviation);
        }
        while from < to {
            let middle = from.midpoint(to);
            match key_at(middle).cmp(key) {
                std::cmp::Ordering::Less => from = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => to = middle,
            }
        }
        Err(from)
    }

    /// Inserts a key at a position. Returns false if the key does not have the common prefix; then
    /// the abbreviations must be rebuilt.
    #[must_use]
    pub(super) fn insert(&mut self, at: usize, key: &[u8]) -> bool {
        let Some(tail) = key.strip_prefix(self.prefix.as_ref()) else { return false };
        if self.abbreviations.is_empty() {
            return false;
        }
        if self.abbreviations.len() == self.abbreviations.capacity() {
            self.abbreviations.reserve_exact(GROWTH);
        }
        self.abbreviations.insert(at, abbreviate(tail));
        true
    }
}

/// Returns how many of the sorted numbers are less than `number`.
///
/// In a node, it first compares the last number of each cache line. The processor loads these at
/// the same time, while a binary search would wait for one cache miss after the other.
fn count_less(sorted: &[u64], number: u64) -> usize {
    let (lines, _) = sorted.as_chunks::<PER_LINE>();
    if lines.len() > NODE_LINES {
        return sorted.partition_point(|other| *other < number);
    }
    let skipped = PER_LINE * lines.iter().filter(|line| line[PER_LINE - 1] < number).count();
    skipped + sorted[skipped..].iter().take(PER_LINE).filter(|other| **other < number).count()
}

pub(super) fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

/// Returns the first eight bytes as a number that sorts like them.
pub(super) fn abbreviate(tail: &[u8]) -> u64 {
    match tail.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => tail.iter().rfold(0, |bits, byte| (bits >> 8) | u64::from(*byte) << 56),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abbreviations_sort_like_their_keys() {
        assert_eq!(abbreviate(b""), 0);
        assert_eq!(abbreviate(b"\x01\x02"), 0x0102 << 48);
        assert_eq!(abbreviate(b"\x01\x02\x03\x04\x05\x06\x07\x08\x09"), 0x0102_0304_0506_0708);
        assert!(abbreviate(b"a") < abbreviate(b"aa") && abbreviate(b"aa") < abbreviate(b"b"));
    }

    #[test]
    fn counts_like_a_binary_search() {
        for len in 0..80 {
            let sorted: Vec<u64> = (0..len).map(|at| at / 3 * 2 + 1).collect();
            for number in 0..60 {
                assert_eq!(count_less(&sorted, number), sorted.partition_point(|it| *it < number));
            }
        }
    }

    #[test]
    fn finds_every_key_and_every_insert_position() {
        let keys: Vec<&[u8]> = vec![
            b"common",
            b"common\0",
            b"common\0\0",
            b"common12345678",
            b"common12345678a",
            b"common12345678b",
            b"common2",
            b"common\xff",
        ];
        let abbreviated_keys = AbbreviatedKeys::of(keys.iter().copied());
        assert_eq!(abbreviated_keys.prefix.as_ref(), b"common");
        let others: [&[u8]; 9] = [
            b"",
            b"a",
            b"commo",
            b"common\0\0\0",
            b"common12345678aa",
            b"common12345678c",
            b"common\xff\xff",
            b"comn",
            b"d",
        ];
        for key in keys.iter().chain(&others) {
            let expected = keys.binary_search(key);
            assert_eq!(abbreviated_keys.find(key, |at| keys[at]), expected, "{key:?}");
        }
    }

    #[test]
    fn a_key_with_another_prefix_needs_a_rebuild() {
        let mut abbreviated_keys = AbbreviatedKeys::of([&b"ab1"[..], b"ab3"].into_iter());
        assert!(abbreviated_keys.insert(1, b"ab2"));
        assert_eq!(
            abbreviated_keys.abbreviations,
            [abbreviate(b"1"), abbreviate(b"2"), abbreviate(b"3")]
        );
        assert!(!abbreviated_keys.insert(3, b"ac"));
        assert!(!AbbreviatedKeys::default().insert(0, b"a"));
    }
}
