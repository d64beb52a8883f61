//! Members that behave as with a large store, although the simulated data is small: they apply
//! requests on another thread, compact by the index, and send entries from their disks.

use std::time::Duration;

use pintle_env::{Disk as _, Random};

use super::Cluster;
use super::cases::Case;
use super::event_queue::HostIndex;

const LITTLE_MEMORY_BYTES: u64 = 8 << 10;

pub(super) fn set_options(options: &mut pintle_node::Options, random: &mut Random) {
    options.raft.catch_up_log_bytes = [None, Some(128 << 10), Some(1 << 30)][random.index(3)];
    options.keys_per_step = random.index(4);
    // Half of these members drop entries from memory for their age, the others for their number.
    if options.keys_per_step < 2 {
        (options.raft.max_wals, options.log_tail_bytes) = (5, 1 << 10);
        options.raft.catchup_entries = 100_000;
        options.log_keep_time = Duration::from_millis(300);
    } else {
        options.raft.catchup_entries = options.raft.catchup_entries.min(30);
    }
    options.compaction.scan = Some(false);
    // Half of these members have memory for only a few entries and changes.
    if options.keys_per_step % 2 == 1 {
        (options.log_memory_bytes, options.write_buffer_bytes) = (LITTLE_MEMORY_BYTES, 2 << 10);
    }
}

impl Cluster {
    /// Ends the due work of a member's other threads, and chooses the time of the next. During its
    /// reads, every sixteenth segment of its log has a flipped bit.
    pub(super) fn run_jobs(&mut self, host: HostIndex) {
        if !self.plan.has_large_store {
            return;
        }
        let longest_ms = if !self.is_calm && self.random.chance(1, 100) { 2000 } else { 3 };
        let job_time = Duration::from_micros(self.random.below(longest_ms * 1000));
        let machine = &mut self.hosts[host];
        let (now, dir) = (machine.clock.set(self.events.now()), machine.wal_dir().to_owned());
        let Some(member) = &mut machine.member else { return };
        member.set_job_time(job_time);
        if !member.has_due_jobs(now) {
            return;
        }
        let cases = &mut self.report.cases;
        cases.record_if(member.state().is_applying(), Case::LongApply);
        let has_read = member.old_entries_read() > 0;
        cases.record_if(has_read, Case::EntriesFromDisk);
        let drops_only_for_age = machine.options.log_memory_bytes > LITTLE_MEMORY_BYTES
            && member.has_dropped_unneeded_entries();
        cases.record_if(has_read && drops_only_for_age, Case::ReadAfterAging);
        let mut damaged = machine.disk.list(&dir).unwrap_or_default();
        damaged.retain(|name| name.contains("2-"));
        let bit = Random::new(machine.id).below(8 * 8000);
        // The disk may be off.
        let flip = |name: &String| drop(machine.disk.flip_bit(&dir.join(name), bit));
        damaged.iter().for_each(flip);
        cases.record_if(!member.run_due_jobs(now), Case::FailedLogRead);
        damaged.iter().for_each(flip);
    }
}
