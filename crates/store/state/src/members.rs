//! The cluster membership: members and their attributes, conf changes, and the copy in the key tree
//! of the v2 API.

pub(crate) mod cluster_files;
mod conf_change;
mod id;
mod member;
mod membership;
mod replayed_state;
mod shared;

pub use cluster_files::{ClusterFileError, read_membership};
pub(crate) use conf_change::ConfChangeError;
pub use conf_change::{ConfChangeKind, MemberChange};
pub use id::{cluster_id, member_id};
pub use member::{Attributes, ConfChangeContext, Member, RaftAttributes};
pub use membership::{Downgrade, Membership};
pub use replayed_state::{CorrectedMember, ReplayedState, SnapshotDataError};
pub use shared::Members;
