//! The rules of a quota file, and the prefixes to which they apply. This is pure.

use bytes::Bytes;
use data_encoding::HEXLOWER;
use pintle_mvcc::Usage;
use sha2::{Digest as _, Sha256};

/// The limits of a prefix, or of each prefix that matches a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaLimits {
    /// The number of keys.
    pub keys: Option<u64>,
    /// The size of keys and values.
    pub bytes: Option<u64>,
    /// The size of old versions.
    pub history_bytes: Option<u64>,
    /// Whether writes beyond the limits are refused, or only counted.
    pub is_enforced: bool,
}

/// The size that a rule without `bytes` reserves for each of its `keys`.
const ASSUMED_KEY_BYTES: u64 = 1024;
/// The size that a rule with `bytes` also reserves for each of its `keys`. It counts twice.
const KEY_OVERHEAD_BYTES: u64 = 50;

impl QuotaLimits {
    /// Returns the size of the rule: the space that it reserves for keys, values and history.
    pub(super) fn size_bytes(&self) -> u64 {
        let of_keys = self.keys.unwrap_or(0).saturating_mul(ASSUMED_KEY_BYTES);
        self.bytes.unwrap_or(of_keys).saturating_add(self.history_bytes.unwrap_or(0))
    }

    /// Returns the part of the rule that is still reserved.
    pub(super) fn unused_bytes(&self, used: Usage) -> u64 {
        let keys = self.bytes.and(self.keys).unwrap_or(0).saturating_sub(used.keys);
        let overhead = keys.saturating_mul(KEY_OVERHEAD_BYTES);
        self.size_bytes().saturating_sub(used.total_bytes()).saturating_add(overhead)
    }

    /// Returns the history that needs no spare space even in a full prefix, so that its keys can
    /// be updated after a compaction.
    pub(super) fn least_history_bytes(&self) -> u64 {
        self.history_bytes.unwrap_or(self.size_bytes() / 10)
    }

    pub(super) fn is_unlimited(&self) -> bool {
        self.keys.or(self.bytes).or(self.history_bytes).is_none()
    }

    /// Returns the room for old versions. They may take the place that current keys leave free, so
    /// that a deletion, which turns keys into old versions, does not stop a prefix.
    pub(super) fn history_room(&self, used: Usage) -> Option<u64> {
        let unused = self.bytes.map_or(0, |limit| limit.saturating_sub(used.bytes));
        Some(self.history_bytes?.saturating_add(unused))
    }

    /// Returns the highest share of a limit that is used, in percent.
    pub(super) fn percent(&self, used: Usage) -> u64 {
        let pairs = [
            (used.keys, self.keys),
            (used.bytes, self.bytes),
            (used.history_bytes, self.history_room(used)),
        ];
        let shares =
            pairs.map(|(used, limit)| limit.map_or(0, |it| used.saturating_mul(100) / it.max(1)));
        shares.into_iter().max().unwrap_or(0)
    }
}

/// The reason why a rule cannot be added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QuotaRuleError {
    /// A `*` is not a whole name.
    #[error("a * must be a whole name with a slash after it, as in /registry/*/")]
    MisplacedStar,
    /// The pattern has a rule already.
    #[error("an earlier rule has the same prefix: merge the two")]
    Repeated,
    /// The pattern is too long.
    #[error("a prefix may have at most {MAX_PATTERN_BYTES} bytes")]
    TooLong,
}

const MAX_PATTERN_BYTES: usize = 1024;

/// A set of rules, as a tree of the bytes of their patterns.
#[derive(Debug, Default)]
pub struct QuotaRules {
    /// The rule whose pattern ends here.
    limits: Option<QuotaLimits>,
    /// The pattern of that rule.
    pattern: Bytes,
    /// Sorted by the byte.
    after_byte: Vec<(u8, QuotaRules)>,
    /// The rules that go on with `*/`.
    after_name: Option<Box<QuotaRules>>,
}

/// A function that returns the directories with one more slash than a prefix.
type Directories<'a> = dyn FnMut(&[u8]) -> Vec<Bytes> + 'a;

impl QuotaRules {
    /// Adds a rule. In its pattern, `*` stands for one name between slashes.
    pub fn add(&mut self, pattern: &str, limits: QuotaLimits) -> Result<(), QuotaRuleError> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(QuotaRuleError::TooLong);
        }
        let mut node = self;
        for name in pattern.split_inclusive('/') {
            node = match name {
                "*/" => node.after_name.get_or_insert_default(),
                _ if name.contains('*') => return Err(QuotaRuleError::MisplacedStar),
                _ => name.bytes().fold(node, Self::get_or_insert),
            };
        }
        node.pattern = Bytes::copy_from_slice(pattern.as_bytes());
        node.limits.replace(limits).map_or(Ok(()), |_| Err(QuotaRuleError::Repeated))
    }

    fn get_or_insert(&mut self, byte: u8) -> &mut Self {
        let at = self.after_byte.partition_point(|(other, _)| *other < byte);
        if self.after_byte.get(at).is_none_or(|(other, _)| *other != byte) {
            self.after_byte.insert(at, (byte, Self::default()));
        }
        &mut self.after_byte[at].1
    }

    /// Returns the length of the longest prefix of a key that has a rule, and that rule. Of two
    /// rules for the same prefix, the one whose `*` comes later counts.
    ///
    /// Here and below, `only_enforced` leaves out the rules on trial. Enforced rules are looked up
    /// and measured that way, so a trial changes nothing for them.
    pub(super) fn find(&self, key: &[u8], only_enforced: bool) -> Option<(usize, QuotaLimits)> {
        let (mut node, mut best) = (self, None);
        for at in 0.. {
            let by_name = node.after_name.as_ref().and_then(|rules| {
                let end = end_of_name(key, at)?;
                rules.find(&key[end..], only_enforced).map(|(len, limits)| (end + len, limits))
            });
            if let Some(found) = by_name.or(node.rule(only_enforced).map(|limits| (at, limits)))
                && best.is_none_or(|(len, _)| len <= found.0)
            {
                best = Some(found);
            }
            let next = key.get(at).and_then(|byte| node.after_byte.iter().find(|it| it.0 == *byte));
            let Some((_, next)) = next else { break };
            node = next;
        }
        best
    }

    /// Returns the pattern of the rule that [`Self::find`] gives for exactly this prefix.
    pub(super) fn pattern_of(&self, prefix: &[u8], only_enforced: bool) -> Option<&Bytes> {
        let (mut node, mut best) = (self, None);
        for (at, byte) in prefix.iter().enumerate() {
            let by_name = node.after_name.as_ref().and_then(|rules| {
                rules.pattern_of(&prefix[end_of_name(prefix, at)?..], only_enforced)
            });
            best = by_name.or(best);
            let next = node.after_byte.iter().find(|it| it.0 == *byte);
            let Some((_, next)) = next else { return best };
            node = next;
        }
        node.rule(only_enforced).map(|_| &node.pattern).or(best)
    }

    fn rule(&self, only_enforced: bool) -> Option<QuotaLimits> {
        self.limits.filter(|it| it.is_enforced || !only_enforced)
    }

    /// Returns the rules that a key counts for, as [`Self::find`] does: the enforced one, and a
    /// more specific one on trial.
    pub(super) fn find_all(
        &self,
        key: &[u8],
    ) -> impl Iterator<Item = (usize, QuotaLimits)> + use<> {
        let closest = self.find(key, false);
        let trial = closest.filter(|(_, it)| !it.is_enforced);
        trial.and_then(|_| self.find(key, true)).into_iter().chain(closest)
    }

    /// Returns the sum of the sizes of the enforced rules. It is `u64::MAX` if one with a size has
    /// a `*`, because new matches can appear at any time.
    pub(super) fn size_bytes(&self) -> u64 {
        if self.new_match_bytes() > 0 { u64::MAX } else { self.sum_of_sizes(false) }
    }

    /// Returns the size of one further match of each enforced rule with a `*`.
    pub(super) fn new_match_bytes(&self) -> u64 {
        self.sum_of_sizes(true)
    }

    fn sum_of_sizes(&self, with_star: bool) -> u64 {
        let patterns = self.patterns(true).into_iter().filter(|it| it.contains(&b'*') == with_star);
        let rules = patterns.filter_map(|pattern| self.find(&pattern, true));
        rules.map(|(_, it)| it.unused_bytes(Usage::default())).fold(0, u64::saturating_add)
    }

    fn patterns(&self, only_enforced: bool) -> Vec<Bytes> {
        self.prefixes(b"", only_enforced, &mut |path| vec![[path, b"*/"].concat().into()])
    }

    /// Returns the prefixes that have a rule and begin with `within`, in their order.
    pub(super) fn prefixes(
        &self,
        within: &[u8],
        only_enforced: bool,
        directories: &mut Directories<'_>,
    ) -> Vec<Bytes> {
        let (mut found, mut pending) = (Vec::new(), vec![(self, Vec::new())]);
        while let Some((node, path)) = pending.pop() {
            let wanted = within.get(path.len());
            let next = node.after_byte.iter().filter(|it| wanted.is_none_or(|byte| *byte == it.0));
            pending.extend(next.map(|(byte, rules)| (rules, [&path[..], &[*byte]].concat())));
            if let Some(rules) = &node.after_name {
                let matches = match end_of_name(within, path.len()) {
                    Some(end) => vec![Bytes::copy_from_slice(&within[..end])],
                    None => directories(if wanted.is_some() { within } else { &path }),
                };
                pending.extend(matches.into_iter().map(|path| (&**rules, path.into())));
            }
            if wanted.is_none() && node.rule(only_enforced).is_some() {
                found.push(Bytes::from(path));
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Returns whether keys with this prefix, which has a rule, can have a more specific one.
    pub(super) fn has_exceptions(&self, prefix: &[u8], only_enforced: bool) -> bool {
        self.prefixes(prefix, only_enforced, &mut |path| vec![[path, b"/"].concat().into()]).len()
            > 1
    }

    /// Returns a hash that does not depend on the order of the rules, or on how sizes are written.
    pub(super) fn digest(&self) -> String {
        let mut hash = Sha256::new();
        for pattern in self.patterns(false) {
            let Some((_, it)) = self.find(&pattern, false) else { continue };
            hash.update(&pattern);
            for limit in [it.keys, it.bytes, it.history_bytes, Some(it.is_enforced.into())] {
                hash.update(limit.unwrap_or(u64::MAX).to_be_bytes());
            }
        }
        HEXLOWER.encode(&hash.finalize()[..6])
    }
}

/// Returns the position after the next slash.
fn end_of_name(key: &[u8], start: usize) -> Option<usize> {
    Some(start + key.get(start..)?.iter().position(|byte| *byte == b'/')? + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(patterns: &[(&str, u64)]) -> Result<QuotaRules, QuotaRuleError> {
        let mut rules = QuotaRules::default();
        for (pattern, keys) in patterns {
            let limits = QuotaLimits {
                keys: Some(*keys),
                bytes: None,
                history_bytes: None,
                is_enforced: true,
            };
            rules.add(pattern, limits)?;
        }
        Ok(rules)
    }

    const PATTERNS: [(&str, u64); 6] =
        [("", 0), ("/r/*/", 1), ("/r/leases/", 2), ("/r/*/big/", 3), ("/r/le", 4), ("/*/pods/", 5)];

    #[test]
    fn the_most_specific_rule_counts() {
        let rules = rules(&PATTERNS).unwrap();
        for (key, prefix, rule) in [
            ("/r/plain", "", 0),
            ("/r/pods/a/b", "/r/pods/", 1),
            ("/r/leases/a", "/r/leases/", 2),
            ("/r/leases/big/a", "/r/leases/big/", 3),
            ("/r/leases", "/r/le", 4),
            ("/r/left/", "/r/left/", 1),
            ("/s/pods/a", "/s/pods/", 5),
        ] {
            let (len, limits) = rules.find(key.as_bytes(), false).unwrap();
            assert_eq!((&key[..len], limits.keys), (prefix, Some(rule)));
            let pattern = rules.pattern_of(prefix.as_bytes(), false).unwrap();
            assert_eq!(pattern, PATTERNS[rule as usize].0);
        }
        let within = rules.prefixes(b"/r/le", false, &mut |_| vec!["/r/left/".into()]);
        assert_eq!(within, ["/r/le", "/r/leases/", "/r/left/", "/r/left/big/"]);
        assert!(
            rules.has_exceptions(b"/r/pods/", false) && !rules.has_exceptions(b"/s/pods/", false)
        );
    }

    #[test]
    fn the_digest_depends_only_on_the_meaning() {
        let digest = |patterns: &[_]| rules(patterns).unwrap().digest();
        assert_eq!(digest(&[("a", 1), ("*/", 2)]), digest(&[("*/", 2), ("a", 1)]));
        assert_ne!(digest(&[("a", 1), ("*/", 2)]), digest(&[("a", 1), ("*/", 3)]));
    }
}
