//! Ranges of keys, as requests contain them.

use bytes::Bytes;
use proto::prefix_end;

/// A range end without an upper bound, and the lowest key.
pub(crate) const NO_END: Bytes = Bytes::from_static(&[0]);

/// Returns key and range end for `--prefix`. An empty prefix means all keys.
pub(crate) fn with_prefix(key: Bytes) -> (Bytes, Bytes) {
    match key.is_empty() {
        true => (NO_END, NO_END),
        false => {
            let end = prefix_end(&key);
            (key, end)
        }
    }
}

/// Returns key and range end for `--from-key`. An empty key means all keys.
pub(crate) fn from_key(key: Bytes) -> (Bytes, Bytes) {
    (if key.is_empty() { NO_END } else { key }, NO_END)
}

/// Returns the first possible key after this one.
pub(crate) fn key_after(key: &[u8]) -> Bytes {
    let mut next = key.to_vec();
    next.push(0);
    next.into()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{NO_END, from_key, with_prefix};

    #[test]
    fn an_empty_key_selects_all_keys() {
        assert_eq!(with_prefix(Bytes::new()), (NO_END, NO_END));
        assert_eq!(with_prefix("a".into()), ("a".into(), "b".into()));
        assert_eq!(from_key("a".into()), ("a".into(), NO_END));
        assert_eq!(from_key(Bytes::new()), (NO_END, NO_END));
    }
}
