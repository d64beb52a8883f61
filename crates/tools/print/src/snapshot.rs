//! Results of `etcdutl snapshot status` and `etcdutl hashkv`.

use pintle_goformat::human_bytes;

use crate::json::Object;
use crate::text::field;
use crate::{Printable, table};

/// The result of `etcdutl snapshot status`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// The CRC-32C of all buckets, keys and values.
    pub hash: u32,
    /// The last revision.
    pub revision: i64,
    /// The number of keys.
    pub total_keys: u64,
    /// The size of the db in bytes.
    pub total_size: u64,
    /// The storage version; empty before 3.6.
    pub version: String,
}

impl SnapshotStatus {
    /// Returns the cells of the table.
    fn row(&self) -> Vec<String> {
        vec![
            format!("{:x}", self.hash),
            self.revision.to_string(),
            self.total_keys.to_string(),
            human_bytes(self.total_size),
            self.version.clone(),
        ]
    }
}

impl Printable for SnapshotStatus {
    fn simple(&self, _hex: bool) -> String {
        self.row().join(", ") + "\n"
    }

    fn fields(&self, _hex: bool) -> Option<String> {
        let mut out = String::new();
        field(&mut out, "Hash", self.hash);
        field(&mut out, "Revision", self.revision);
        field(&mut out, "Keys", self.total_keys);
        field(&mut out, "Size", self.total_size);
        field(&mut out, "Version", &self.version);
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        Object::new()
            .number("hash", self.hash)
            .number("revision", self.revision)
            .number("totalKey", self.total_keys)
            .number("totalSize", self.total_size)
            .string("version", &self.version)
            .line()
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let header = ["hash", "revision", "total keys", "total size", "version"];
        Some(table::render(&header, &[self.row()]))
    }
}

/// The result of `etcdutl hashkv`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotHashKv {
    /// The hash of the keys.
    pub hash: u32,
    /// The revision up to which keys are hashed.
    pub hash_revision: i64,
    /// The revision of the last compaction; -1 if there was none.
    pub compact_revision: i64,
}

impl SnapshotHashKv {
    /// Returns the cells of the table.
    fn row(&self) -> Vec<String> {
        let Self { hash, hash_revision, compact_revision } = self;
        vec![hash.to_string(), hash_revision.to_string(), compact_revision.to_string()]
    }
}

impl Printable for SnapshotHashKv {
    fn simple(&self, _hex: bool) -> String {
        self.row().join(", ") + "\n"
    }

    fn fields(&self, _hex: bool) -> Option<String> {
        let mut out = String::new();
        field(&mut out, "Hash", self.hash);
        field(&mut out, "Hash revision", self.hash_revision);
        field(&mut out, "Compact revision", self.compact_revision);
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        Object::new()
            .number("hash", self.hash)
            .number("hashRevision", self.hash_revision)
            .number("compactRevision", self.compact_revision)
            .line()
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let header = ["hash", "hash revision", "compact revision"];
        Some(table::render(&header, &[self.row()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_equals_etcdutl() {
        let status = SnapshotStatus {
            hash: 2_837_956_792,
            revision: 3,
            total_keys: 1,
            total_size: 20_480,
            version: "3.7.0".to_owned(),
        };
        assert_eq!(status.simple(false), "a927c8b8, 3, 1, 20 kB, 3.7.0\n");
        let fields = "\"Hash\" : 2837956792\n\"Revision\" : 3\n\"Keys\" : 1\n\"Size\" : 20480\n\
                      \"Version\" : 3.7.0\n";
        assert_eq!(status.fields(false).unwrap(), fields);
        let json = r#"{"hash":2837956792,"revision":3,"totalKey":1,"totalSize":20480,"#;
        assert_eq!(status.json(false), format!("{json}\"version\":\"3.7.0\"}}\n"));
        assert_eq!(status.protobuf(), None);
        let table = "\
┌──────────┬──────────┬────────────┬────────────┬─────────┐
│   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │
├──────────┼──────────┼────────────┼────────────┼─────────┤
│ a927c8b8 │        3 │          1 │      20 kB │   3.7.0 │
└──────────┴──────────┴────────────┴────────────┴─────────┘
";
        assert_eq!(status.table(false).unwrap(), table);
    }

    #[test]
    fn hash_equals_etcdutl() {
        let hash = SnapshotHashKv { hash: 2_381_641_730, hash_revision: 3, compact_revision: 2 };
        assert_eq!(hash.simple(false), "2381641730, 3, 2\n");
        let fields = "\"Hash\" : 2381641730\n\"Hash revision\" : 3\n\"Compact revision\" : 2\n";
        assert_eq!(hash.fields(false).unwrap(), fields);
        let json = "{\"hash\":2381641730,\"hashRevision\":3,\"compactRevision\":2}\n";
        assert_eq!(hash.json(false), json);
        assert_eq!(hash.protobuf(), None);
        let table = "\
┌────────────┬───────────────┬──────────────────┐
│    HASH    │ HASH REVISION │ COMPACT REVISION │
├────────────┼───────────────┼──────────────────┤
│ 2381641730 │             3 │                2 │
└────────────┴───────────────┴──────────────────┘
";
        assert_eq!(hash.table(false).unwrap(), table);
    }
}
