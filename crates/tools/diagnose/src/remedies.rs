//! The remedies that give up the data of a member.
//!
//! The guarantee: none removes a member that could hold the only copy of a write.

use pintle_proto::etcdserverpb::AlarmType;

use crate::hashes::Comparison;
use crate::{Cluster, members};

/// The remedy for members that disagree. Two of three can have lost the same write.
pub(crate) const RECONCILE: &str = "remove no member, since each may have the only copy of a \
    write. Stop the clients, run `pintle snapshot save --allow-incomplete` for each member, and \
    compare the files with `pintle dump-db iterate-bucket FILE key --decode`. Restore all members \
    from the best one into new directories, and put the keys that it lacks";

/// The remedy for a member that is down. The others cannot tell that they have lost a write.
pub(crate) const START: &str = "start it, or check its client URL and its disk. Copy its data \
    directory first if another member was restored, rolled back or wiped meanwhile: the leader \
    may overwrite writes that only this member has";

/// The remedy for a member that accepts connections, and sends nothing.
pub(crate) const HANGS: &str = "read its log, and check its disk: a process has its port, but \
    hangs or is still starting. After a start, etcd answers only once it has a quorum";

/// The remedy for a cluster in which too few voters have data for a quorum.
pub(crate) const RECOVER: &str = "if their volumes are only missing, mount those and restart the \
    members. Otherwise stop all members, keep their files, and make a new cluster with `pintle \
    recover`: see docs/operate/recover.md";

/// The remedy for a cluster without a quorum.
pub(crate) const REGAIN_QUORUM: &str = "start the missing members, which may have the only copies \
    of the latest writes. Copy their data directories first if another member was restored, rolled \
    back or wiped meanwhile. Only if their data is lost for good: stop the others, make a new \
    cluster from their data directories with `pintle recover`, and add new members";

/// Adds the command that removes a member to a remedy, if that is safe.
pub(crate) fn or_remove(cluster: &Cluster, remedy: &str, case: &str, id: u64) -> String {
    match remove_command(cluster, id) {
        None => format!("{remedy}. Keep it and its files: it may have the only copy of a write"),
        Some(remove) => format!("{remedy}. {case}: {remove}"),
    }
}

/// Returns the command that removes a member, if the others have shown that they have all writes:
/// they are a working majority without it, none has lost its log, and a comparison has found equal
/// data.
pub(crate) fn remove_command(cluster: &Cluster, id: u64) -> Option<String> {
    let others = || cluster.endpoints.iter().filter(|state| state.member_id != Some(id));
    let voters = cluster.members().iter().filter(|member| !member.is_learner).count();
    let disagree = cluster.alarms.iter().any(|alarm| alarm.alarm == AlarmType::Corrupt as i32)
        || cluster.endpoints.iter().any(|state| members::has_other_list(cluster, state));
    let is_safe = others().filter(|state| state.works()).count() > voters / 2
        && others().all(|state| !state.has_lost_log())
        && matches!(cluster.comparison, Some(Comparison::Equal { .. }))
        && !disagree;
    let endpoint = &others().find(|state| state.works())?.endpoint;
    is_safe.then(|| cluster.command_at(endpoint, &format!("member remove {id:x}")))
}
