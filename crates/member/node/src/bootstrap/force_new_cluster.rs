//! `--force-new-cluster`: makes one member of a cluster that has lost its quorum the only voter.
//!
//! The guarantee: the new cluster has every write that is in the log of this member, be it a voter
//! or a learner, and a start that fails or is interrupted leaves the log unchanged.
//!
//! The stored commit index is no limit, because a write is acknowledged before the members learn
//! and store that it is committed. So writes whose clients got no response may take effect too, as
//! after any election. Entries are added that remove all other members, and the whole log is
//! committed at once, as nobody else is left to vote. The cluster keeps its id.

use pintle_proto::Message as _;
use pintle_proto::raftpb::{self, EntryType};
use pintle_raft::EntryBody;
use pintle_state::{EntryRequest, Member, MemberChange, MemberId, Membership, State};
use pintle_wal::{EntryRef, LoadedLog, Wal};

use crate::observability::lifecycle_log::MemberLog;
use crate::wire::member_change;
use crate::{Fatal, wire};

/// Peer URL of a member that is not in its own log, as in etcd.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";
/// Peer URL of such a member until another one with the default URL is removed.
const TEMPORARY_PEER_URL: &str = "http://localhost:0";

/// Makes this member the only one, in the log on disk and in the returned copy. `log` has
/// at least the last applied entry, if the files have it, and all later ones.
pub(crate) fn make_sole_member(
    mut log: LoadedLog,
    state: &State,
    member_log: MemberLog,
    wal: &mut Wal,
) -> Result<LoadedLog, Fatal> {
    let local_id = MemberId(member_log.member_id);
    let stored = log.hard_state;
    let (membership, first_changed) = check_unapplied(&mut log, state, local_id)?;
    if membership.is_removed(local_id) {
        // Its cluster went on without it, and would never learn of a second one with its id.
        return Err(Fatal::Bootstrap(format!(
            "member {local_id} was removed from its cluster: use --force-new-cluster on one of \
             the remaining members, or create a new cluster from member/snap/db with `pintle \
             snapshot restore --skip-hash-check`"
        )));
    }
    // A crash may have left entries of a new term without the hard state that follows them.
    let term = stored.term().max(log.entries.last().map_or(1, raftpb::Entry::term));
    let mut last_index = log.entries.last().map_or(state.applied().index, raftpb::Entry::index);
    for change in changes_to_sole_voter(&membership, local_id) {
        last_index += 1;
        let change = wire::conf_change_to_pb(&member_change::conf_change(0, &change, 0));
        log.entries.push(raftpb::Entry {
            r#type: Some(EntryType::EntryConfChange.into()),
            term: Some(term),
            index: Some(last_index),
            data: Some(change.encode_to_vec().into()),
        });
    }
    log.hard_state = raftpb::HardState { term: Some(term), commit: Some(last_index), ..stored };
    let changed: Vec<_> = log.entries[first_changed..].iter().map(EntryRef::from).collect();
    if !changed.is_empty() || log.hard_state != stored {
        wal.append_atomically(&changed, log.hard_state)?;
    }
    tracing::info!(
        "cluster-id" = MemberId(member_log.cluster_id).to_string(),
        "local-member-id" = local_id.to_string(),
        "wal-commit-index" = stored.commit(),
        "commit-index" = last_index,
        "forcing restart member"
    );
    Ok(log)
}

/// Checks the entries that are not applied yet, and empties those that would stop this member: its
/// own removal, unless that is known to be committed, and the removal of the last voter, which etcd
/// writes when a learner is forced.
///
/// Returns the members after the last entry, and the position of the first emptied entry, or else
/// the number of entries.
fn check_unapplied(
    log: &mut LoadedLog,
    state: &State,
    local_id: MemberId,
) -> Result<(Membership, usize), Fatal> {
    let mut membership = state.views().members.membership();
    let mut first_changed = log.entries.len();
    let entries = log.entries.iter_mut().enumerate();
    for (position, entry) in entries.filter(|(_, entry)| entry.index() > state.applied().index) {
        let index = entry.index();
        let change = match wire::entry_from_pb(entry.clone())?.body {
            EntryBody::ConfChange(change) => wire::conf_change_to_pb(&change),
            EntryBody::Normal(payload) => {
                EntryRequest::read(&payload.encoded)
                    .map_err(|reason| Fatal::Entry { index, reason })?;
                continue;
            }
            EntryBody::Empty | EntryBody::RejectedConfChange => continue,
        };
        let Ok(change) = state.check_conf_change(&membership, index, &change)? else { continue };
        if let MemberChange::Remove(id) = change
            && ((id == local_id && index > log.hard_state.commit())
                || membership.voters().all(|voter| voter.id == id))
        {
            tracing::warn!("entry-index" = index, "member-id" = %id, "discarding a member removal");
            (entry.r#type, entry.data) = (Some(EntryType::EntryNormal.into()), None);
            first_changed = first_changed.min(position);
        } else {
            membership.apply_change(&change);
        }
    }
    Ok((membership, first_changed))
}

/// Returns the changes that make this member a voter and then remove all others, so that the
/// cluster is never without a voter.
fn changes_to_sole_voter(membership: &Membership, local_id: MemberId) -> Vec<MemberChange> {
    let add = |url: &str| {
        let peer_urls = vec![url.to_owned()];
        MemberChange::Add(Member { id: local_id, peer_urls, ..Member::default() })
    };
    let mut urls = membership.members().flat_map(|member| &member.peer_urls);
    let is_default_url_taken = urls.any(|url| url == DEFAULT_PEER_URL);
    let (first, last) = match membership.member(local_id) {
        Some(local) => (local.is_learner.then_some(MemberChange::Promote(local_id)), None),
        None if is_default_url_taken => {
            let update = MemberChange::Update(local_id, vec![DEFAULT_PEER_URL.to_owned()]);
            (Some(add(TEMPORARY_PEER_URL)), Some(update))
        }
        None => (Some(add(DEFAULT_PEER_URL)), None),
    };
    let others = membership.members().map(|member| member.id).filter(|id| *id != local_id);
    first.into_iter().chain(others.map(MemberChange::Remove)).chain(last).collect()
}
