//! The size of a quorum.

/// Returns the size of a majority of this many voters.
pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}
