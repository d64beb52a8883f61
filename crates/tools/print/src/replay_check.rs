//! The report of `takeover check --replay`.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_goformat::human_bytes;

use crate::Printable;
use crate::json::Object;

/// The result of the comparison with etcd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Equal hashes cover this number of the replayed revisions, and at least one.
    Equal(i64),
    /// pintle has other data than etcd.
    Different(Difference),
    /// No hash covers a replayed write. Has the reason and the remedy, as sentences.
    Unknown(&'static str),
}

/// The earliest known place at which the data differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The revision at or before which it begins.
    pub revision: i64,
    /// A key that differs, if one was found.
    pub key: Option<Vec<u8>>,
    /// The sentence that describes it.
    pub text: String,
}

/// The outcome of a replay of etcd's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayCheckReport {
    /// The member or the file with which the result was compared.
    pub compared_with: String,
    /// The log index of the snapshot, and that of the last replayed entry.
    pub indexes: (u64, u64),
    /// The revisions at these indexes.
    pub revisions: (i64, i64),
    /// The log index that etcd had applied.
    pub etcd_index: u64,
    /// The number of replayed entries of each kind.
    pub entries: BTreeMap<&'static str, u64>,
    /// The result.
    pub verdict: Verdict,
    /// The time to open the store.
    pub open_time: Duration,
    /// The time to apply the entries.
    pub replay_time: Duration,
    /// The peak memory of the replay, and the current memory of etcd, if they are known.
    pub memory_bytes: (Option<u64>, Option<u64>),
    /// The bytes in use of the db files of pintle and of etcd.
    pub db_bytes: (u64, u64),
}

impl ReplayCheckReport {
    /// Returns whether equal hashes have covered replayed writes.
    pub fn has_passed(&self) -> bool {
        matches!(self.verdict, Verdict::Equal(_))
    }

    fn writes(&self) -> i64 {
        self.revisions.1 - self.revisions.0
    }

    fn describe_verdict(&self) -> String {
        match &self.verdict {
            Verdict::Equal(covered) => format!(
                "PASSED. Equal hashes cover {covered} of the {} replayed writes.\n\
                 The log has no reads or watches, and hashes cover neither leases nor users.",
                self.writes()
            ),
            Verdict::Different(difference) => format!(
                "DIFFERENT. {}\n\
                 If the snapshot is from before a restore or of another cluster, save a new one.\n\
                 Otherwise, do not swap. `pintle takeover check` lists the known differences.",
                difference.text
            ),
            Verdict::Unknown(reason) => format!("NOT PROVEN. {reason}"),
        }
    }
}

impl Printable for ReplayCheckReport {
    fn simple(&self, _hex: bool) -> String {
        let ((first, last), (from, to)) = (self.indexes, self.revisions);
        let size = |bytes: Option<u64>| bytes.map_or_else(|| "unknown".to_owned(), human_bytes);
        let mut lines = vec![
            format!("Compared: with {}, at log index {}", self.compared_with, self.etcd_index),
            format!("Replayed: from log index {first} to {last}, and revision {from} to {to}"),
        ];
        if last < self.etcd_index {
            let missing = self.etcd_index - last;
            lines.push(format!("Left out: the last {missing} entries, which the log files lack"));
        }
        lines.extend(self.entries.iter().map(|(kind, count)| format!("{count:>18} {kind}")));
        let (open, replay) = (self.open_time.as_secs_f64(), self.replay_time.as_secs_f64());
        let (memory, etcd_memory) = (size(self.memory_bytes.0), size(self.memory_bytes.1));
        let (db, etcd_db) = (human_bytes(self.db_bytes.0), human_bytes(self.db_bytes.1));
        lines.extend([
            format!("Time:     {open:.2} s to open the store, {replay:.2} s to apply the log"),
            format!("Memory:   {memory} without the caches of a member (etcd: {etcd_memory})"),
            format!("Db file:  {db} in use (etcd: {etcd_db})"),
        ]);
        format!("{}\n\n{}\n", lines.join("\n"), self.describe_verdict())
    }

    fn json(&self, _hex: bool) -> String {
        let optional =
            |bytes: Option<u64>| bytes.map_or_else(|| "null".to_owned(), |it| it.to_string());
        let entries =
            self.entries.iter().fold(Object::new(), |all, (kind, count)| all.number(kind, *count));
        let verdict = |word| Object::new().string("verdict", word);
        let object = match &self.verdict {
            Verdict::Equal(covered) => verdict("equal").number("covered_writes", *covered),
            Verdict::Unknown(reason) => verdict("unknown").string("reason", reason),
            Verdict::Different(Difference { revision, key, text }) => {
                let object =
                    verdict("different").string("reason", text).number("revision", *revision);
                key.iter().fold(object, |it, key| it.string("key", &String::from_utf8_lossy(key)))
            }
        };
        object
            .string("compared_with", &self.compared_with)
            .number("snapshot_index", self.indexes.0)
            .number("last_index", self.indexes.1)
            .number("etcd_index", self.etcd_index)
            .number("snapshot_revision", self.revisions.0)
            .number("replayed_writes", self.writes())
            .raw("entries", &entries.finish())
            .raw("open_seconds", &format!("{:.3}", self.open_time.as_secs_f64()))
            .raw("replay_seconds", &format!("{:.3}", self.replay_time.as_secs_f64()))
            .raw("memory_bytes", &optional(self.memory_bytes.0))
            .raw("etcd_memory_bytes", &optional(self.memory_bytes.1))
            .number("db_bytes", self.db_bytes.0)
            .number("etcd_db_bytes", self.db_bytes.1)
            .line()
    }
}
