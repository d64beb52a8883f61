//! Fixed steps into situations that are too rare for random faults. The seed chooses only the
//! options and delays, and a script fails unless it reaches its situation.

use std::time::Duration;

use pintle_env::Disk as _;
use pintle_node::MemberId;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::backups::Backups;
use super::cases::Case;
use super::event_queue::Event;
use super::host::Host;
use super::{Cluster, ClusterPlan, Healing, Loss, Scenario, founders, leader_loss};
use crate::violation::{CheckResult, Checker, Violation, ensure};

/// A situation that a script reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Script {
    /// A voter applies its own removal before the last step of its start, which checks its role.
    RemovalDuringStart,
    /// An idle sole member begins a base of hundreds of parts just before the backups are checked.
    LateLargeBase,
    /// A wiped member gets its member list just between two alarms that name another one.
    HealingBetweenAlarms,
    /// A wiped member is killed after it has created its data directory. It loses power later,
    /// when it has given up its id.
    PowerFailureAfterRemoval,
    /// A founder without `--auto-rejoin` loses its disk, and only members without the last write
    /// run beside it.
    WipedFounder,
    /// The same, but nobody has seen the founder start, so the write is lost.
    WipedUnknownFounder,
    /// A founder starts for the first time when its vote is needed.
    LateFounder,
    /// The leader is lost during a steady stream of writes and reads, of which none may fail.
    LostLeader(Loss),
    /// A follower gets its own write inside a snapshot, and then an entry of a later term.
    WriteInsideSnapshot,
}

/// Runs a script on a cluster without clients and faults.
pub fn run_script(seed: u64, script: Script) -> Result<(), Violation> {
    let done = match script {
        Script::RemovalDuringStart => remove_voter_during_start(seed),
        Script::LateLargeBase => upload_late_large_base(seed),
        Script::HealingBetweenAlarms => heal_between_alarms(seed),
        Script::PowerFailureAfterRemoval => lose_power_after_removal(seed),
        Script::WipedFounder => founders::wipe_founder(seed, true),
        Script::WipedUnknownFounder => founders::wipe_founder(seed, false),
        Script::LateFounder => founders::start_late_founder(seed),
        Script::LostLeader(loss) => leader_loss::lose_leader(seed, loss),
        Script::WriteInsideSnapshot => leader_loss::hide_write_in_snapshot(seed),
    };
    done.map_err(|(checker, what)| Violation { seed, action: 0, checker, what })
}

fn start_cluster(seed: u64, members: usize, auto_rejoin: bool) -> CheckResult<Cluster> {
    let plan = ClusterPlan {
        time: Duration::ZERO,
        members: Some(members),
        scenario: Scenario::NoFaults,
        healing: Healing::MinorityLoss,
        auto_rejoin,
        ..ClusterPlan::default()
    };
    let mut cluster = Cluster::new(seed, plan)?;
    (cluster.is_calm, cluster.recovering) = (true, true);
    cluster.add_initial_healers();
    (0..members).try_for_each(|host| cluster.start(host))?;
    // A new leader refuses removals until it has been connected to the others for five seconds.
    cluster.run_until(Duration::from_secs(10))?;
    cluster.wait_until_whole()?;
    Ok(cluster)
}

fn remove_voter_during_start(seed: u64) -> CheckResult {
    let mut cluster = start_cluster(seed, 3, false)?;
    let host = cluster.leader().expect("a cluster without faults has a leader");
    let id = MemberId(cluster.hosts[host].id);
    let runs_after_removal = |cluster: &Cluster| {
        cluster.hosts[host].member.as_ref().is_some_and(|it| it.views().members.is_removed(id))
    };
    cluster.dismiss(host)?;
    let end = cluster.now() + Duration::from_secs(5);
    while !cluster.committed_state.is_removed(id.0) {
        let event = cluster.events.next(end).expect("the removal is committed in time");
        cluster.handle_event(event)?;
    }
    // The leader is the first to know. The others would stop it as soon as they know too.
    (0..3).for_each(|other| cluster.network.cut(other, host));
    cluster.wait_until("the voter has applied its removal", runs_after_removal)?;

    // This makes its process repeat the last step of a start.
    cluster.healers[host].is_settled = false;
    cluster.wait_until("the removed voter has checked its role", |it| {
        it.report.cases.of(Case::RemovalBeforeFinalRole) > 0
    })?;
    let healer = &cluster.healers[host];
    ensure(!healer.is_settled && healer.is_learner == Some(false), Checker::Healing, || {
        "the removed voter has taken a role".to_owned()
    })
}

fn heal_between_alarms(seed: u64) -> CheckResult {
    let mut cluster = start_cluster(seed, 5, true)?;
    let suspect = cluster.hosts[0].id;
    let set_alarm = |cluster: &mut Cluster, action| {
        cluster.wait_until("there is a leader", |it| it.leader().is_some())?;
        cluster.propose_alarm(suspect, action)?;
        cluster.wait_until("the alarm is committed", |it| {
            it.committed_state.corrupt_ids().contains(&suspect) == (action == AlarmAction::Activate)
        })
    };
    set_alarm(&mut cluster, AlarmAction::Activate)?;
    cluster.wipe(4)?;
    let end = cluster.now() + Duration::from_secs(60);
    while cluster.report.cases.of(Case::HealingBetweenAlarms) == 0 {
        let event = cluster.events.next(end).expect("the wiped member acts in time");
        // Only the wiped member makes calls.
        match event {
            Event::Call { .. } => set_alarm(&mut cluster, AlarmAction::Deactivate)?,
            Event::Continue { reply: Some(_), .. } => {
                set_alarm(&mut cluster, AlarmAction::Activate)?
            }
            _ => {}
        }
        cluster.handle_event(event)?;
    }
    Ok(())
}

fn lose_power_after_removal(seed: u64) -> CheckResult {
    let mut cluster = start_cluster(seed, 3, true)?;
    let id = cluster.hosts[0].id;
    cluster.wipe(0)?;
    // The killed process has not synced the name of the directory.
    let Host { disk, options, .. } = &cluster.hosts[0];
    disk.create_dir_all(&options.data_dir).expect("the new disk works");
    cluster.wait_until("the old id is removed", |it| it.committed_state.is_removed(id))?;
    cluster.crash_host(0, true)?;
    cluster.wait_until_whole()
}

fn upload_late_large_base(seed: u64) -> CheckResult {
    const KEYS: i64 = 100;
    let mut cluster = start_cluster(seed, 1, false)?;
    for key in 0..KEYS {
        // Random values cannot be compressed, so each fills three of the smallest objects.
        let value = (0..6000).map(|_| cluster.random.next_u64() as u8).collect();
        let put = PutRequest { key: key.to_string().into(), value, ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
        cluster.propose_at(0, request)?;
    }
    cluster.wait_until("all keys are written", |it| it.committed_state.model.revision() > KEYS)?;
    cluster.backups = Some(Backups::with_smallest_objects(cluster.random.split()));
    cluster.check_backups()?;
    ensure(cluster.report.backups.restores > 0, Checker::Backup, || "no restore ran".to_owned())
}
