//! The file `member/pintle/rejoin`, which records how far a member has come.
//!
//! It is text. The first line is `pintle rejoin 1`, with the version of the format. The second has
//! `lost`, `removing` or `joining`, the ids of the cluster and of the old member (hexadecimal, or
//! `-` if unknown), and the Unix time. The reason follows, which is empty for a new member, and
//! then these lines, each only if it applies:
//!
//! ```text
//! it was a learner
//! its earlier ids were 1f 2e
//! it has not served yet
//! it was a voter
//! ```

use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::Disk;

use crate::Fatal;
use crate::storage::marker_file;

const FIRST_LINE: &str = "pintle rejoin 1\n";
const LEARNER_LINE: &str = "\nit was a learner";
const EARLIER_IDS_LINE: &str = "\nits earlier ids were";
const UNSERVED_LINE: &str = "\nit has not served yet";
const VOTER_LINE: &str = "\nit was a voter";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) stage: Stage,
    pub(super) cluster_id: Option<u64>,
    /// The Unix time in seconds, which names the directory of the old files.
    pub(super) time: u64,
}

/// The states of healing. The parent module has their transitions. A new member has no [`Loss`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    /// The member cannot use its id. If the cluster does not list it, someone else has removed it.
    Lost(Loss),
    /// The member has decided to give its id and its files up, and may have asked for the removal.
    Removing(Loss),
    /// The old files are gone. Any log belongs to the new id, and may start.
    Joining(Option<Loss>),
    /// The member has taken the id of a learner, and has not served with it. Until it has, the
    /// cluster lists that id as unused, and the member may take it again on another disk. If the
    /// loss names this very id, the member may have asked for its removal.
    Unserved(Option<Loss>),
}

/// The id that a member can no longer use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Loss {
    /// `None` if the log that tells it cannot be read.
    pub(super) id: Option<u64>,
    /// The ids before it, if a replacement has begun before the previous one had ended.
    pub(super) earlier_ids: Vec<u64>,
    pub(super) reason: String,
    pub(super) role: Role,
}

/// The role that a member gets back. Of two known ones, the later in this list counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// It gets a vote if `--max-voters` leaves one.
    #[default]
    Undecided,
    Learner,
    Voter,
}

impl Loss {
    /// Returns the loss of an id, with the ids and the role in the previous marker.
    pub(super) fn new(id: Option<u64>, reason: String, previous: Option<&Marker>) -> Self {
        let old_ids = previous.into_iter().flat_map(Marker::old_ids);
        let earlier_ids = old_ids.filter(|old| Some(*old) != id).collect();
        Self { id, earlier_ids, reason, role: previous.map(Marker::role).unwrap_or_default() }
    }
}

impl Marker {
    pub(super) fn loss(&self) -> Option<&Loss> {
        match &self.stage {
            Stage::Lost(loss) | Stage::Removing(loss) => Some(loss),
            Stage::Joining(loss) | Stage::Unserved(loss) => loss.as_ref(),
        }
    }

    pub(super) fn old_ids(&self) -> impl Iterator<Item = u64> {
        self.loss().into_iter().flat_map(|loss| loss.earlier_ids.iter().copied().chain(loss.id))
    }

    pub(super) fn role(&self) -> Role {
        self.loss().map(|loss| loss.role).unwrap_or_default()
    }

    /// Returns the loss if the files of the member belong to an id that must not start again.
    pub(super) fn retired(&self) -> Option<&Loss> {
        self.loss().filter(|_| matches!(self.stage, Stage::Lost(_) | Stage::Removing(_)))
    }

    pub(super) fn write(&self, disk: &dyn Disk, member_dir: &MemberDir) -> Result<(), Fatal> {
        let path = member_dir.own_file(OwnFile::Rejoin);
        marker_file::write(disk, &path, &self.encode()).map_err(Fatal::io("write", &path))
    }

    pub(super) fn encode(&self) -> String {
        let (phase, unserved) = match self.stage {
            Stage::Lost(_) => ("lost", ""),
            Stage::Removing(_) => ("removing", ""),
            Stage::Joining(_) => ("joining", ""),
            Stage::Unserved(_) => ("joining", UNSERVED_LINE),
        };
        let Loss { id, earlier_ids, reason, role } = self.loss().cloned().unwrap_or_default();
        let [cluster, member] =
            [self.cluster_id, id].map(|id| id.map_or("-".to_owned(), |id| format!("{id:x}")));
        let learner = if role == Role::Learner { LEARNER_LINE } else { "" };
        let voter = if role == Role::Voter { VOTER_LINE } else { "" };
        let ids: String = earlier_ids.iter().map(|id| format!(" {id:x}")).collect();
        let ids = if ids.is_empty() { ids } else { format!("{EARLIER_IDS_LINE}{ids}") };
        let fields = format!("{phase} {cluster} {member} {}", self.time);
        format!("{FIRST_LINE}{fields}\n{reason}{learner}{ids}{unserved}{voter}\n")
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let (fields, rest) = text.strip_prefix(FIRST_LINE)?.split_once('\n')?;
        let [phase, cluster, member, time] = *fields.split(' ').collect::<Vec<_>>() else {
            return None;
        };
        let (rest, was_voter) = strip_line(rest.trim_end(), VOTER_LINE);
        let (rest, is_unserved) = strip_line(rest, UNSERVED_LINE);
        let (rest, ids) = rest.rsplit_once(EARLIER_IDS_LINE).unwrap_or((rest, ""));
        let (reason, was_learner) = strip_line(rest, LEARNER_LINE);
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let id = |text| if text == "-" { Some(None) } else { hex(text).map(Some) };
        let loss = Loss {
            id: id(member)?,
            earlier_ids: ids.split_whitespace().map(hex).collect::<Option<_>>()?,
            reason: reason.to_owned(),
            role: match (was_voter, was_learner) {
                (true, _) => Role::Voter,
                (_, true) => Role::Learner,
                _ => Role::Undecided,
            },
        };
        let was_member = loss != Loss::default();
        let stage = match phase {
            "lost" => Stage::Lost(loss),
            "removing" => Stage::Removing(loss),
            "joining" if is_unserved => Stage::Unserved(was_member.then_some(loss)),
            "joining" => Stage::Joining(was_member.then_some(loss)),
            _ => return None,
        };
        Some(Self { stage, cluster_id: id(cluster)?, time: time.parse().ok()? })
    }
}

/// Returns a text without this last line, and whether it had that line.
fn strip_line<'a>(text: &'a str, line: &str) -> (&'a str, bool) {
    text.strip_suffix(line).map_or((text, false), |rest| (rest, true))
}
