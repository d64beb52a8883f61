//! Applies a whole log, also beyond its commit index, to a db file.

use std::collections::{BTreeMap, BTreeSet};

use pintle_mvcc::Backend;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmType};
use pintle_proto::raftpb::EntryType;
use pintle_state::{Member, MemberId, Membership, QuotaBytes, ReplayedState, State};
use pintle_v2store::UnixTime;

use super::stored_log::StoredLog;
use crate::Error;

/// The events of the v2 API are not carried over.
const V2_HISTORY_LEN: usize = 1;

/// A summary of the state after the last entry.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    pub(super) revision: i64,
    /// The revision after the last entry that is known to be committed.
    pub(super) committed_revision: i64,
    pub(super) membership: Membership,
    /// The members, including those that were removed by entries after the db file.
    pub(super) known_members: BTreeMap<MemberId, Member>,
    /// The voters in the db file, and after each later conf change.
    pub(super) configurations: Vec<BTreeSet<MemberId>>,
    pub(super) alarms: Vec<AlarmMember>,
    pub(super) has_leases: bool,
    pub(super) has_v2_keys: bool,
    pub(super) is_auth_enabled: bool,
    pub(super) root_has_password: bool,
}

/// Loads the state and applies the entries that it lacks. `after_entry` may commit them.
pub(super) fn replay(
    backend: Backend,
    log: &StoredLog,
    mut after_entry: impl FnMut(&mut State) -> Result<(), Error>,
) -> Result<(State, Content), Error> {
    let mut state = load(backend, log)?;
    let mut content = Content::default();
    content.record_members(&state);
    content.committed_revision = state.views().reader.current_revision();
    let applied = state.applied().index;
    for entry in log.entries.after(applied).read() {
        let entry = entry?;
        state.apply_stored(&entry)?;
        if entry.index() <= log.commit {
            content.committed_revision = state.views().reader.current_revision();
        }
        if entry.r#type() != EntryType::EntryNormal {
            content.record_members(&state);
        }
        after_entry(&mut state)?;
    }
    content.record_members(&state);
    let views = state.views();
    let content = Content {
        revision: views.reader.current_revision(),
        alarms: views.alarms.get(AlarmType::None),
        has_leases: !views.leases.list().is_empty(),
        has_v2_keys: views.v2_tree.reader().has_client_nodes(),
        is_auth_enabled: views.auth.is_enabled(),
        root_has_password: !views.auth.stored_password("root").is_empty(),
        ..content
    };
    Ok((state, content))
}

/// Returns the state at the index of the db file. As in the start of a member, the members and the
/// keys of the v2 API come from the snapshot file and the log.
fn load(backend: Backend, log: &StoredLog) -> Result<State, Error> {
    let options = pintle_state::Options {
        // The limits of the old members are unknown.
        max_learners: usize::MAX,
        quota: QuotaBytes::from_flag(-1),
        store: pintle_mvcc::Options::without_values(),
        v2_history_len: V2_HISTORY_LEN,
        ..pintle_state::Options::default()
    };
    let mut state = State::open(backend, options)?;
    let mut replayed = match &log.snapshot {
        Some(file) => ReplayedState::at_snapshot(file, log.cluster_id, V2_HISTORY_LEN)?,
        None if log.start.index == 0 && log.entries.last().is_some() => {
            ReplayedState::empty(V2_HISTORY_LEN)
        }
        None => return Ok(state),
    };
    let stored = state.views().members.membership();
    let applied = log.entries.up_to(state.applied().index);
    let entries = applied.read().map(|entry| entry.map_err(Error::from));
    replayed.replay_all(entries, &stored, None, UnixTime(0))?;
    state.complete(replayed);
    Ok(state)
}

impl Content {
    fn record_members(&mut self, state: &State) {
        self.membership = state.views().members.membership();
        self.known_members.extend(self.membership.members().map(|it| (it.id, it.clone())));
        // A db file without members is from before the first entry.
        self.configurations.retain(|voters| !voters.is_empty());
        self.configurations.push(self.membership.voters().map(|voter| voter.id).collect());
    }
}
