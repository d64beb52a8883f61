//! Log entries and their sizes.

use crate::conf_change::ConfChange;
use crate::types::EntryId;
use alloc::boxed::Box;

/// The application's data in an entry. This crate does not interpret it.
///
/// `Clone` must be cheap (a reference count, as in `bytes::Bytes`): an entry is cloned when it is
/// stored, sent and applied.
///
/// All byte strings implement this trait.
pub trait Payload: Clone {
    /// Returns the length in bytes.
    fn size(&self) -> usize;
}

impl<T: AsRef<[u8]> + Clone> Payload for T {
    fn size(&self) -> usize {
        self.as_ref().len()
    }
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry<P> {
    pub id: EntryId,
    pub body: EntryBody<P>,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EntryBody<P> {
    /// The first entry of a leader's term. Nothing to apply.
    Empty,
    /// Takes the place of a conf change that the leader rejected. Nothing to apply. It differs from
    /// `Empty` only in its encoding: etcd sets the type field here, and size limits count encoded
    /// bytes.
    RejectedConfChange,
    /// A proposal of the application.
    Normal(P),
    /// A change of the configuration. It takes effect when it is applied, see
    /// [`crate::RawNode::apply_conf_change`].
    ConfChange(Box<ConfChange<P>>),
}

impl<P: Payload> Entry<P> {
    /// Returns the size of the entry in etcd's encoding. Message and apply limits count this size,
    /// so that equal limits split a log at the same entries in a mixed cluster and in recorded
    /// traces.
    pub fn size(&self) -> u64 {
        let (kind, data) = match &self.body {
            EntryBody::Empty => (0, None),
            EntryBody::RejectedConfChange => (2, None),
            EntryBody::Normal(payload) => (0, Some(payload.size() as u64)),
            EntryBody::ConfChange(change) => (2, change.encoded_size()),
        };
        let data = data.map_or(0, |len| 1 + varint_size(len) + len);
        kind + 2 + varint_size(self.id.term.0) + varint_size(self.id.index.0) + data
    }
}

impl<P: Payload> EntryBody<P> {
    /// Returns the size of the payload, which the limit of uncommitted bytes counts. It is zero for
    /// empty entries, so that a new leader's first entry and the entry that leaves a joint
    /// configuration are never rejected.
    pub fn payload_size(&self) -> u64 {
        match self {
            Self::Empty | Self::RejectedConfChange => 0,
            Self::Normal(payload) => payload.size() as u64,
            Self::ConfChange(change) => change.encoded_size().unwrap_or(0),
        }
    }

    pub fn is_conf_change(&self) -> bool {
        matches!(self, Self::ConfChange(_))
    }
}

/// Returns the length of a protobuf varint in bytes.
pub(crate) const fn varint_size(value: u64) -> u64 {
    // Seven bits per byte. Zero also takes one byte.
    ((64 - (value | 1).leading_zeros()) as u64).div_ceil(7)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conf_change::{ConfChangeKind, ConfChangeSingle, ConfChangeTransition};
    use crate::types::NodeId;
    use alloc::vec;
    use alloc::vec::Vec;

    fn size(body: EntryBody<Vec<u8>>) -> u64 {
        Entry { id: EntryId::new(1, 11), body }.size()
    }

    #[test]
    fn varint_size_at_the_limits_of_each_length() {
        for (value, bytes) in
            [(0, 1), (1, 1), (127, 1), (128, 2), (16383, 2), (16384, 3), (u64::MAX, 10)]
        {
            assert_eq!(varint_size(value), bytes, "{value}");
        }
    }

    /// The expected sizes are those of Go's `proto.Size`.
    #[test]
    fn entry_size_is_that_of_the_proto2_encoding() {
        assert_eq!(size(EntryBody::Empty), 4);
        assert_eq!(size(EntryBody::RejectedConfChange), 6);
        assert_eq!(size(EntryBody::Normal(Vec::new())), 6);
        assert_eq!(size(EntryBody::Normal(b"abc".to_vec())), 9);
        assert_eq!(size(EntryBody::Normal(vec![0; 200])), 207);
        let v1 = ConfChange::v1(ConfChangeKind::AddNode, NodeId::new(3));
        assert_eq!(size(EntryBody::ConfChange(Box::new(v1))), 4 + 2 + 2 + 4);
        let v2 = ConfChange::v2(
            ConfChangeTransition::Auto,
            vec![ConfChangeSingle::new(ConfChangeKind::AddNode, NodeId::new(3))],
        );
        assert_eq!(size(EntryBody::ConfChange(Box::new(v2))), 4 + 2 + 2 + 2 + 6);
        assert_eq!(size(EntryBody::ConfChange(Box::new(ConfChange::AutoLeave))), 6);
    }
}
