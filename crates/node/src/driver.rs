//! Drives the raft loop for many threads: queues requests, runs steps, and passes the work that
//! these leave to the workers.

mod cpu_holder;
mod stepping;
#[cfg(test)]
mod tests;
pub(crate) mod workers;
