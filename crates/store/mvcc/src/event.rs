use bytes::Bytes;

use crate::Revision;

/// The type of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

/// The `prev_kv` of an event: the state of the key before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventPrevKv {
    /// There is no previous state: the event created the key (or deleted a key that did not exist).
    None,
    /// The encoded `mvccpb.KeyValue`, which was in memory when the change was applied.
    Encoded(Bytes),
    /// There is a previous state, which has to be read from the db file if a watcher asked for it.
    InHistory,
}

/// One change, as sent to watchers. It is encoded once, when the change is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Put or delete.
    pub kind: EventKind,
    /// The revision of the change.
    pub revision: Revision,
    /// The changed key.
    pub key: Bytes,
    /// The encoded `mvccpb.KeyValue`: complete for a put, only `key` and `mod_revision` for a
    /// delete.
    pub kv: Bytes,
    /// The state of the key before the event.
    pub prev_kv: EventPrevKv,
}
