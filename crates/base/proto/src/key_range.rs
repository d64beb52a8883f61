//! Ranges of keys, as requests contain them.

use bytes::Bytes;

/// A range end without an upper bound, and the lowest key.
pub const NO_END: Bytes = Bytes::from_static(&[0]);

/// Returns the `range_end` for all keys with a prefix. A single zero byte means no upper bound.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end.into();
        }
    }
    NO_END
}

/// Returns key and range end for the keys with a prefix. An empty prefix means all keys.
pub fn with_prefix(key: Bytes) -> (Bytes, Bytes) {
    match key.is_empty() {
        true => (NO_END, NO_END),
        false => {
            let end = prefix_end(&key);
            (key, end)
        }
    }
}

/// Returns key and range end for a key and all later ones. An empty key means all keys.
pub fn from_key(key: Bytes) -> (Bytes, Bytes) {
    (if key.is_empty() { NO_END } else { key }, NO_END)
}

/// Returns the first possible key after this one.
pub fn key_after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// Returns the prefix with which a key is counted in statistics: its first `depth` directories. If
/// it has fewer, the first word after them is added.
///
/// ```
/// use pintle_proto::key_range::prefix_at_depth;
///
/// assert_eq!(prefix_at_depth(b"/registry/pods/default/web", 3), b"/registry/pods/default/");
/// assert_eq!(prefix_at_depth(b"/service/member-1", 3), b"/service/member-");
/// ```
pub fn prefix_at_depth(key: &[u8], depth: usize) -> &[u8] {
    let mut end = usize::from(key.starts_with(b"/"));
    for _ in 0..depth {
        let rest = key.get(end..).unwrap_or_default();
        let Some(slash) = rest.iter().position(|byte| *byte == b'/') else {
            let letters = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
            let has_mark = rest.get(letters).is_some_and(u8::is_ascii_punctuation);
            end += (letters + usize::from(has_mark)).max(1);
            break;
        };
        end += slash + 1;
    }
    key.get(..end).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_the_next_one() {
        assert_eq!(prefix_end(b"a"), "b");
        assert_eq!(prefix_end(b"ab"), "ac");
        assert_eq!(prefix_end(b"a\xff"), "b");
        assert_eq!(prefix_end(b"a\xff\xff"), "b");
        assert_eq!(prefix_end(b"\xff\xff"), "\0");
        assert_eq!(prefix_end(b""), "\0");
    }

    #[test]
    fn an_empty_key_selects_all_keys() {
        assert_eq!(with_prefix(Bytes::new()), (NO_END, NO_END));
        assert_eq!(with_prefix("a".into()), ("a".into(), "b".into()));
        assert_eq!(from_key("a".into()), ("a".into(), NO_END));
        assert_eq!(from_key(Bytes::new()), (NO_END, NO_END));
    }
}
