//! The largest prefixes of a store, and the keys with the most revisions.

use std::cmp::Reverse;

use bytes::Bytes;
use pintle_goformat::human_bytes;

use crate::finding::Finding;
use crate::text::quote;

/// The number of prefixes and of keys that are kept.
const KEPT: usize = 5;

/// The keys that occupy the space of a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyUsage {
    /// The number of keys whose prefix was not examined.
    pub unseen_keys: u64,
    /// The largest prefixes, the largest one first.
    prefixes: Vec<PrefixUsage>,
    /// The keys with the most revisions, with their number.
    most_revisions: Vec<(Bytes, u64)>,
}

/// The keys with a common prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The prefix.
    pub prefix: Bytes,
    /// The number of keys.
    pub keys: u64,
    /// The size of keys and values.
    pub bytes: u64,
    /// The size is an estimate.
    pub is_estimate: bool,
}

impl KeyUsage {
    /// Adds a prefix.
    pub fn add_prefix(&mut self, prefix: PrefixUsage) {
        self.prefixes.push(prefix);
        self.prefixes.sort_by_key(|prefix| Reverse(prefix.bytes));
        self.prefixes.truncate(KEPT);
    }

    /// Adds a key with the number of its revisions.
    pub fn add_key(&mut self, key: &[u8], revisions: u64) {
        let last = self.most_revisions.get(KEPT - 1).map_or(2, |(_, revisions)| *revisions);
        if revisions >= last {
            self.most_revisions.push((Bytes::copy_from_slice(key), revisions));
            self.most_revisions.sort_by(|(a, m), (b, n)| n.cmp(m).then_with(|| a.cmp(b)));
            self.most_revisions.truncate(KEPT);
        }
    }

    /// Returns a line for the prefixes and one for the keys, without those that have nothing to
    /// tell.
    pub fn findings(&self) -> Vec<Finding> {
        let unseen = match self.unseen_keys {
            0 => String::new(),
            unseen => format!(" (without {unseen} keys that were not examined)"),
        };
        let prefixes = self.prefixes.iter().map(|prefix| {
            let about = if prefix.is_estimate { "about " } else { "" };
            let (name, size) = (short_name(&prefix.prefix), human_bytes(prefix.bytes));
            let noun = if prefix.keys == 1 { "key" } else { "keys" };
            format!("{name} {about}{size} in {} {noun}", prefix.keys)
        });
        let keys = self.most_revisions.iter();
        let keys = keys.map(|(key, revisions)| format!("{} {revisions}", short_name(key)));
        let lines = [
            (format!("largest prefixes{unseen}"), prefixes.collect::<Vec<_>>()),
            ("keys with the most revisions".to_owned(), keys.collect()),
        ];
        let lines = lines.into_iter().filter(|(_, items)| !items.is_empty());
        lines
            .map(|(title, items)| Finding::info(format!("{title}: {}", items.join(", "))))
            .collect()
    }
}

/// Returns the prefix with which a key is counted: its first two directories, or else its first
/// word.
///
/// ```
/// use pintle_print::key_usage::prefix_of;
///
/// assert_eq!(prefix_of(b"/registry/pods/default/web"), b"/registry/pods/");
/// assert_eq!(prefix_of(b"user:17"), b"user:");
/// assert_eq!(prefix_of(b"key0001"), b"key");
/// ```
pub fn prefix_of(key: &[u8]) -> &[u8] {
    pintle_proto::key_range::prefix_at_depth(key, 2)
}

/// Quotes a name, or the beginning of a long one.
fn short_name(name: &[u8]) -> String {
    const MAX_BYTES: usize = 256;
    if name.len() > MAX_BYTES { quote(&name[..MAX_BYTES]) + "..." } else { quote(name) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_belong_to_a_directory_or_word() {
        for (key, prefix) in [
            ("traefik/http/routers/a", "traefik/http/"),
            ("/service/leader", "/service/leader"),
            ("/service/member-1", "/service/member-"),
            ("0123", "0"),
            ("/", "/"),
            ("a/", "a/"),
            ("//a/b", "//a/"),
        ] {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
        assert_eq!(prefix_of(&[0xff, 1]), [0xff]);
    }

    #[test]
    fn names_the_largest_first() {
        let mut usage = KeyUsage { unseen_keys: 7, ..KeyUsage::default() };
        for (prefix, bytes, is_estimate) in [("a", 10, false), ("b/c/", 2_000_000, true)] {
            usage.add_prefix(PrefixUsage { prefix: prefix.into(), keys: 2, bytes, is_estimate });
        }
        for revisions in 1..10 {
            usage.add_key(format!("k{revisions}").as_bytes(), revisions);
        }
        let findings = usage.findings();
        let texts: Vec<_> = findings.iter().map(|finding| finding.text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "largest prefixes (without 7 keys that were not examined): \"b/c/\" about 2.0 MB \
                 in 2 keys, \"a\" 10 B in 2 keys",
                "keys with the most revisions: \"k9\" 9, \"k8\" 8, \"k7\" 7, \"k6\" 6, \"k5\" 5",
            ]
        );
        assert!(KeyUsage::default().findings().is_empty());
    }
}
