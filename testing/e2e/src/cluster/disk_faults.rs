//! Faults of the members' disks: slow syncs, and lost, outdated or damaged data.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use super::{Cluster, Network, TIMEOUT};
use crate::command::copy;
use crate::data_files::Files;
use crate::sync_faults::SyncFaults;
use crate::time;

impl Cluster {
    /// Adds a delay to each sync of these files by a member, in place of an earlier delay or stall.
    /// It lasts until [`Cluster::heal_syncs`], also across restarts. The cluster must come from
    /// [`Cluster::start_with_sync_faults`].
    pub fn slow_syncs(&self, index: usize, files: Files, delay: Duration) {
        self.sync_faults(index).set_delay(Some((files, delay)));
    }

    /// Like [`Cluster::slow_syncs`], with an endless delay. The member can be paused and killed,
    /// but an orderly stop waits for its syncs.
    pub fn stall_syncs(&self, index: usize, files: Files) {
        self.slow_syncs(index, files, Duration::MAX);
    }

    /// Ends the delay or stall of a member's syncs. Those that wait continue at once.
    pub fn heal_syncs(&self, index: usize) {
        self.sync_faults(index).set_delay(None);
    }

    /// Waits until a member is inside a slow or stalled sync, and returns the path of its file.
    pub fn wait_for_held_sync(&self, index: usize) -> anyhow::Result<PathBuf> {
        let held = time::wait_until(TIMEOUT, || self.sync_faults(index).held_file());
        held.with_context(self.context(index, "no sync is held in"))
    }

    fn sync_faults(&self, index: usize) -> &SyncFaults {
        self.member(index).sync_faults().expect("the cluster comes from start_with_sync_faults")
    }

    /// Removes the data directory of a member, which must not run.
    pub fn wipe(&self, index: usize) -> anyhow::Result<()> {
        self.members[index].member.wipe()
    }

    /// Copies the data directory of a member for [`Cluster::roll_back`], in place of an earlier
    /// copy. A running member is paused meanwhile, so the copy is like a snapshot of its volume.
    pub fn save_data(&self, index: usize) -> anyhow::Result<()> {
        let saved = self.saved_data_dir(index);
        if saved.exists() {
            std::fs::remove_dir_all(&saved).context("removing an earlier copy")?;
        }
        self.copy_data(index, &saved)
    }

    pub(super) fn copy_data(&self, index: usize, to: &Path) -> anyhow::Result<()> {
        let member = self.member(index);
        if !self.running().contains(&index) {
            return copy(&member.data_dir(), to);
        }
        member.pause()?;
        copy(&member.data_dir(), to).and(member.resume())
    }

    /// Replaces the data directory of a member, which must not run, with the copy from
    /// [`Cluster::save_data`]. The copy can be used again.
    pub fn roll_back(&self, index: usize) -> anyhow::Result<()> {
        let (data, saved) = (self.member(index).data_dir(), self.saved_data_dir(index));
        ensure!(saved.exists(), "m{index} has no saved data: call save_data first");
        if data.exists() {
            self.wipe(index)?;
        }
        copy(&saved, &data)
    }

    fn saved_data_dir(&self, index: usize) -> PathBuf {
        self.member(index).data_dir().with_extension("saved")
    }

    /// Flips the lowest bit of the last byte of `content` in these files of a member: `1000`
    /// becomes `1001`. Every occurrence is changed, since the db file also has outdated pages.
    ///
    /// Fails if there is none. The member may run, but its newest values are certain to be in the
    /// db file only after [`Cluster::stop`].
    pub fn flip_bit(
        &self,
        index: usize,
        files: Files,
        content: impl AsRef<[u8]>,
    ) -> anyhow::Result<()> {
        files.flip_bit(&self.member(index).data_dir(), content.as_ref())
    }

    /// Moves the data directory of a member to a new disk in memory, of this size. The member must
    /// be on a host and must not run.
    pub fn move_to_small_disk(&mut self, index: usize, megabytes: usize) -> anyhow::Result<()> {
        let Network::Hosts(hosts) = &mut self.network else {
            bail!("the members are not on hosts")
        };
        let data = self.members[index].member.data_dir();
        let before = data.with_extension("before");
        std::fs::rename(&data, &before).context("moving a data directory away")?;
        hosts.mount(&data, megabytes, &before)
    }
}
