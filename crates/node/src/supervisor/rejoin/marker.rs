//! The file `member/pintle/rejoin`, which records how far a member has come.
//!
//! It is text. The first line is `pintle rejoin 1`, with the version of the format. The second has
//! the phase, the ids of the cluster and of the old member (hexadecimal, or `-` if unknown), and
//! the Unix time. The reason follows. It has the line `it has not served yet` while that holds for
//! a new learner, and its last line is `it was a voter` if the old id had a vote.

use datadir::{MemberDir, OwnFile};
use env::Disk;

use crate::Fatal;
use crate::storage::marker_file;

const FIRST_LINE: &str = "pintle rejoin 1\n";
const UNSERVED_LINE: &str = "\nit has not served yet";
const VOTER_LINE: &str = "\nit was a voter";
const PHASES: [(Phase, &str); 3] =
    [(Phase::Lost, "lost"), (Phase::Removing, "removing"), (Phase::Joining, "joining")];

/// The phases of a replacement, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The member has lost data. If the cluster does not list it, an operator has removed it.
    Lost,
    /// The member may have asked for its own removal.
    Removing,
    /// The old files are gone. Any log belongs to the new id.
    Joining,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) phase: Phase,
    pub(super) cluster_id: Option<u64>,
    /// `None` for a new member, and if the log that tells it cannot be read.
    pub(super) old_id: Option<u64>,
    /// The Unix time in seconds, which names the directory of the old files.
    pub(super) time: u64,
    /// Empty for a new member.
    pub(super) reason: String,
    /// Whether the old id is known to have had a vote.
    pub(super) was_voter: bool,
    /// Whether the member has taken the id of a learner, and has not served with it. Until it has,
    /// the cluster lists that id as unused, and the member may take it again on another disk.
    pub(super) is_unserved: bool,
}

impl Marker {
    /// Returns the marker of a member that has just found its files unusable.
    pub(super) fn lost(ids: Option<(u64, u64)>, time: u64, reason: String) -> Self {
        let (cluster_id, old_id) = ids.unzip();
        Self {
            phase: Phase::Lost,
            cluster_id,
            old_id,
            time,
            reason,
            was_voter: false,
            is_unserved: false,
        }
    }

    /// Returns whether the files of the member belong to an id that must not start again.
    pub(super) fn retires_id(&self) -> bool {
        self.phase != Phase::Joining
    }

    pub(super) fn write(&self, disk: &dyn Disk, member_dir: &MemberDir) -> Result<(), Fatal> {
        let path = member_dir.own_file(OwnFile::Rejoin);
        marker_file::write(disk, &path, &self.encode()).map_err(Fatal::io("write", &path))
    }

    pub(super) fn encode(&self) -> String {
        let phase = PHASES.iter().find(|(phase, _)| *phase == self.phase).map_or("", |it| it.1);
        let [cluster, member] = [self.cluster_id, self.old_id]
            .map(|id| id.map_or("-".to_owned(), |id| format!("{id:x}")));
        let vote = if self.was_voter { VOTER_LINE } else { "" };
        let unserved = if self.is_unserved { UNSERVED_LINE } else { "" };
        let Self { time, reason, .. } = self;
        format!("{FIRST_LINE}{phase} {cluster} {member} {time}\n{reason}{unserved}{vote}\n")
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let (fields, reason) = text.strip_prefix(FIRST_LINE)?.split_once('\n')?;
        let [phase, cluster, member, time] = *fields.split(' ').collect::<Vec<_>>() else {
            return None;
        };
        let id =
            |text| if text == "-" { Ok(None) } else { u64::from_str_radix(text, 16).map(Some) };
        let before_vote = reason.trim_end().trim_end_matches(VOTER_LINE);
        Some(Self {
            phase: PHASES.iter().find(|(_, name)| *name == phase)?.0,
            cluster_id: id(cluster).ok()?,
            old_id: id(member).ok()?,
            time: time.parse().ok()?,
            reason: before_vote.trim_end_matches(UNSERVED_LINE).to_owned(),
            was_voter: reason.trim_end().ends_with(VOTER_LINE),
            is_unserved: before_vote.ends_with(UNSERVED_LINE),
        })
    }
}
