//! The parts that start a member.

pub mod audit_log;
pub mod bootstrap;
pub mod certificates;
pub mod data_dir;
pub mod listeners;
pub mod mlock;
pub mod span_exporter;
pub mod startup_log;
pub mod version;
