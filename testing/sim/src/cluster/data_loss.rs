//! Faults that make members heal: wipes, damage, rollbacks, missing volumes, clones and alarms.

use std::path::Path;
use std::time::Duration;

use pintle_env::{Access, Disk as _};
use pintle_node::MemberId;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::healer::Healer;
use super::host::Volume;
use super::plan::Healing;
use crate::file_damage::DB;
use crate::violation::CheckResult;

/// The host that keeps its data with [`Healing::MajorityLoss`].
const KEEPER: HostIndex = 0;
/// The number of hosts, including clones, from which no clone is added.
const MAX_HOSTS: usize = 9;

/// The faults in progress.
#[derive(Default)]
pub(super) struct DataLoss {
    /// The time at which each clone is switched off, and each missing volume is mounted again.
    pub(super) ends: Vec<(HostIndex, Duration)>,
    /// The ids that `CORRUPT` alarms have named, and the time at which each is disarmed.
    pub(super) alarms: Vec<(u64, Duration)>,
    old_copy: Option<OldCopy>,
    /// Whether a quorum may have lost its data.
    pub(super) may_lack_quorum: bool,
}

/// A copy of the volume of a host, to which that is rolled back later.
struct OldCopy {
    host: HostIndex,
    volume: Volume,
    /// The id to which its files belong.
    id: u64,
    /// The members at the time of the copy.
    members: Vec<u64>,
}

impl Cluster {
    /// Causes the next fault of this kind.
    pub(super) fn lose_data(&mut self) -> CheckResult {
        if self.recovering {
            return Ok(());
        }
        let pause = Duration::from_millis(self.random.below(2000));
        self.events.schedule_after(pause, Event::DataLoss);
        let host = self.any_host();
        let healer = &self.healers[host];
        if self.is_calm || healer.is_clone {
            return Ok(());
        }
        let (is_settled, serves) = (self.has_own_data(host), healer.serves());
        let (may_lose, can_heal) = (self.may_lose_data(host), self.common.rejoin.is_automatic);
        let end = self.now() + Duration::from_millis(500 + self.random.below(7000));
        match self.random.below(12) {
            0..3 if may_lose && can_heal => return self.wipe(host),
            3..5 if may_lose && can_heal && is_settled && serves => return self.damage(host, end),
            5..8 if may_lose && is_settled => return self.unmount_volume(host, end),
            8 if is_settled && self.hosts.len() < MAX_HOSTS => self.clone_machine(host, end),
            9 if serves => self.plan_alarm(host, end),
            10..12 if is_settled && can_heal && self.losses.old_copy.is_none() => {
                self.crash_host(host, false)?;
                let (id, volume) = (self.hosts[host].id, self.hosts[host].copy_volume());
                let members = self.committed_state.members().iter().map(|it| it.id.0).collect();
                self.losses.old_copy = Some(OldCopy { host, volume, id, members });
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether a host has a voter with all of its data, and nobody is about to remove it.
    pub(super) fn has_own_data(&self, host: HostIndex) -> bool {
        let healer = &self.healers[host];
        let id = self.hosts[host].id;
        let is_leaving = self.ids.dismissed.contains(&id) || self.ids.given_up.contains(&id);
        healer.is_settled && healer.missing_volume.is_none() && !is_leaving
    }

    /// Returns whether the other voters that have their data are a quorum.
    pub(super) fn has_quorum_without(&self, host: HostIndex) -> bool {
        let may_vote = |at: &HostIndex| self.healers[*at].may_vote && !self.hosts[*at].has_left;
        let others = (0..self.hosts.len()).filter(|at| *at != host).filter(may_vote);
        let (with_data, without): (Vec<_>, Vec<_>) = others.partition(|at| self.has_own_data(*at));
        with_data.len() > without.len() + 1
    }

    fn may_lose_data(&self, host: HostIndex) -> bool {
        match self.plan.healing {
            Healing::MajorityLoss => host != KEEPER && self.has_own_data(KEEPER),
            Healing::Off | Healing::MinorityLoss => self.has_quorum_without(host),
        }
    }

    fn record_loss(&mut self, host: HostIndex) {
        let may_lose_quorum = self.plan.healing == Healing::MajorityLoss;
        self.losses.may_lack_quorum |= may_lose_quorum && !self.has_quorum_without(host);
        self.healers[host].may_need_operator |= !self.healers[host].is_settled;
        (self.healers[host].is_settled, self.healers[host].has_lost_data) = (false, true);
    }

    /// Restarts a host with another volume, whose files belong to `id`. Returns the previous one.
    pub(super) fn swap_volume(
        &mut self,
        host: HostIndex,
        volume: Volume,
        id: Option<u64>,
    ) -> CheckResult<(Volume, Option<u64>)> {
        self.record_loss(host);
        if self.has_process(host) {
            self.crash_host(host, false)?;
        }
        let healer = &mut self.healers[host];
        healer.may_need_operator |= !volume.is_empty();
        healer.flipped_until = Duration::ZERO;
        Ok((self.hosts[host].swap_volume(volume), std::mem::replace(&mut healer.files_id, id)))
    }

    pub(super) fn wipe(&mut self, host: HostIndex) -> CheckResult {
        if self.healers[host].is_dismissed {
            // Without its files, the machine counts as a new one.
            self.expect_return(host);
        }
        let empty = Volume::empty(&mut self.random);
        self.swap_volume(host, empty, None).map(drop)
    }

    /// Restarts a host with the directory below its volume, which is empty the first time.
    fn unmount_volume(&mut self, host: HostIndex, end: Duration) -> CheckResult {
        let empty = Volume::empty(&mut self.random);
        let (dir, id) = self.healers[host].hidden_dir.take().unwrap_or((empty, None));
        self.healers[host].missing_volume = Some(self.swap_volume(host, dir, id)?);
        self.losses.ends.push((host, end));
        Ok(())
    }

    /// Removes or empties the log, or removes the db file or flips a bit of it until `end`. A
    /// member may get over it.
    fn damage(&mut self, host: HostIndex, end: Duration) -> CheckResult {
        if self.hosts[host].disk.is_off() {
            return Ok(());
        }
        self.record_loss(host);
        let (kind, machine) = (self.random.below(5), &mut self.hosts[host]);
        self.healers[host].has_damaged_files = true;
        if let Some(member) = &machine.member
            && machine.options.protections.data_checksums
            && kind >= 3
        {
            machine.bit_flips.flip(&machine.disk, member, &mut self.random);
            self.healers[host].flipped_until = end;
            return Ok(());
        }
        self.crash_host(host, false)?;
        let (disk, wal_dir) = (&self.hosts[host].disk, self.hosts[host].wal_dir());
        let damaged = match kind {
            0 => disk.list(wal_dir).and_then(|names| {
                let mut segments = names.iter().filter(|name| name.ends_with(".wal"));
                segments.try_for_each(|name| {
                    // A power cut must not undo a part of the damage.
                    let file = disk.open(&wal_dir.join(name), Access::ReadWrite)?;
                    file.set_len(0).and_then(|()| file.sync_data())
                })
            }),
            1 => disk.remove_dir_all(wal_dir),
            _ => pintle_env::remove_file(disk, Path::new(DB)),
        };
        damaged.expect("a member that serves has its files");
        Ok(())
    }

    /// Switches on a machine with the options of another one, and without data.
    fn clone_machine(&mut self, original: HostIndex, end: Duration) {
        let options = self.hosts[original].options.clone();
        let policy = self.healers[original].policy.clone();
        let mut clone = Healer::new(&options, String::new(), false);
        (clone.policy, clone.is_clone, clone.may_vote) = (policy, true, false);
        self.losses.ends.push((self.hosts.len(), end));
        self.add_healing_host(options, clone);
    }

    /// Has a `CORRUPT` alarm name a member until `end`. Each id is named only once.
    fn plan_alarm(&mut self, host: HostIndex, end: Duration) {
        let id = self.hosts[host].id;
        if self.losses.alarms.iter().all(|(named, _)| *named != id) {
            self.losses.alarms.push((id, end));
        }
    }

    /// Puts the old copy of its volume under a follower, if there is such a copy.
    ///
    /// The member then runs with its id, and has forgotten votes and acknowledgements. Only a
    /// leader that stays can tell it that, so all other faults pause until it has found out.
    /// [`Ending::Rollback`](super::Ending::Rollback) is the rollback among other faults.
    pub(super) fn roll_back_volume(&mut self) -> CheckResult {
        if self.losses.old_copy.is_none() || self.losses.may_lack_quorum {
            return Ok(());
        }
        self.repair_everything()?;
        self.wait_until_whole()?;
        let copy = self.losses.old_copy.take().expect("there is a copy");
        let host = copy.host;
        let mut ids = self.committed_state.members().into_iter().map(|member| member.id.0);
        let newer_id = ids.find(|id| !copy.members.contains(id));
        if let Some((leader, id)) = self.leader().zip(newer_id) {
            // A leader that the old log does not know is the harder case.
            self.call_member(leader, |member| member.transfer(id))?;
        }
        let written = self.committed_state.committed() + 50;
        // A new leader that has no acknowledgement of the member yet cannot know what it has lost.
        self.wait_until("the members make progress", |cluster| {
            let is_ahead =
                cluster.hosts[host].member.is_none() || cluster.acknowledged_index(host) > written;
            is_ahead && cluster.has_converged()
        })?;
        let may_lose = self.has_own_data(host) && self.has_quorum_without(host);
        if let Some(leader) = self.leader().filter(|leader| *leader != host && may_lose) {
            self.start_with_old_copy(copy, leader)?;
        }
        self.is_calm = false;
        Ok(())
    }

    /// Returns the last index that the leader knows the member of a host to have.
    pub(super) fn acknowledged_index(&self, host: HostIndex) -> u64 {
        let leader = self.leader().and_then(|leader| self.hosts[leader].member.as_ref());
        let progress = leader.into_iter().flat_map(|leader| leader.raft().progress);
        let mut own = progress.filter(|(id, _)| id.get() == self.hosts[host].id);
        own.next().map_or(0, |(_, progress)| progress.matched().0)
    }

    /// Restarts a follower with an old copy of its volume, and waits until it stops for that.
    fn start_with_old_copy(&mut self, copy: OldCopy, leader: HostIndex) -> CheckResult {
        let OldCopy { host, volume, id, .. } = copy;
        let (current_id, leader_id) = (self.hosts[host].id, MemberId(self.hosts[leader].id));
        let led = self.stable_leader();
        // Without the option, the raft loop catches up before the member is replaced.
        let catches_up = self.random.chance(1, 2);
        self.hosts[host].options.rejoin.is_automatic = !catches_up;
        self.crash_host_for(host, false, 1000)?;
        self.swap_volume(host, volume, Some(id))?;
        self.committed_state.raft.forget_votes(id);
        // The leader finds the port closed.
        self.call_member(leader, |member| member.report_unreachable(current_id))?;
        self.wait_until("the member starts", |it| it.has_process(host))?;
        let member = self.hosts[host].member.as_ref().filter(|_| id == current_id);
        let is_unknown = member.is_some_and(|it| it.views().members.member(leader_id).is_none());
        let incarnation = self.hosts[host].incarnation;
        let has_stopped = |it: &Self| it.hosts[host].incarnation != incarnation;
        self.wait_until("the rollback is found", |it| {
            has_stopped(it) || it.stable_leader() != led
        })?;
        let is_found = has_stopped(self);
        self.report
            .cases
            .record_if(catches_up && is_unknown && is_found, Case::RollbackBeforeLeader);
        Ok(())
    }
}
