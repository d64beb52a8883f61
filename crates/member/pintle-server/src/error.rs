//! The reasons why a member does not start, or has stopped.

use pintle_node::Fatal;

/// A failure of a member. The texts are for people, and may change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Options are invalid, or name a file that cannot be used.
    #[error("{0}")]
    Config(String),
    /// An address cannot be bound or served.
    #[error("{0}")]
    Listen(String),
    /// The member cannot form or join its cluster, or its files do not fit its options.
    #[error("{0}")]
    Bootstrap(String),
    /// The data directory is in use or damaged, or cannot be read or written.
    #[error("{0}")]
    Storage(String),
    /// The leader contradicts the committed data of the member, which may be the only right copy.
    #[error("{0}")]
    AnotherHistory(String),
    /// The system has refused a resource, or a thread of the member has panicked.
    #[error("{0}")]
    Internal(String),
    /// The member will not become ready, because it was removed from its cluster.
    #[error("the member was removed from its cluster")]
    Removed,
    /// The member was not ready in time, and keeps trying.
    #[error("the member is not ready yet: check that most members of its cluster run")]
    Timeout,
}

/// The reason why a member has stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// Its owner has stopped it, and it has closed its files in order.
    Requested,
    /// It was removed from its cluster.
    Removed,
    /// It could not start, continue, or close its files.
    Failed(Error),
}

impl Error {
    pub(crate) fn from_fatal(fatal: &Fatal) -> Self {
        let text = text_of(fatal);
        match fatal {
            Fatal::Bootstrap(_)
            | Fatal::RolledBack
            | Fatal::RunsElsewhere
            | Fatal::UnreachedWithOldLog
            | Fatal::DbWithoutLog(_)
            | Fatal::LogBehindDb { .. }
            | Fatal::V2Snapshot(_) => Self::Bootstrap(text),
            Fatal::AnotherHistory(_) => Self::AnotherHistory(text),
            Fatal::RaftStart(_)
            | Fatal::RaftFailed(_)
            | Fatal::RaftStorage(_)
            | Fatal::RaftOrder(_)
            | Fatal::ConfChange(_)
            | Fatal::SnapshotWithoutDb(_)
            | Fatal::Earlier(_)
            | Fatal::Thread(_)
            | Fatal::Panic(_) => Self::Internal(text),
            _ => Self::Storage(text),
        }
    }

    pub(crate) fn panicked() -> Self {
        Self::Internal("a thread of the member has panicked".to_owned())
    }
}

/// Returns a function for `map_err` that gives an error this kind, unless a thread was refused.
pub(crate) fn as_kind<E: Into<anyhow::Error>>(kind: fn(String) -> Error) -> impl Fn(E) -> Error {
    move |error| {
        let error = error.into();
        match error.downcast_ref().is_some_and(pintle_env::ThreadError::is_in) {
            true => Error::Internal(text_of(&*error)),
            false => kind(text_of(&*error)),
        }
    }
}

/// Returns the text of an error, with those of its causes that it does not include.
pub(crate) fn text_of(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = anyhow::Chain::new(error).map(ToString::to_string);
    causes.fold(error.to_string(), |text, cause| match text.contains(&cause) {
        true => text,
        false => format!("{text}: {cause}"),
    })
}
