//! Ranges of keys, and the parts of one that a user may read.

use bytes::Bytes;
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::key_range::{self, NO_END};

/// The keys from `start` up to, but without, `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The first key.
    pub start: Bytes,
    /// [`NO_END`] for all further keys.
    pub end: Bytes,
}

impl Span {
    /// Returns the span of all keys with a prefix.
    pub fn of_prefix(prefix: Bytes) -> Self {
        let (start, end) = key_range::with_prefix(prefix);
        Self { start, end }
    }

    /// Returns the request that reads the keys.
    pub fn request(&self) -> RangeRequest {
        RangeRequest { key: self.start.clone(), range_end: self.end.clone(), ..Default::default() }
    }

    fn of_permission(Permission { key, range_end, .. }: &Permission) -> Self {
        let end = if range_end.is_empty() { key_range::key_after(key) } else { range_end.clone() };
        Self { start: key.clone().max(NO_END), end }
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        self.end == NO_END || *key < *self.end
    }

    /// Returns the part from a key on, if there is one.
    pub(crate) fn starting_at(&self, key: &Bytes) -> Option<Self> {
        let start = self.start.clone().max(key.clone());
        self.ends_after(&start).then(|| Self { start, end: self.end.clone() })
    }

    /// Returns the keys that both have, if there are any.
    pub(crate) fn intersection(&self, other: &Self) -> Option<Self> {
        let ends_first = self.end != NO_END && other.ends_after(&self.end);
        let (first, second) = if ends_first { (self, other) } else { (other, self) };
        first.starting_at(&second.start)
    }

    /// Returns the parts that these permissions cover, in their order and without overlaps.
    pub(crate) fn permitted_by(&self, permissions: &[Permission]) -> Vec<Self> {
        let parts = permissions.iter().filter_map(|it| self.intersection(&Self::of_permission(it)));
        let mut parts: Vec<_> = parts.collect();
        parts.sort_by(|a, b| a.start.cmp(&b.start));
        let mut spans: Vec<Self> = Vec::new();
        for part in parts {
            match spans.last() {
                Some(last) if last.end == NO_END => break,
                Some(last) => spans.extend(part.starting_at(&last.end)),
                None => spans.push(part),
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_cut_to_the_prefix_and_do_not_overlap() {
        let granted = [("a/m", "a/p"), ("", "a/c"), ("a/n", "a/o"), ("a/e", ""), ("a/o", "\0")];
        let permissions = granted.map(|(key, range_end)| Permission {
            key: key.into(),
            range_end: range_end.into(),
            ..Permission::default()
        });
        let spans = |pairs: &[(&'static str, &'static str)]| {
            Vec::from_iter(pairs.iter().map(|(a, b)| Span { start: (*a).into(), end: (*b).into() }))
        };
        let permitted =
            |prefix: &'static str| Span::of_prefix(prefix.into()).permitted_by(&permissions);
        let inner = [("a/e", "a/e\0"), ("a/m", "a/p")];
        assert_eq!(permitted("a/"), spans(&[("a/", "a/c"), inner[0], inner[1], ("a/p", "a0")]));
        assert_eq!(permitted(""), spans(&[("\0", "a/c"), inner[0], inner[1], ("a/p", "\0")]));
        assert_eq!(permitted("a/d"), []);
    }
}
