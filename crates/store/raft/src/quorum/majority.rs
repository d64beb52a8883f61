//! Quorums of one set of voters.

use super::{AckedIndexer, VoteResult, Votes};
use crate::types::{LogIndex, NodeSet};
use alloc::vec;

/// Number of voters up to which no allocation is needed. Clusters are rarely larger.
const ON_STACK: usize = 9;

/// Returns the largest index that a majority of `voters` has acknowledged.
///
/// Returns `LogIndex::MAX` if there are no voters, so that an empty half of a joint configuration
/// does not hold back the other half.
pub(crate) fn committed_index(voters: &NodeSet, acked: &impl AckedIndexer) -> LogIndex {
    match voters.as_slice() {
        [] => LogIndex::MAX,
        [one] => acked.acked_index(*one).unwrap_or_default(),
        ids if ids.len() <= ON_STACK => {
            let mut sorted = [LogIndex::ZERO; ON_STACK];
            for (slot, id) in sorted.iter_mut().zip(ids) {
                *slot = acked.acked_index(*id).unwrap_or_default();
            }
            quorum_index(&mut sorted[..ids.len()])
        }
        ids => {
            let mut sorted = vec![LogIndex::ZERO; ids.len()];
            for (slot, id) in sorted.iter_mut().zip(ids) {
                *slot = acked.acked_index(*id).unwrap_or_default();
            }
            quorum_index(&mut sorted)
        }
    }
}

/// Returns the smallest of the `n/2 + 1` largest indexes.
fn quorum_index(indexes: &mut [LogIndex]) -> LogIndex {
    indexes.sort_unstable();
    indexes[indexes.len() - (indexes.len() / 2 + 1)]
}

/// Returns the result of an election among `voters`. It is won if there are none, for the same
/// reason.
pub(crate) fn vote_result(voters: &NodeSet, votes: &impl Votes) -> VoteResult {
    let (mut yes, mut missing) = (0, 0);
    for id in voters.iter() {
        match votes.vote(id) {
            Some(true) => yes += 1,
            Some(false) => {}
            None => missing += 1,
        }
    }
    let quorum = voters.len() / 2 + 1;
    if voters.is_empty() || yes >= quorum {
        VoteResult::Won
    } else if yes + missing >= quorum {
        VoteResult::Pending
    } else {
        VoteResult::Lost
    }
}
