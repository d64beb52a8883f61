use thiserror::Error;

/// An error of a read or a compaction.
#[derive(Debug, Error)]
pub enum Error {
    /// The revision is older than the last compaction.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision is newer than the current one.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// The db file has invalid content: it is damaged, or was not written by etcd.
    #[error("db file is damaged: {0}")]
    Damaged(String),
    /// The db file could not be read or written.
    #[error(transparent)]
    Db(#[from] pintle_bolt::Error),
}

impl Error {
    /// Returns whether the content of the db file is wrong.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged(_) => true,
            Self::Db(error) => error.is_damage(),
            Self::Compacted | Self::FutureRevision => false,
        }
    }
}
