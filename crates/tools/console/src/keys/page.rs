//! The pages of a listing and of a search, made from keys in their order.

use bytes::Bytes;
use memchr::memmem::Finder;
use pintle_client::{Entry, Listing};
use serde_json::{Value, json};

use crate::json::base64;

/// The number of entries in a page of a listing, and of a search.
pub(super) const LISTED_ENTRIES: usize = 200;
const MATCHES: usize = 50;
/// The number of bytes of a value that are shown before and after a match.
const CONTEXT_BYTES: usize = 40;

/// Returns the keys of a listing that are no directories, with their positions.
pub(super) fn listed_keys(listing: &Listing) -> Vec<(usize, Bytes)> {
    let keys = listing.entries.iter().enumerate().filter(|(_, entry)| entry.count.is_none());
    keys.map(|(at, entry)| (at, entry.key.clone())).collect()
}

pub(super) fn listing_json(
    listing: &Listing,
    next: Option<&[u8]>,
    total: Option<i64>,
    revision: i64,
) -> Value {
    let entries = listing.entries.iter().map(|Entry { key, count }| {
        json!({ "key": base64(key), "is_directory": count.is_some(), "count": count })
    });
    json!({
        "entries": Vec::from_iter(entries),
        "next": next.map(base64),
        "total": total,
        "revision": revision.to_string(),
    })
}

/// A search for a text, in which ASCII letters match in either case.
#[derive(Debug)]
pub(super) struct Search {
    finder: Finder<'static>,
    pub(super) in_values: bool,
    lowered: Vec<u8>,
    searched: u64,
    /// Each key has an excerpt in base64 if its value matches.
    matches: Vec<(Bytes, Option<String>)>,
}

impl Search {
    pub(super) fn new(text: &[u8], in_values: bool) -> Self {
        let finder = Finder::new(&text.to_ascii_lowercase()).into_owned();
        Self { finder, in_values, lowered: Vec::new(), searched: 0, matches: Vec::new() }
    }

    /// Looks at a key. Returns false if it belongs to the next page.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        if self.matches.len() == MATCHES {
            return false;
        }
        self.searched += 1;
        let in_value = if self.in_values { self.find(value) } else { None };
        if in_value.is_some() || self.find(key).is_some() {
            let excerpt = in_value.map(|at| base64(self.excerpt(value, at)));
            self.matches.push((Bytes::copy_from_slice(key), excerpt));
        }
        true
    }

    /// Returns the keys that match, with their positions.
    pub(super) fn keys(&self) -> Vec<(usize, Bytes)> {
        self.matches.iter().map(|(key, _)| key.clone()).enumerate().collect()
    }

    pub(super) fn has_matches(&self) -> bool {
        !self.matches.is_empty()
    }

    fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        self.lowered.clear();
        self.lowered.extend(bytes.iter().map(u8::to_ascii_lowercase));
        self.finder.find(&self.lowered)
    }

    /// Returns a match with the bytes around it, without cutting a character of UTF-8.
    fn excerpt<'a>(&self, value: &'a [u8], at: usize) -> &'a [u8] {
        let boundary = |at| character_boundary(value, at);
        let end = value.len().min(at + self.finder.needle().len() + CONTEXT_BYTES);
        &value[boundary(at.saturating_sub(CONTEXT_BYTES)).min(at)..boundary(end)]
    }

    pub(super) fn to_json(&self, next: Option<&[u8]>) -> Value {
        let entries = self.matches.iter();
        let entries = entries.map(|(key, text)| json!({ "key": base64(key), "excerpt": text }));
        let entries = Vec::from_iter(entries);
        json!({ "entries": entries, "next": next.map(base64), "searched": self.searched })
    }
}

/// Returns the first position from `at` on that is not inside a character of UTF-8.
pub(super) fn character_boundary(value: &[u8], at: usize) -> usize {
    at + value[at..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_ignores_the_case_and_cuts_no_character() {
        let mut search = Search::new(b"NeedLe", true);
        let value = format!("{0}needle{0}", "中".repeat(20));
        for (key, value) in [("a", value.as_str()), ("b", "needl"), ("NEEDLE", "")] {
            search.add(key.as_bytes(), value.as_bytes());
        }
        let excerpt = base64(format!("{}needle{}", "中".repeat(13), "中".repeat(14)).as_bytes());
        let expected =
            json!([{ "key": "YQ==", "excerpt": excerpt }, { "key": "TkVFRExF", "excerpt": null }]);
        assert_eq!(search.to_json(None)["entries"], expected);
    }
}
