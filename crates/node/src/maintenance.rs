//! Maintenance of a running member: snapshots, hashes, defragmentation, quota and corruption.

mod corruption;
mod quota_alarm;
