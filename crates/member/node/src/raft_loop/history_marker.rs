//! The file `member/pintle/another-history`, which keeps a member from starting again after it has
//! found that its cluster has another history. Later the evidence may be compacted, and a snapshot
//! would overwrite the data.
//!
//! The first line has four decimal numbers: the version (1), term and index of the last applied
//! entry, and the last index of the log. The reason follows as text. The file is outdated if the
//! log lacks that entry, as after a restore, or is committed beyond that index, as after
//! `--force-new-cluster` or a run of etcd.

use std::path::PathBuf;

use pintle_datadir::OwnFile;
use pintle_raft::{LogIndex, Storage as _, Term};

use super::{Parts, RaftLoop};
use crate::Fatal;
use crate::context::Context;
use crate::storage::marker_file::{find_and_sync, read, write};

const VERSION: u64 = 1;

/// Writes the file. An error is logged: the member stops in any case.
pub(super) fn save(context: &Context, parts: &Parts, reason: &str) {
    let (applied, last) = (parts.state.applied(), parts.raft.status().last_index);
    let text = format!("{VERSION} {} {} {last}\n{reason}\n", applied.term, applied.index);
    let path = path(context);
    if let Err(error) = write(&*context.environment.disk, &path, &text) {
        tracing::error!(
            path = %path.display(),
            %error,
            "failed to record that the cluster has another history; copy the data directory \
             before this member starts again"
        );
    }
}

impl RaftLoop {
    /// Fails if this member has stopped for another history, and its log is still the same.
    pub(crate) fn check_history_marker(&self) -> Result<(), Fatal> {
        let (disk, path) = (&*self.context.environment.disk, path(&self.context));
        if !self.options.history_check || !find_and_sync(disk, &path)? {
            return Ok(());
        }
        let text = read(disk, &path).map_err(Fatal::io("read", &path))?;
        let (header, reason) = text.split_once('\n').unwrap_or_default();
        let numbers: Result<Vec<u64>, _> = header.split(' ').map(str::parse).collect();
        let raft = &self.parts.raft;
        if let Ok(&[VERSION, term, index, last]) = numbers.as_deref()
            && (raft.storage().term(LogIndex(index)) != Ok(Term(term))
                || raft.status().hard_state.commit.0 > last)
        {
            return pintle_env::remove_file(disk, &path).map_err(Fatal::io("remove", &path));
        }
        Err(Fatal::AnotherHistory(format!("{} (recorded in {})", reason.trim(), path.display())))
    }
}

fn path(context: &Context) -> PathBuf {
    context.member_dir.own_file(OwnFile::AnotherHistory)
}
