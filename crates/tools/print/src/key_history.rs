//! The outputs of `etcdctl history` and `etcdctl undelete`.

use pintle_proto::json::{WriteBytes, write_base64};
use pintle_proto::mvccpb::KeyValue;

use crate::json::{self, Object};
use crate::text::{hex_text, quote};
use crate::{Printable, kubernetes, table};

/// A version of a key, or its deletion.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyVersion {
    /// The revision of the change.
    pub revision: i64,
    /// `None` for a deletion.
    pub kv: Option<KeyValue>,
    /// The time of the change, if a backup has it.
    pub time: Option<String>,
}

/// The versions of a key, the oldest first.
#[derive(Debug, Clone)]
pub struct History {
    /// The versions.
    pub versions: Vec<KeyVersion>,
    /// The revision up to which the cluster has compacted its history, or 0.
    pub compact_revision: i64,
}

/// The keys that one request has deleted.
#[derive(Debug, Clone)]
pub struct Deletion {
    /// The revision of the request.
    pub revision: i64,
    /// The number of keys.
    pub count: u64,
    /// The first of them.
    pub first_key: Vec<u8>,
}

/// Deletions that can be undone, the oldest first.
#[derive(Debug, Clone)]
pub struct Deletions(pub Vec<Deletion>);

/// The keys by what `undelete` has done with them.
#[derive(Debug, Clone, Default)]
pub struct Undeleted {
    /// Those that were put again.
    pub restored: Vec<Vec<u8>>,
    /// Those that were left out because a later request has deleted them.
    pub deleted_later: Vec<Vec<u8>>,
    /// Those that the server has refused, each with its reason.
    pub failed: Vec<(Vec<u8>, String)>,
    /// The number of those that were left alone because they exist.
    pub existing: u64,
    /// The number of those that were left out because their lease has ended.
    pub without_lease: u64,
    /// The number of those that were left out because they are named like locks.
    pub locks: u64,
    /// Whether nothing was written.
    pub is_dry_run: bool,
}

fn shown(bytes: &[u8], hex: bool) -> String {
    if hex { hex_text(bytes) } else { quote(bytes) }
}

impl Printable for History {
    fn simple(&self, hex: bool) -> String {
        let lines = self.versions.iter().map(|KeyVersion { revision, kv, time }| {
            let time = time.as_ref().map(|time| format!(" at {time}")).unwrap_or_default();
            match kv {
                Some(kv) => format!("revision {revision}{time}: PUT {}\n", shown(&kv.value, hex)),
                None => format!("revision {revision}{time}: DELETE\n"),
            }
        });
        lines.collect()
    }

    fn yaml(&self) -> Option<String> {
        let documents = self.versions.iter().map(|KeyVersion { revision, kv, .. }| match kv {
            Some(kv) => kubernetes::document(&kv.key, &kv.value, *revision),
            None => format!("--- # deleted at revision {revision}\n"),
        });
        Some(documents.collect())
    }

    fn json(&self, _hex: bool) -> String {
        self.json_with(write_base64)
    }

    fn decoded_json(&self, write_bytes: WriteBytes) -> Option<String> {
        Some(self.json_with(write_bytes))
    }
}

impl History {
    fn json_with(&self, write_bytes: WriteBytes) -> String {
        let versions = self.versions.iter().map(|KeyVersion { revision, kv, time }| {
            let kind = if kv.is_some() { "PUT" } else { "DELETE" };
            let object = Object::new().number("revision", *revision).string("type", kind);
            let object = time.iter().fold(object, |object, time| object.string("time", time));
            let kv = kv.as_ref().map(|kv| json::decoded_message(kv, write_bytes));
            kv.iter().fold(object, |object, kv| object.raw("kv", kv)).finish()
        });
        let object = Object::new().raw("versions", &json::array(versions));
        object.number("compact_revision", self.compact_revision).line()
    }
}

impl Printable for Deletions {
    fn simple(&self, hex: bool) -> String {
        let rows = self.0.iter().map(|Deletion { revision, count, first_key }| {
            let flag = format!("--rev={}", revision - 1);
            vec![revision.to_string(), count.to_string(), shown(first_key, hex), flag]
        });
        let header = ["deleted at revision", "keys", "first key", "undo it with"];
        table::render(&header, &rows.collect::<Vec<_>>())
    }

    fn json(&self, _hex: bool) -> String {
        let deletions = self.0.iter().map(|Deletion { revision, count, first_key }| {
            let object = Object::new().number("revision", *revision).number("keys", *count);
            let object = object.string("first_key", &String::from_utf8_lossy(first_key));
            object.number("undo_revision", revision - 1).finish()
        });
        Object::new().raw("deletions", &json::array(deletions)).line()
    }

    fn table(&self, hex: bool) -> Option<String> {
        Some(self.simple(hex))
    }
}

impl Printable for Undeleted {
    fn simple(&self, hex: bool) -> String {
        let Self { restored, deleted_later, failed, existing, without_lease, is_dry_run, .. } =
            self;
        let verb = if *is_dry_run { "would restore" } else { "restored" };
        let mut text = format!(
            "{verb} {} keys; skipped {existing} that exist and {without_lease} whose lease has \
             ended\n",
            restored.len()
        );
        let line = |key: &Vec<u8>| format!("  {}\n", shown(key, hex));
        text.extend(restored.iter().filter(|_| *is_dry_run).map(line));
        if !deleted_later.is_empty() {
            let count = deleted_later.len();
            text += &format!("{count} keys were deleted later; --all restores them too\n");
            text.extend(deleted_later.iter().filter(|_| *is_dry_run).map(line));
        }
        let failure = |(key, reason): &(Vec<u8>, String)| {
            format!("cannot restore {}: {reason}\n", shown(key, hex))
        };
        text.extend(failed.iter().map(failure));
        text
    }

    fn json(&self, _hex: bool) -> String {
        let names = |keys: &[Vec<u8>]| {
            json::array(keys.iter().map(|key| json::string(&String::from_utf8_lossy(key))))
        };
        let failed = self.failed.iter().map(|(key, reason)| {
            let object = Object::new().string("key", &String::from_utf8_lossy(key));
            object.string("error", reason).finish()
        });
        Object::new()
            .number("restored", self.restored.len() as u64)
            .number("existing", self.existing)
            .number("without_lease", self.without_lease)
            .number("locks", self.locks)
            .bool("dry_run", self.is_dry_run)
            .raw("keys", &names(&self.restored))
            .raw("deleted_later", &names(&self.deleted_later))
            .raw("failed", &json::array(failed))
            .line()
    }
}
