//! The file `member/pintle/rolled-back`, with which a restart does not hide a rollback.
//!
//! The guarantee: a member that has found its log rolled back helps to elect no leader that lacks
//! the writes which it has acknowledged. It still votes for one that has them.
//!
//! The file has three decimal numbers: the version (1), the term of the leader, and the index that
//! this leader has committed with the member's acknowledgement.

use pintle_datadir::OwnFile;
use pintle_raft::{Body, Message, Storage as _};

use super::RaftLoop;
use crate::Fatal;
use crate::storage::marker_file;
use crate::wire::Payload;

const VERSION: u64 = 1;

impl RaftLoop {
    pub(super) fn save_lost_position(&self, index: u64) -> Result<(), Fatal> {
        let path = self.context.member_dir.own_file(OwnFile::RolledBack);
        let text = format!("{VERSION} {} {index}\n", self.parts.raft.status().hard_state.term.0);
        marker_file::write(&*self.context.environment.disk, &path, &text)
            .map_err(Fatal::io("write", &path))
    }

    /// Reads the file. Deletes it if the log has reached the position, or begins anew.
    pub(crate) fn load_lost_position(&mut self, begins_anew: bool) -> Result<(), Fatal> {
        let disk = &*self.context.environment.disk;
        let path = self.context.member_dir.own_file(OwnFile::RolledBack);
        if !marker_file::find_and_sync(disk, &path)? {
            return Ok(());
        }
        let text = marker_file::read(disk, &path).map_err(Fatal::io("read", &path))?;
        let numbers: Result<Vec<u64>, _> = text.split_whitespace().map(str::parse).collect();
        let Ok(&[VERSION, term, index]) = numbers.as_deref() else { return Ok(()) };
        let storage = self.parts.raft.storage();
        let last = storage.last_index();
        if begins_anew || (storage.term(last)?.0, last.0) >= (term, index) {
            return pintle_env::remove_file(disk, &path).map_err(Fatal::io("remove", &path));
        }
        tracing::warn!(
            path = %path.display(),
            remedy = "start a member that has them. If the others had the wrong disks instead, \
                      delete this file and restart this member",
            "the log was rolled back, so this member votes only for one that has the lost entries"
        );
        self.leader_check.lost_position = Some((term, index));
        Ok(())
    }

    /// Returns whether a message, from or to this member, asks for a vote for too old a log.
    pub(super) fn is_vote_for_old_log(&self, message: &Message<Payload>) -> bool {
        let (Body::Vote { last, .. } | Body::PreVote { last, .. }) = message.body else {
            return false;
        };
        self.leader_check.lost_position.is_some_and(|lost| (last.term.0, last.index.0) < lost)
    }
}
