//! The keys and directories of one level below a prefix. A listing reads no values.

use bytes::Bytes;
use pintle_proto::etcdserverpb::RangeRequest;

use crate::{ClusterClient, Error, Readable, Span};

/// A key, or a directory: all keys with a prefix that ends with a slash.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, or the prefix of the directory.
    pub key: Bytes,
    /// For a directory, its number of keys.
    pub count: Option<i64>,
}

/// A page of entries, in the order of their keys.
#[derive(Debug)]
pub struct Listing {
    /// The prefix of all entries.
    pub prefix: Bytes,
    /// Whether it has the keys of all levels, and no directories.
    pub is_flat: bool,
    /// The entries that were read so far.
    pub entries: Vec<Entry>,
    max_entries: usize,
}

impl Listing {
    /// Creates an empty page with room for `max_entries`.
    pub fn new(prefix: Bytes, is_flat: bool, max_entries: usize) -> Self {
        Self { prefix, is_flat, entries: Vec::new(), max_entries }
    }

    /// Returns whether the page has no room for a further entry.
    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.max_entries
    }

    /// Reads the first keys of a span, at most one more than fit into the page. If they end inside
    /// of a directory, it asks for the number of its keys, and skips the rest. Returns the span
    /// with the next entry.
    pub async fn read(
        &mut self,
        client: &ClusterClient,
        readable: &Readable,
        span: &Span,
    ) -> Result<Option<Span>, Error> {
        let limit = self.max_entries as i64 + 1;
        let reply = client.read(&RangeRequest { keys_only: true, limit, ..span.request() }).await?;
        if let Some(rest) = reply.kvs.iter().find(|kv| !self.add(&kv.key)) {
            return Ok(readable.starting_at(&rest.key));
        }
        let next = readable.after_reply(span, &reply);
        if let (Some(rest), Some(Entry { key, count: Some(count) })) =
            (&next, self.entries.last_mut())
            && rest.start.starts_with(key)
        {
            let directory = Span::of_prefix(key.clone());
            let parts = readable.spans.iter().filter_map(|span| span.intersection(&directory));
            *count = Readable::count(client, parts.collect()).await?.count;
            return Ok(readable.after(&directory.end));
        }
        Ok(next)
    }

    /// Adds a key that has the prefix. Returns false if it belongs to the next page.
    fn add(&mut self, key: &Bytes) -> bool {
        let rest = key.get(self.prefix.len()..).filter(|_| !self.is_flat).unwrap_or_default();
        let slash = rest.iter().position(|byte| *byte == b'/');
        let directory = slash.map(|at| &key[..=self.prefix.len() + at]);
        if let Some(Entry { key: last, count: Some(count) }) = self.entries.last_mut()
            && directory == Some(last)
        {
            *count += 1;
            return true;
        }
        if self.is_full() {
            return false;
        }
        let key = Bytes::copy_from_slice(directory.unwrap_or(key));
        self.entries.push(Entry { key, count: directory.map(|_| 1) });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_in_one_entry_whatever_its_slashes() {
        let keys = ["a/", "a//", "a//b", "a/b", "a/b-", "a/b/", "a/b/c/d", "a/b0"];
        let mut listing = Listing::new("a/".into(), false, 200);
        assert!(keys.iter().all(|key| listing.add(&Bytes::from(*key))));
        let expected = [
            ("a/", None),
            ("a//", Some(2)),
            ("a/b", None),
            ("a/b-", None),
            ("a/b/", Some(2)),
            ("a/b0", None),
        ];
        assert_eq!(listing.entries, expected.map(|(key, count)| Entry { key: key.into(), count }));
    }

    #[test]
    fn a_full_page_still_counts_the_keys_of_its_last_directory() {
        let mut listing = Listing::new(Bytes::new(), false, 200);
        assert!((0..200).all(|at| listing.add(&format!("{at:03}/a").into())));
        assert!(listing.add(&"199/b".into()) && !listing.add(&"200/a".into()));
    }
}
