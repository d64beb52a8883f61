//! The file `member/pintle/rejoin`, which records how far a member has come.
//!
//! It is text. The first line is `pintle rejoin 1`, with the version of the format. The second has
//! the phase, the ids of the cluster and of the old member (hexadecimal, or `-` if unknown), and
//! the Unix time. The reason follows, and then these lines, each only if it applies:
//!
//! ```text
//! its earlier ids were 1f 2e
//! it has not served yet
//! it was a voter
//! ```

use datadir::{MemberDir, OwnFile};
use env::Disk;

use crate::Fatal;
use crate::storage::marker_file;

const FIRST_LINE: &str = "pintle rejoin 1\n";
const EARLIER_IDS_LINE: &str = "\nits earlier ids were";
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
    /// `None` for a new member, and if the log that tells it cannot be read. While a learner is
    /// unserved, its own id here means that it may have asked for its removal.
    pub(super) old_id: Option<u64>,
    /// The ids before the old one, if a replacement has begun before the previous one had ended.
    pub(super) earlier_ids: Vec<u64>,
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
            earlier_ids: Vec::new(),
            time,
            reason,
            was_voter: false,
            is_unserved: false,
        }
    }

    /// Returns this marker with the ids and the vote of the one that it replaces.
    pub(super) fn after(self, previous: Option<&Self>) -> Self {
        let Some(previous) = previous else { return self };
        let earlier_ids = previous.old_ids().filter(|id| Some(*id) != self.old_id).collect();
        Self { earlier_ids, was_voter: self.was_voter || previous.was_voter, ..self }
    }

    pub(super) fn old_ids(&self) -> impl Iterator<Item = u64> {
        self.earlier_ids.iter().copied().chain(self.old_id)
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
        let ids: String = self.earlier_ids.iter().map(|id| format!(" {id:x}")).collect();
        let ids = if ids.is_empty() { ids } else { format!("{EARLIER_IDS_LINE}{ids}") };
        format!("{FIRST_LINE}{phase} {cluster} {member} {time}\n{reason}{ids}{unserved}{vote}\n")
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let (fields, reason) = text.strip_prefix(FIRST_LINE)?.split_once('\n')?;
        let [phase, cluster, member, time] = *fields.split(' ').collect::<Vec<_>>() else {
            return None;
        };
        let id =
            |text| if text == "-" { Ok(None) } else { u64::from_str_radix(text, 16).map(Some) };
        let before_vote = reason.trim_end().trim_end_matches(VOTER_LINE);
        let rest = before_vote.trim_end_matches(UNSERVED_LINE);
        let (own_reason, ids) = rest.rsplit_once(EARLIER_IDS_LINE).unwrap_or((rest, ""));
        let earlier_ids = ids.split_whitespace().map(|id| u64::from_str_radix(id, 16).ok());
        Some(Self {
            phase: PHASES.iter().find(|(_, name)| *name == phase)?.0,
            cluster_id: id(cluster).ok()?,
            old_id: id(member).ok()?,
            earlier_ids: earlier_ids.collect::<Option<_>>()?,
            time: time.parse().ok()?,
            reason: own_reason.to_owned(),
            was_voter: reason.trim_end().ends_with(VOTER_LINE),
            is_unserved: before_vote.ends_with(UNSERVED_LINE),
        })
    }
}
