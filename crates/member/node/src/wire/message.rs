//! Conversions between raft's messages and `raftpb.Message`.

use bytes::Bytes;
use pintle_proto::raftpb::{self, MessageType};
use pintle_raft::{
    Body, EntryBody, EntryId, LogIndex, Message, NodeId, Snapshot, SnapshotMeta, Term,
};

use super::{Payload, conf_state_from_pb, conf_state_to_pb, entry_data, entry_from_pb};

/// Context of a vote request that is part of a leadership transfer.
const TRANSFER: &[u8] = b"CampaignTransfer";

/// Converts a message for another member. The bytes of entries are shared, not copied.
pub(crate) fn message_to_pb(message: Message<Payload>) -> raftpb::Message {
    let Message { from, to, term, body } = message;
    let mut out = raftpb::Message {
        r#type: Some(message_type(&body) as i32),
        to: Some(to.get()),
        from: Some(from.get()),
        term: (term != Term::ZERO).then_some(term.0),
        ..Default::default()
    };
    match body {
        Body::Propose { entries } => out.entries = entries.iter().map(entry_body_to_pb).collect(),
        Body::Append { prev, entries, commit } => {
            set_log_id(&mut out, prev);
            out.commit = Some(commit.0);
            out.entries = entries
                .iter()
                .map(|entry| raftpb::Entry {
                    term: Some(entry.id.term.0),
                    index: Some(entry.id.index.0),
                    ..entry_body_to_pb(&entry.body)
                })
                .collect();
        }
        Body::AppendResp { index, reject } => {
            out.index = Some(index.0);
            if let Some(hint) = reject {
                out.reject = Some(true);
                out.reject_hint = Some(hint.index.0);
                out.log_term = Some(hint.term.0);
            }
        }
        Body::Vote { last, transfer } => {
            set_log_id(&mut out, last);
            out.context = transfer.then(|| Bytes::from_static(TRANSFER));
        }
        Body::PreVote { last } => set_log_id(&mut out, last),
        Body::VoteResp { reject, committed } | Body::PreVoteResp { reject, committed } => {
            out.reject = Some(reject);
            if let Some(committed) = committed {
                out.commit = Some(committed.index.0);
                out.log_term = Some(committed.term.0);
            }
        }
        Body::Snapshot { snapshot } => out.snapshot = Some(snapshot_to_pb(&snapshot)),
        Body::Heartbeat { commit, context } => {
            out.commit = Some(commit.0);
            out.context = context.map(heartbeat_context_to_pb);
        }
        Body::HeartbeatResp { context } => out.context = context.map(heartbeat_context_to_pb),
        Body::TransferLeader | Body::TimeoutNow => {}
        // The id of a follower that confirms the leader is in a field that etcd ignores here. An
        // etcd that forwards the request may name itself as the sender, which voids the offer.
        Body::ReadIndex { context, sender_confirms } => {
            out.reject_hint = sender_confirms.then_some(from.get());
            out.entries = vec![context_entry(context)];
        }
        Body::ReadIndexResp { index, context, heartbeat_commit } => {
            out.index = Some(index.0);
            out.reject_hint = heartbeat_commit.map(|_| to.get());
            out.commit = heartbeat_commit.map(|commit| commit.0);
            out.entries = vec![context_entry(context)];
        }
    }
    out
}

fn message_type(body: &Body<Payload>) -> MessageType {
    match body {
        Body::Propose { .. } => MessageType::MsgProp,
        Body::Append { .. } => MessageType::MsgApp,
        Body::AppendResp { .. } => MessageType::MsgAppResp,
        Body::Vote { .. } => MessageType::MsgVote,
        Body::VoteResp { .. } => MessageType::MsgVoteResp,
        Body::PreVote { .. } => MessageType::MsgPreVote,
        Body::PreVoteResp { .. } => MessageType::MsgPreVoteResp,
        Body::Snapshot { .. } => MessageType::MsgSnap,
        Body::Heartbeat { .. } => MessageType::MsgHeartbeat,
        Body::HeartbeatResp { .. } => MessageType::MsgHeartbeatResp,
        Body::TransferLeader => MessageType::MsgTransferLeader,
        Body::TimeoutNow => MessageType::MsgTimeoutNow,
        Body::ReadIndex { .. } => MessageType::MsgReadIndex,
        Body::ReadIndexResp { .. } => MessageType::MsgReadIndexResp,
    }
}

fn set_log_id(out: &mut raftpb::Message, id: EntryId) {
    out.index = Some(id.index.0);
    out.log_term = Some(id.term.0);
}

fn entry_body_to_pb(body: &EntryBody<Payload>) -> raftpb::Entry {
    let (kind, data) = entry_data(body);
    let data = (!matches!(body, EntryBody::Empty | EntryBody::RejectedConfChange)).then_some(data);
    raftpb::Entry { r#type: Some(kind as i32), data, ..Default::default() }
}

fn context_entry(context: Payload) -> raftpb::Entry {
    raftpb::Entry { data: Some(context.encoded), ..Default::default() }
}

fn heartbeat_context_to_pb(context: u64) -> Bytes {
    Bytes::copy_from_slice(&context.to_be_bytes())
}

pub(crate) fn snapshot_to_pb(snapshot: &Snapshot<Payload>) -> raftpb::Snapshot {
    let Snapshot { meta, data } = snapshot;
    raftpb::Snapshot {
        data: Some(data.encoded.clone()),
        metadata: Some(raftpb::SnapshotMetadata {
            conf_state: Some(conf_state_to_pb(&meta.conf_state)),
            index: Some(meta.id.index.0),
            term: Some(meta.id.term.0),
        }),
    }
}

/// Converts a message of another member. Returns `None` for types that this version does not know
/// or that are local to a member, and an error for malformed messages.
pub(crate) fn message_from_pb(
    message: raftpb::Message,
) -> Result<Option<Message<Payload>>, String> {
    let node = |id: u64| NodeId::new(id).ok_or_else(|| "a message of or for member 0".to_owned());
    let Ok(kind) = MessageType::try_from(message.r#type.unwrap_or_default()) else {
        return Ok(None);
    };
    let (to, from, term) = (message.to(), message.from(), Term(message.term()));
    let Some(body) = body_from_pb(kind, message)? else { return Ok(None) };
    Ok(Some(Message { from: node(from)?, to: node(to)?, term, body }))
}

fn body_from_pb(
    kind: MessageType,
    message: raftpb::Message,
) -> Result<Option<Body<Payload>>, String> {
    let index = LogIndex(message.index());
    let at = EntryId { term: Term(message.log_term()), index };
    let commit = LogIndex(message.commit());
    let reject = message.reject();
    // The sender's committed entry is part of a rejection. etcd does not set it.
    let committed = || {
        let known = reject && message.commit() > 0 && message.log_term() > 0;
        known.then(|| EntryId { term: Term(message.log_term()), index: commit })
    };
    let body = match kind {
        MessageType::MsgProp => {
            let bodies = message.entries.into_iter().map(|it| Ok(parse_entry(it)?.body));
            Body::Propose { entries: bodies.collect::<Result<_, String>>()? }
        }
        MessageType::MsgApp => {
            let entries = message.entries.into_iter().map(parse_entry).collect::<Result<_, _>>()?;
            Body::Append { prev: at, entries, commit }
        }
        MessageType::MsgAppResp => {
            let hint = EntryId { term: at.term, index: LogIndex(message.reject_hint()) };
            Body::AppendResp { index, reject: reject.then_some(hint) }
        }
        MessageType::MsgVote => {
            let transfer = message.context() == TRANSFER;
            Body::Vote { last: at, transfer }
        }
        MessageType::MsgPreVote => Body::PreVote { last: at },
        MessageType::MsgVoteResp => Body::VoteResp { reject, committed: committed() },
        MessageType::MsgPreVoteResp => Body::PreVoteResp { reject, committed: committed() },
        MessageType::MsgSnap => Body::Snapshot { snapshot: Box::new(snapshot_from_pb(message)?) },
        MessageType::MsgHeartbeat => {
            Body::Heartbeat { commit, context: heartbeat_context(message.context()) }
        }
        MessageType::MsgHeartbeatResp => {
            Body::HeartbeatResp { context: heartbeat_context(message.context()) }
        }
        MessageType::MsgTransferLeader => Body::TransferLeader,
        MessageType::MsgTimeoutNow => Body::TimeoutNow,
        MessageType::MsgReadIndex => {
            let sender_confirms = message.reject_hint() == message.from();
            Body::ReadIndex { context: read_index_context(message)?, sender_confirms }
        }
        MessageType::MsgReadIndexResp => {
            let heartbeat_commit = (message.reject_hint() != 0).then_some(commit);
            Body::ReadIndexResp { index, context: read_index_context(message)?, heartbeat_commit }
        }
        // Types that are local to a member, or need no action.
        _ => return Ok(None),
    };
    Ok(Some(body))
}

fn parse_entry(encoded: raftpb::Entry) -> Result<pintle_raft::Entry<Payload>, String> {
    entry_from_pb(encoded).map_err(|error| error.to_string())
}

/// Returns the number of a read index round. etcd's contexts are eight bytes, too.
fn heartbeat_context(context: &[u8]) -> Option<u64> {
    context.try_into().ok().map(u64::from_be_bytes)
}

fn read_index_context(message: raftpb::Message) -> Result<Payload, String> {
    let [entry] = <[raftpb::Entry; 1]>::try_from(message.entries)
        .map_err(|_| "a read without its one context".to_owned())?;
    Ok(Payload::from(entry.data.unwrap_or_default()))
}

fn snapshot_from_pb(message: raftpb::Message) -> Result<Snapshot<Payload>, String> {
    let missing = || "a snapshot without metadata".to_owned();
    let snapshot = message.snapshot.ok_or_else(missing)?;
    let metadata = snapshot.metadata.ok_or_else(missing)?;
    let id = EntryId::new(metadata.term(), metadata.index());
    let conf_state = conf_state_from_pb(&metadata.conf_state.unwrap_or_default());
    let data = Payload::from(snapshot.data.unwrap_or_default());
    Ok(Snapshot { meta: SnapshotMeta { id, conf_state }, data })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_follower_that_asks_confirms_the_leader() {
        let [follower, leader] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let context = || Payload::from(Bytes::from_static(b"12345678"));
        let message = |body| Message { from: follower, to: leader, term: Term::ZERO, body };
        let read = |sender_confirms| Body::ReadIndex { context: context(), sender_confirms };
        let response = |heartbeat_commit| Body::ReadIndexResp {
            index: LogIndex(9),
            context: context(),
            heartbeat_commit,
        };
        for body in [read(false), read(true), response(None), response(Some(LogIndex::ZERO))] {
            let decoded = message_from_pb(message_to_pb(message(body.clone())));
            assert_eq!(decoded, Ok(Some(message(body))));
        }
        // etcd writes the fields that it does not set as zeros.
        let plain = message_to_pb(message(response(None)));
        let of_etcd = raftpb::Message { reject_hint: Some(0), commit: Some(0), ..plain };
        assert_eq!(message_from_pb(of_etcd).unwrap().unwrap().body, response(None));
        let forwarded = raftpb::Message { from: Some(3), ..message_to_pb(message(read(true))) };
        assert_eq!(message_from_pb(forwarded).unwrap().unwrap().body, read(false));
    }
}
