//! `defrag`, `downgrade`, `move-leader` and `snapshot`.

mod defrag;
mod downgrade;
mod files;
mod move_leader;
mod snapshot;

pub(super) use self::defrag::DEFRAG;
pub(super) use self::downgrade::DOWNGRADE;
pub(super) use self::move_leader::MOVE_LEADER;
pub(super) use self::snapshot::SNAPSHOT;
use super::{Command, MAINTENANCE};
