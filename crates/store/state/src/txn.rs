//! Txns. First the compares select the branches, then all operations are checked, then they are
//! executed at one revision.

mod compare;
mod execute;
mod key_view;
mod plan;
mod read_only;

pub(crate) use execute::{TxnExecutor, single_delete_range, single_put, single_range};
pub use key_view::to_mvcc_range;
pub(crate) use key_view::{KeyMetadata, KeyView, UnchangedTxn};
pub(crate) use plan::Plan;
pub use plan::{is_read_only, is_serializable};
pub(crate) use read_only::read_txn;
