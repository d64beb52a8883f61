use bytes::Bytes;
use pintle_proto::authpb::permission::Type;
use pintle_proto::authpb::{Permission, Role};
use pintle_proto::key_range::key_after;

/// The exclusive end of a range of keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RangeEnd {
    /// The range ends before this key.
    Key(Bytes),
    /// The range has no end. This variant must be the last one: it is greater than every key.
    Unbounded,
}

impl RangeEnd {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(end) => key < end.as_ref(),
            Self::Unbounded => true,
        }
    }
}

/// The combined permissions of roles. Each list has disjoint, non-adjacent ranges in key order.
#[derive(Debug)]
pub(crate) struct PermittedRanges {
    read: Vec<(Bytes, RangeEnd)>,
    write: Vec<(Bytes, RangeEnd)>,
}

/// The kind of access to a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

impl PermittedRanges {
    pub(crate) fn new<'a>(roles: impl Iterator<Item = &'a Role> + Clone) -> Self {
        let ranges = |wanted: &[i32]| {
            let granted = roles.clone().flat_map(|role| &role.key_permission);
            merge_ranges(granted.filter(|granted| wanted.contains(&granted.perm_type)))
        };
        Self {
            read: ranges(&[Type::Read as i32, Type::Readwrite as i32]),
            write: ranges(&[Type::Write as i32, Type::Readwrite as i32]),
        }
    }

    /// Returns whether the roles permit access to the range from `key` to `range_end`, encoded as
    /// in a request. As in etcd, an empty range requires permission for its start key.
    pub(crate) fn covers(&self, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        match (self.end_of_range_with(access, key), range_end) {
            (None, _) => false,
            (Some(_), []) | (Some(RangeEnd::Unbounded), _) => true,
            (Some(RangeEnd::Key(_)), [0]) => false,
            (Some(RangeEnd::Key(end)), wanted_end) => end.as_ref() >= wanted_end,
        }
    }

    /// Returns the end of the range that contains `key`.
    fn end_of_range_with(&self, access: Access, key: &[u8]) -> Option<&RangeEnd> {
        let ranges = match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
        };
        let after = ranges.partition_point(|(begin, _)| begin.as_ref() <= key);
        let (_, end) = ranges.get(after.checked_sub(1)?)?;
        end.is_after(key).then_some(end)
    }
}

fn merge_ranges<'a>(permissions: impl Iterator<Item = &'a Permission>) -> Vec<(Bytes, RangeEnd)> {
    // Old releases of etcd have stored permissions with the empty key. They permit nothing there.
    let mut ranges: Vec<(Bytes, RangeEnd)> = permissions
        .filter(|permission| !permission.key.is_empty())
        .map(|permission| (permission.key.clone(), range_end_of(permission)))
        .filter(|(begin, end)| end.is_after(begin))
        .collect();
    ranges.sort_unstable();
    let mut merged: Vec<(Bytes, RangeEnd)> = Vec::with_capacity(ranges.len());
    for (begin, end) in ranges {
        match merged.last_mut() {
            Some((_, last)) if *last >= RangeEnd::Key(begin.clone()) => {
                *last = end.max(last.clone());
            }
            _ => merged.push((begin, end)),
        }
    }
    merged
}

fn range_end_of(permission: &Permission) -> RangeEnd {
    match permission.range_end.as_ref() {
        [] => RangeEnd::Key(key_after(&permission.key)),
        [0] => RangeEnd::Unbounded,
        _ => RangeEnd::Key(permission.range_end.clone()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn permission(kind: Type, key: &[u8], range_end: &[u8]) -> Permission {
        Permission {
            perm_type: kind as i32,
            key: Bytes::copy_from_slice(key),
            range_end: Bytes::copy_from_slice(range_end),
        }
    }

    fn roles(permissions: &[&[Permission]]) -> PermittedRanges {
        let role = |it: &&[Permission]| Role { name: Bytes::new(), key_permission: it.to_vec() };
        PermittedRanges::new(Vec::from_iter(permissions.iter().map(role)).iter())
    }

    fn role(permissions: &[Permission]) -> PermittedRanges {
        roles(&[permissions])
    }

    fn reads(role: &PermittedRanges, key: &str, range_end: &str) -> bool {
        role.covers(Access::Read, key.as_bytes(), range_end.as_bytes())
    }

    #[test]
    fn a_single_key_permission_covers_only_that_key() {
        let role = role(&[permission(Type::Read, b"a", b"")]);
        assert!(reads(&role, "a", "") && reads(&role, "a", "a\0"));
        assert!(!reads(&role, "a\0", "") && !reads(&role, "a", "b") && !reads(&role, "a", "\0"));
    }

    #[test]
    fn adjacent_ranges_are_merged_and_gaps_are_not_covered() {
        let touching =
            role(&[permission(Type::Read, b"b", b"c"), permission(Type::Readwrite, b"a", b"b")]);
        assert!(reads(&touching, "a", "c"));
        let gap = role(&[permission(Type::Read, b"a", b"b"), permission(Type::Read, b"b\0", b"c")]);
        assert!(!reads(&gap, "a", "c"));
        assert!(!touching.covers(Access::Write, b"a", b"c"));
    }

    #[test]
    fn permissions_of_several_roles_are_combined() {
        let one = [permission(Type::Write, b"a", b"f")];
        let two = [permission(Type::Write, b"c", b"\0")];
        let covers =
            |held: &[&[Permission]], end: &[u8]| roles(held).covers(Access::Write, b"a", end);
        assert!(covers(&[&one, &two], b"z") && covers(&[&one, &two], b"\0"));
        assert!(!covers(&[&one], b"z") && !covers(&[&two], b"z"));
    }

    #[test]
    fn an_empty_range_needs_permission_for_its_start_key() {
        let role = role(&[permission(Type::Read, b"b", b"d")]);
        assert!(reads(&role, "c", "a"));
        assert!(!reads(&role, "e", "a"));
        assert!(!reads(&role, "d", "c"));
    }

    #[test]
    fn a_permission_with_its_end_before_its_key_permits_nothing() {
        let role = role(&[permission(Type::Read, b"d", b"b")]);
        assert!(!reads(&role, "c", "") && !reads(&role, "d", ""));
    }

    #[test]
    fn a_stored_permission_with_the_empty_key_permits_nothing() {
        let role = role(&[permission(Type::Read, b"", b"\0"), permission(Type::Read, b"", b"z")]);
        assert!(!reads(&role, "a", ""));
    }

    proptest! {
        #[test]
        fn covers_equals_a_check_of_every_single_key(
            grants in prop::collection::vec((0..8_u8, 0..9_u8, 0..2_usize), 0..8),
            (key, end) in (0..8_u8, 0..9_u8),
        ) {
            // Keys are the single bytes 1..=8 and all ranges end at such a key. So it is enough to
            // test these keys.
            let mut granted = [vec![], vec![]];
            for (begin, end, role) in &grants {
                granted[*role].push(permission(Type::Read, &[begin + 1], &[end + 1]));
            }
            let held = |key: u8| {
                grants.iter().any(|(begin, end, _)| (*begin..*end).contains(&key))
            };
            let ranges = roles(&[&granted[0], &granted[1]]);
            let covered = ranges.covers(Access::Read, &[key + 1], &[end + 1]);
            let expected = held(key) && (key..end).all(held);
            prop_assert_eq!(covered, expected);
        }
    }
}
