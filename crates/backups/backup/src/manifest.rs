//! The last object of a base, which describes its parts.

use serde::{Deserialize, Serialize};

use crate::{BaseName, Error, Origin, Store};

/// The description of a base. Its parts are the db file, followed by a raft snapshot with the keys
/// of the v2 API; each of the two is cut into pieces of `part_bytes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Manifest {
    /// The version of pintle that has written it.
    pub(crate) version: String,
    pub(crate) db_bytes: u64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) part_bytes: std::num::NonZeroU64,
    /// The options of the member on which the effect of entries depends.
    pub(crate) min_lease_ttl: i64,
    pub(crate) max_learners: usize,
    pub(crate) persist_checkpoints: bool,
    pub(crate) v2_history_len: usize,
    /// A copy of the origin of its run, in case that object is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

impl Manifest {
    pub(crate) fn read(store: &Store, base: &BaseName) -> Result<Self, Error> {
        let manifest = serde_json::from_slice(&store.read(&base.to_string())?);
        manifest.map_err(|_| Error::damaged(base, "it is no manifest"))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a manifest has only texts and numbers")
    }

    pub(crate) fn db_parts(&self) -> u64 {
        self.db_bytes.div_ceil(self.part_bytes.get())
    }

    pub(crate) fn parts(&self) -> u64 {
        self.db_parts() + self.snapshot_bytes.div_ceil(self.part_bytes.get())
    }

    /// Returns the options for a replay, which has no quota and keeps no values in memory.
    pub(crate) fn state_options(&self) -> pintle_state::Options {
        pintle_state::Options {
            min_lease_ttl: self.min_lease_ttl,
            max_learners: self.max_learners,
            persist_checkpoints: self.persist_checkpoints,
            v2_history_len: self.v2_history_len,
            quota: pintle_state::QuotaBytes::from_flag(-1),
            store: pintle_mvcc::Options::without_values(),
            ..pintle_state::Options::default()
        }
    }
}
