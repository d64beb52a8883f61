use std::io;
use std::path::{Path, PathBuf};

use crate::{Candidate, Point, Position, RunId, UnixMillis};

/// The way to end a dispute. An empty cluster must not claim the backup of the lost one.
pub const CLAIM_ADVICE: &str = "if a cluster has lost its data, restore it first. Run `pintle \
                                backup claim` only at a cluster that has the right data";

/// The reason why a backup cannot be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The target has refused a request, or cannot be reached.
    #[error("cannot {action} {name}: {source}")]
    Target { action: &'static str, name: String, source: io::Error },
    /// An object that another one needs does not exist.
    #[error("the object {0} is missing")]
    Missing(String),
    /// The numbers of a run's segments have a hole.
    #[error("the segments {first} to {last} of the run {run} are missing")]
    MissingSegments { run: RunId, first: u64, last: u64 },
    /// An object does not have the content that was written under its name.
    #[error("the object {name} is damaged: {problem}")]
    Damaged { name: String, problem: &'static str },
    /// None of the keys is the one with which an object was encrypted.
    #[error("the object {0} is encrypted with a key that is not in --backup-key-file")]
    UnknownKey(String),
    /// A member without a key has found the newest base encrypted.
    #[error(
        "the newest base {0} is encrypted, so this member uploads nothing without a key: set \
         --backup-key-file, or use another --backup-url for unencrypted backups. If that base is \
         another cluster's, move its directory out of the target"
    )]
    Encrypted(String),
    /// A later release has written an object.
    #[error("the object {name} has the format {format}: use a newer version of pintle")]
    NewerFormat { name: String, format: u8 },
    /// The replay of an entry has led to another revision than on the member.
    #[error(
        "entry {index} leads to revision {found}, but led to {expected} on the member: use pintle \
         {version}, which has written this backup"
    )]
    OtherRevision { index: u64, expected: i64, found: i64, version: String },
    /// A base differs from the result of the previous base and the log.
    #[error("the {part} in {name} differ from those after the log before it")]
    OtherState { name: String, part: &'static str },
    /// There is no complete base.
    #[error("there is no complete backup: check the URL")]
    Empty,
    /// No run has this id.
    #[error("there is no run {0:?}: `backup list` shows the runs")]
    UnknownRun(String),
    /// No base has this name.
    #[error("there is no backup with the name {0:?}: `backup list` shows the names")]
    UnknownLabel(String),
    /// The only base with this name is not known to be the owner's.
    #[error(
        "the backup {label:?} may be from another cluster than yours: see `backup list`, and add \
         --run {run} if it is the right one"
    )]
    LabelOfOther { label: String, run: RunId },
    /// Several bases have this name.
    #[error("these runs have the name {label:?}; choose one with --run: {}", join(runs))]
    AmbiguousLabel { label: String, runs: Vec<String> },
    /// The target shows data that is newer than the newest point that can be restored.
    #[error(
        "the newest state cannot be restored, because the run {incomplete} has newer data and lacks \
         objects. For {nearest}, use --run {run}"
    )]
    NewerData { incomplete: RunId, run: RunId, nearest: Position },
    /// No base and log lead to the point.
    #[error(
        "{point} cannot be restored{}; the nearest points are: {}",
        if *has_other_runs { " without --run, for which `backup list` shows the ids" } else { "" },
        join(nearest)
    )]
    NotRestorable { point: Point, nearest: Vec<Position>, has_other_runs: bool },
    /// No base and log lead to the entries that some member had at a time.
    #[error(
        "the state at {time} cannot be restored, because the member that has uploaded it was behind; \
         the nearest point is {nearest}"
    )]
    Behind { time: UnixMillis, nearest: Position },
    #[error(
        "the state at {time} is unknown: the run {run} has a pause of hours there, or its clock has \
         jumped. Choose another time, or name that run with --run if its clock was right"
    )]
    SkippedTime { time: UnixMillis, run: RunId },
    /// Runs of different clusters or histories have the point.
    #[error("these runs have different data for {point}; choose one with --run: {}", join(runs))]
    Ambiguous { point: Point, runs: Vec<String> },
    /// The target has no owner.
    #[error(
        "several clusters have used this backup: {CLAIM_ADVICE}. Until then, choose one with \
         --run:{}",
        String::from_iter(.0.iter().map(|candidate| format!("\n  {candidate}")))
    )]
    Disputed(Vec<Candidate>),
    /// The owner has found the target emptied, and has not claimed it since.
    #[error(
        "the cluster has found its earlier backups gone from this target, so newer data may be on a \
         volume that is not mounted"
    )]
    Emptied,
    /// A prune was asked for a history that is not the only one that counts.
    #[error("this cluster does not own the backup")]
    NotOwner,
    /// A local file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The db file of a base cannot be opened.
    #[error(transparent)]
    Open(#[from] pintle_bolt::OpenError),
    /// A db file cannot be read or written.
    #[error(transparent)]
    Db(#[from] pintle_bolt::Error),
    /// The keys of a db file cannot be read.
    #[error(transparent)]
    Keys(#[from] pintle_mvcc::Error),
    /// A state cannot be loaded, or an entry cannot be applied.
    #[error(transparent)]
    State(#[from] pintle_state::Error),
}

impl Error {
    pub(crate) fn damaged(name: &impl ToString, problem: &'static str) -> Self {
        Self::Damaged { name: name.to_string(), problem }
    }

    pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { path: path.to_owned(), source }
    }

    /// Returns the name of the object that is missing or damaged, if that is the error.
    pub fn bad_object(&self) -> Option<&str> {
        match self {
            Self::Missing(name) | Self::Damaged { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Like [`Error::bad_object`], but also for an object that may be intact and yet cannot be read
    /// by trying again: its key is retired, or it is in an archive tier.
    pub fn unreadable_object(&self) -> Option<&str> {
        match self {
            Self::UnknownKey(name) | Self::NewerFormat { name, .. } => Some(name),
            Self::Target { action, name, source } => {
                // A bucket answers with 400 if its own key for the object is disabled.
                let is_rejected =
                    *action == "download" && source.kind() == io::ErrorKind::InvalidInput;
                (is_rejected || source.kind() == io::ErrorKind::PermissionDenied).then_some(name)
            }
            _ => self.bad_object(),
        }
    }
}

fn join(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
