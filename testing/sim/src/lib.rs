//! Deterministic simulation of members and clusters in one thread, with faults, workloads and
//! checkers.
//!
//! ```text
//!             seed
//!               |
//!   workload ---+--> [ run ] --propose, step, commit, compact, ...--> [ pintle_node::Stepped ]
//!                       |  ^                                               |
//!           crash and   |  '--- answers, reads, events                     v
//!           recovery    v                                  [ RecordingDisk ] -> [
//!   pintle_env::SimDisk ]
//!                   [ checks ]  log = proposals in order           (digest)        (faults)
//!                       |       answers, rows, leases, alarms = [ Model ]
//!                       '------ hashes = [ Reference ], a state that never crashed
//! ```
//!
//! Rules:
//!
//! * The seed determines everything. Two runs with one seed make the same disk calls in the same
//!   order with the same bytes, and so have equal digests.
//! * The model shares no code with the member. It uses plain maps.
//! * The log determines which proposals were committed. It must contain all acknowledged proposals.
//!   Others may be missing, and all of them must be in the order in which they were proposed.
//!
//! `cluster` simulates several members and the network between them, with the same model and
//! reference. There the committed entries are the source of truth. In addition, the checkers in
//! `check` test the histories of clients, watchers and leases. They do not depend on the
//! simulation, so tests with real members use them, too.
//!
//! This crate uses no sockets and no threads.
//!
//! Files in reading order: `run`, `recovery`, `proposals`, `workload`, `model`, `model_reply`,
//! `reference`, `watch`, `leases`, `v2_workload`, `v2_watcher`, `member_clock`, `recording_disk`,
//! `file_damage`, `bit_flips`, `digest`, `violation`; then `check`, `cluster` and `shared_target`.

mod bit_flips;
mod check;
mod cluster;
mod digest;
mod file_damage;
mod leases;
mod member_clock;
mod model;
mod model_reply;
mod proposals;
mod recording_disk;
mod recovery;
mod reference;
mod run;
mod shared_target;
mod v2_watcher;
mod v2_workload;
mod violation;
mod watch;
mod workload;

pub use check::{
    Answer, Change, EntryDigest, History, LeaseRecord, LeaseResponse, LeaseTolerance, MemberHash,
    Operation, Outcome, RaftChecker, RaftStatus, Replay, Request, Rule, RuleViolation, SeenEvent,
    Timestamp, WatchRecord, Watcher, check_hashes, check_leases, check_linearizable, check_watch,
};
pub use cluster::{
    BackupReport, Case, CaseCounts, ClusterBug, ClusterPlan, ClusterReport, Ending, Healing, Loss,
    Rollback, Scenario, Script, measure_failover, run_cluster, run_rollback, run_script,
};
pub use run::{Bug, Plan, Report, run};
pub use shared_target::{TargetBug, TargetReport, run_shared_target};
pub use violation::{Checker, Violation};
