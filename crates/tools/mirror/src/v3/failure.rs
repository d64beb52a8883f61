//! The errors of a mirror.

use pintle_client::Error as CallError;

use crate::retry::is_transient;

/// The reason why a mirror has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("source: {0}")]
    Source(CallError),
    #[error("destination: {0}")]
    Target(#[from] CallError),
    /// The source has compacted a revision that is needed.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("a lease has expired in the destination")]
    LeaseLost,
    #[error("the revision of the source has gone back")]
    RevisionLost,
    /// The target was wiped or restored, or another mirror has started.
    #[error("the destination no longer has the position of this mirror")]
    PositionLost,
    #[error(
        "the source seems to be wiped, restored or replaced: {0}. The destination keeps its keys, \
         which may be the only ones left"
    )]
    Diverged(String),
    #[error("another mirror writes to the same keys of the destination")]
    Running,
    /// The source has compacted the revision at which the mirror was to start.
    #[error("{}", Failure::Compacted)]
    StartCompacted,
    #[error("the destination is the source itself, so the mirror would copy its own copies")]
    Overlap,
    /// The comparison at the end of a drain has found these keys.
    #[error("the destination differs from the source in {0}")]
    Differs(String),
    #[error("{0}")]
    Refused(String),
    /// A method of the report has failed.
    #[error(transparent)]
    Output(#[from] std::io::Error),
}

impl Failure {
    /// Returns true if the next attempt may succeed.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Failure::Compacted
            | Failure::LeaseLost
            | Failure::RevisionLost
            | Failure::PositionLost => true,
            Failure::Source(error) | Failure::Target(error) => is_transient(error),
            _ => false,
        }
    }
}
