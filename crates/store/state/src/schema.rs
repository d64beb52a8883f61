//! The records of the db file other than keys. There is one file per bucket or field, with the
//! encoding of its keys and values.
//!
//! The functions do not access the db file: they return a [`RecordWrite`] or decode bytes.

mod alarm;
mod auth;
mod cluster;
mod lease;
mod member;
mod meta;
mod storage_version;

use bytes::Bytes;
use pintle_mvcc::{Backend, Bucket};

use crate::Error;

pub(crate) use alarm::{alarm_deleted, alarm_put, read_alarm};
pub(crate) use auth::{
    auth_enabled, auth_revision, read_auth_enabled, read_auth_revision, read_role, read_user,
    role_deleted, role_put, unescaped_record_deleted, user_deleted, user_put,
};
pub(crate) use cluster::{cluster_version, downgrade, read_cluster_version, read_downgrade};
pub(crate) use lease::{lease_deleted, lease_put, read_lease};
pub(crate) use member::{
    member_deleted, member_put, read_member, read_removed_member, removed_member_deleted,
    removed_member_put,
};
pub(crate) use meta::{conf_state, consistent_index, read_conf_state, read_u64, term};
pub use meta::{conf_state_from_json, conf_state_to_json};
pub(crate) use storage_version::{
    check_cluster_version, check_storage_version, migrate, read_storage_version, storage_version,
    stored_version,
};

/// The keys of single records.
pub(crate) mod keys {
    pub(crate) const CONSISTENT_INDEX: &[u8] = b"consistent_index";
    pub(crate) const TERM: &[u8] = b"term";
    pub(crate) const CONF_STATE: &[u8] = b"confState";
    pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";
    pub(crate) const CLUSTER_VERSION: &[u8] = b"clusterVersion";
    pub(crate) const DOWNGRADE: &[u8] = b"downgrade";
    pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
    pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";
}

/// A change of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecordWrite {
    /// The bucket of the record.
    pub(crate) bucket: Bucket,
    /// The key of the record.
    pub(crate) key: Bytes,
    /// The new value, or `None` to delete the record.
    pub(crate) value: Option<Bytes>,
}

impl RecordWrite {
    /// Writes the change to the active buffer. It is visible at once and durable after the next
    /// commit.
    pub(crate) fn write(self, backend: &Backend) {
        match self.value {
            Some(value) => backend.put(self.bucket, self.key, value),
            None => backend.delete(self.bucket, self.key),
        }
    }

    fn put(bucket: Bucket, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { bucket, key: key.into(), value: Some(value.into()) }
    }

    fn delete(bucket: Bucket, key: impl Into<Bytes>) -> Self {
        Self { bucket, key: key.into(), value: None }
    }
}

fn record_error(bucket: Bucket, key: &[u8], reason: impl ToString) -> Error {
    Error::Record { bucket, key: key.escape_ascii().to_string(), reason: reason.to_string() }
}

fn utf8(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}
