//! Linearizable reads, which wait until a quorum has confirmed the leader (thesis 6.4).

use crate::quorum::joint::JointConfig;
use crate::types::{LogIndex, NodeId};
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The way in which a leader ensures that a read is not stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReadOnlyOption {
    /// One round of heartbeats, shared by all pending reads.
    #[default]
    Safe,
    /// No round of heartbeats: as long as check-quorum keeps this leader in its role, no other can
    /// have been elected. **Unsafe** unless the clocks of all members run at about the same speed:
    /// after a long pause, a process returns stale data.
    LeaseBased,
}

/// A confirmed read. All writes that were acknowledged before the request are at or before `index`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReadState<P> {
    pub index: LogIndex,
    /// The context given to `read_index`.
    pub context: P,
}

/// A read request and the member that sent it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReadRequest<P> {
    pub(crate) from: NodeId,
    pub(crate) context: P,
    /// See [`Body::ReadIndex`](crate::Body::ReadIndex).
    pub(crate) sender_confirms: bool,
}

/// The pending reads of one leadership.
///
/// Reads are numbered consecutively. A heartbeat carries the number of the latest read, so a
/// response confirms all reads up to that number. The context of the request is not used for this:
/// after a retry with the same context, delayed responses to the first attempt could confirm the
/// second one (etcd #20418).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ReadOnly<P> {
    /// The commit index at the time of each request. Their numbers are `confirmed + 1 ..`.
    waiting: VecDeque<(LogIndex, ReadRequest<P>)>,
    confirmed: u64,
    acks: Vec<(NodeId, u64)>,
}

impl<P> ReadOnly<P> {
    pub(crate) const fn new() -> Self {
        Self { waiting: VecDeque::new(), confirmed: 0, acks: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn add(&mut self, commit: LogIndex, request: ReadRequest<P>) {
        self.waiting.push_back((commit, request));
    }

    /// Returns the number that heartbeats carry to confirm all pending reads.
    pub(crate) fn heartbeat_context(&self) -> Option<u64> {
        (!self.waiting.is_empty()).then(|| self.confirmed + self.waiting.len() as u64)
    }

    pub(crate) fn ack(&mut self, from: NodeId, number: u64) {
        match self.acks.iter_mut().find(|(id, _)| *id == from) {
            Some((_, acked)) => *acked = number.max(*acked),
            None => self.acks.push((from, number)),
        }
    }

    /// Removes and returns the reads that a quorum has confirmed.
    pub(crate) fn advance(
        &mut self,
        voters: &JointConfig,
    ) -> impl Iterator<Item = (LogIndex, ReadRequest<P>)> {
        let acked = |id: NodeId| {
            self.acks.iter().find(|(from, _)| *from == id).map(|(_, number)| LogIndex(*number))
        };
        let confirmed = voters.committed_index(&acked).0.saturating_sub(self.confirmed);
        // An unknown number can only come from a faulty peer.
        let confirmed = confirmed.min(self.waiting.len() as u64);
        self.confirmed += confirmed;
        self.waiting.drain(..confirmed as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn id(id: u64) -> NodeId {
        NodeId::new(id).expect("id is not zero")
    }

    fn three() -> JointConfig {
        JointConfig { incoming: [1, 2, 3].map(id).into_iter().collect(), ..JointConfig::default() }
    }

    fn request(context: &str) -> ReadRequest<&str> {
        ReadRequest { from: id(1), context, sender_confirms: false }
    }

    fn with_reads(contexts: &[&'static str]) -> ReadOnly<&'static str> {
        let mut reads = ReadOnly::new();
        for context in contexts.iter().copied() {
            reads.add(LogIndex(reads.len() as u64), request(context));
            reads.ack(id(1), reads.heartbeat_context().expect("a read is pending"));
        }
        reads
    }

    fn confirmed(reads: &mut ReadOnly<&'static str>) -> Vec<(u64, &'static str)> {
        reads.advance(&three()).map(|(index, read)| (index.0, read.context)).collect()
    }

    #[test]
    fn a_quorum_confirms_all_reads_up_to_the_acked_number() {
        let mut reads = with_reads(&["a", "b", "c"]);
        assert_eq!(reads.heartbeat_context(), Some(3));
        assert_eq!(confirmed(&mut reads), []);
        reads.ack(id(2), 2);
        assert_eq!(confirmed(&mut reads), [(0, "a"), (1, "b")]);
        assert_eq!((reads.len(), reads.heartbeat_context()), (1, Some(3)));
        reads.ack(id(3), 3);
        assert_eq!(confirmed(&mut reads), [(2, "c")]);
        assert_eq!(reads.heartbeat_context(), None);
    }

    /// etcd #20418, raft #397: a second request with the same context is a new read, and responses
    /// to earlier heartbeats do not confirm it.
    #[test]
    fn etcd_20418_acks_sent_before_a_read_do_not_confirm_it() {
        let mut reads = with_reads(&["same"]);
        reads.ack(id(2), 1);
        assert_eq!(confirmed(&mut reads), [(0, "same")]);
        reads.add(LogIndex(9), request("same"));
        reads.ack(id(1), 2);
        reads.ack(id(3), 1);
        reads.ack(id(2), 1);
        assert_eq!(confirmed(&mut reads), []);
        reads.ack(id(3), 2);
        assert_eq!(confirmed(&mut reads), [(9, "same")]);
    }

    #[test]
    fn acks_of_unknown_numbers_confirm_only_pending_reads() {
        let mut reads = with_reads(&["a"]);
        for voter in [1, 2, 3] {
            reads.ack(id(voter), u64::MAX);
        }
        assert_eq!(confirmed(&mut reads), [(0, "a")]);
        assert_eq!(confirmed(&mut reads), vec![]);
    }
}
