use bytes::Bytes;

/// The keys selected by a request: etcd's pair of `key` and `range_end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyRange {
    /// One key (`range_end` is empty).
    Single(Bytes),
    /// A key and all keys after it (`range_end` is the single byte 0x00).
    From(Bytes),
    /// Keys from the first (inclusive) to the second (exclusive). Empty if the second is not
    /// greater than the first.
    Between(Bytes, Bytes),
}

impl KeyRange {
    /// Creates the range from `key` and `range_end` of a request.
    pub fn new(key: Bytes, range_end: Bytes) -> Self {
        match range_end.as_ref() {
            [] => Self::Single(key),
            [0] => Self::From(key),
            _ => Self::Between(key, range_end),
        }
    }

    /// Returns the range of all keys that a store can hold.
    pub fn all() -> Self {
        Self::From(Bytes::from_static(&[0]))
    }

    /// The lower bound (inclusive).
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Single(key) | Self::From(key) | Self::Between(key, _) => key,
        }
    }

    /// The upper bound (exclusive); `None` if the range is open-ended or a single key.
    pub fn end(&self) -> Option<&Bytes> {
        match self {
            Self::Between(_, end) => Some(end),
            Self::Single(_) | Self::From(_) => None,
        }
    }

    /// Returns true if the key lies in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Single(only) => only == key,
            Self::From(start) => key >= start.as_ref(),
            Self::Between(start, end) => key >= start.as_ref() && key < end.as_ref(),
        }
    }

    /// Returns true if no key can lie in the range.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Between(start, end) if end <= start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static [u8], end: &'static [u8]) -> KeyRange {
        KeyRange::new(Bytes::from_static(key), Bytes::from_static(end))
    }

    #[test]
    fn an_empty_range_end_selects_one_key() {
        assert!(range(b"a", b"").contains(b"a"));
        assert!(!range(b"a", b"").contains(b"aa"));
    }

    #[test]
    fn a_zero_byte_as_range_end_selects_all_following_keys() {
        assert!(range(b"b", b"\0").contains(b"\xff\xff"));
        assert!(!range(b"b", b"\0").contains(b"a"));
        assert!(!range(b"b", b"\0").is_empty());
    }

    #[test]
    fn a_range_end_before_the_key_selects_nothing() {
        assert!(range(b"b", b"a").is_empty());
        assert!(range(b"b", b"b").is_empty());
        assert!(!range(b"b", b"a").contains(b"b"));
        assert!(!range(b"b", b"c").contains(b"c"));
    }
}
