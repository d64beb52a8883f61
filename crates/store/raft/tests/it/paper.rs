//! Tests of the rules in the Raft paper and thesis, by section.

mod elections;
mod membership;
mod reads;
mod replication;
mod transfer;
