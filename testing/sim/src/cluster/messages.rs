//! Carries the messages and snapshots of members through the network.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::OutgoingStream;
use pintle_proto::raftpb::{Message, MessageType};

use super::Cluster;
use super::event_queue::{Event, HostIndex, SentSnapshot};
use super::network::Delivery;
use super::plan::ClusterBug;
use crate::violation::{CheckResult, Checker, ensure};

/// The streams from a member to the others, at the time of its last step.
#[derive(Debug, Default)]
pub(super) struct Streams {
    now: Duration,
    /// Each stream, or the time at which it was first found missing.
    by_id: BTreeMap<u64, Result<OutgoingStream, Duration>>,
}

impl Streams {
    pub(super) fn to(&self, id: u64) -> OutgoingStream {
        let stream = self.by_id.get(&id).copied().unwrap_or(Err(Duration::ZERO));
        stream.unwrap_or_else(|since| OutgoingStream::MissingFor(self.now - since))
    }
}

impl Cluster {
    /// Shows a member the streams that the others have requested. A cut link ends none.
    pub(super) fn update_streams(&self, host: HostIndex) {
        let (now, mut streams) = (self.now(), self.hosts[host].streams());
        streams.now = now;
        for (id, to) in &self.by_id {
            let receiver = &self.hosts[*to];
            let stream = streams.by_id.entry(*id).or_insert(Err(now));
            match receiver.member.is_some() && receiver.id == *id {
                true => *stream = Ok(receiver.requested_stream),
                false => *stream = stream.and(Err(now)),
            }
        }
    }

    /// Sends the messages of a member.
    pub(super) fn send(&mut self, host: HostIndex) -> CheckResult {
        let now = self.now();
        let sent = self.hosts[host].take_sent();
        for message in sent.messages.into_iter().chain(self.early_acknowledgement(host)) {
            if self.is_checked(host) {
                self.committed_state.check_vote(&message)?;
            }
            let bytes = pintle_proto::Message::encode_to_vec(&message);
            self.digest.record("message", &[host as u64, now.as_micros() as u64], &bytes);
            let Some(&to) = self.by_id.get(&message.to()) else { continue };
            let to = self.stream_owner(to);
            // A duplicated proposal would be applied twice. Connections do not duplicate messages.
            let once = message.r#type() == MessageType::MsgProp;
            match self.network.send(now, host, to, once) {
                Delivery::Lost { noticed } => {
                    self.report.lost_messages += 1;
                    if noticed && let Some(member) = self.hosts[host].member.as_mut() {
                        member.report_unreachable(message.to());
                    }
                }
                Delivery::Arrives(times) => {
                    let link = self.network.link(host, to);
                    for time in times {
                        let message = Box::new(message.clone());
                        self.events
                            .schedule_at(time, Event::Deliver { from: host, to, link, message });
                    }
                }
            }
        }
        for (message, image) in sent.snapshots {
            self.send_snapshot(host, message, &image)?;
        }
        Ok(())
    }

    fn send_snapshot(
        &mut self,
        host: HostIndex,
        message: Message,
        image: &pintle_node::DbSnapshot,
    ) -> CheckResult {
        let now = self.now();
        let incarnation = self.hosts[host].incarnation;
        let to_id = message.to();
        let bytes = image.bytes();
        let to = self.by_id.get(&to_id).copied();
        let (Some(to), Ok(image)) = (to, bytes) else {
            let sent = Event::SnapshotReported { host, incarnation, to: to_id, arrived: false };
            self.events.schedule_after(Duration::from_millis(5), sent);
            return Ok(());
        };
        self.digest.record("state", &[host as u64, now.as_micros() as u64], &image);
        let message = self.apply_snapshot_bug(message);
        let lost = self.network.send(now, host, to, true) == Delivery::Lost { noticed: true }
            || self.random.chance(1, 8);
        let takes = self.network.delay() + Duration::from_millis(self.random.below(400));
        let sent = Box::new(SentSnapshot { message, image });
        self.events
            .schedule_after(takes, Event::Snapshot { from: host, incarnation, to, lost, sent });
        Ok(())
    }

    pub(super) fn deliver(
        &mut self,
        from: HostIndex,
        to: HostIndex,
        link: u64,
        message: Message,
    ) -> CheckResult {
        let has_receiver = self.hosts[to].member.is_some() && self.hosts[to].id == message.to();
        if self.network.link(from, to) != link || !has_receiver {
            self.report.lost_messages += 1;
            return Ok(());
        }
        if let Some(until) = self.hosts[to].paused_until {
            let again = Event::Deliver { from, to, link, message: Box::new(message) };
            self.events.schedule_at(until, again);
            return Ok(());
        }
        if self.recovering && self.plan.bug == Some(ClusterBug::NoMessagesDelivered) {
            return Ok(());
        }
        self.report.messages += 1;
        if self.reject_removed_sender(from, to) {
            return Ok(());
        }
        self.hosts[to].add_sender(message.from());
        let mut message = self.apply_planted_bug(to, message);
        let ignores_fence = self.hosts[to].requested_stream == OutgoingStream::WithoutFence
            || self.plan.bug == Some(ClusterBug::NoFence);
        if ignores_fence && message.r#type() == MessageType::MsgProp {
            message.term = None;
        }
        let Some(member) = self.hosts[to].member.as_mut() else { return Ok(()) };
        let taken = member.deliver(message);
        ensure(taken.is_ok(), Checker::Bootstrap, || format!("a member's message: {taken:?}"))?;
        self.step(to)
    }

    /// Alters a message according to the planted bug.
    fn apply_planted_bug(&self, to: HostIndex, mut message: Message) -> Message {
        match (self.plan.bug, message.r#type()) {
            (Some(ClusterBug::RefusalsAsVotes), MessageType::MsgVoteResp) => message.reject = None,
            (Some(ClusterBug::TooHighAppendResponse), MessageType::MsgAppResp)
                if !message.reject() =>
            {
                let leader = self.hosts[to].member.as_ref();
                message.index = leader.map(|member| member.raft().last_index.0);
            }
            (Some(ClusterBug::AlteredEntries), MessageType::MsgApp) if to == 1 => {
                for entry in &mut message.entries {
                    let is_new = entry.index() > 20 && entry.data().len() > 30;
                    if let Some(data) = entry.data.as_mut().filter(|_| is_new) {
                        let mut other = data.to_vec();
                        other.iter_mut().rev().take(1).for_each(|byte| *byte ^= 1);
                        *data = other.into();
                    }
                }
            }
            _ => {}
        }
        message
    }

    pub(super) fn deliver_snapshot(
        &mut self,
        (from, incarnation): (HostIndex, u64),
        to: HostIndex,
        lost: bool,
        sent: SentSnapshot,
    ) -> CheckResult {
        let to_id = sent.message.to();
        let has_receiver = self.hosts[to].is_running() && self.hosts[to].id == to_id;
        let reached = !lost && !self.network.is_cut(from, to) && has_receiver;
        let mut arrived = false;
        if reached {
            let received = self.hosts[to].receive(sent.message, &sent.image);
            arrived = received.is_ok();
            let excused = arrived || self.hosts[to].recording_disk.has_failed();
            ensure(excused, Checker::Bootstrap, || {
                format!("a snapshot is rejected: {received:?}")
            })?;
            self.report.snapshots += u64::from(arrived);
            self.hosts[to].steps_to_v2_comparison = 0;
        }
        let delay = self.network.delay();
        let reply = Event::SnapshotReported { host: from, incarnation, to: to_id, arrived };
        self.events.schedule_after(delay, reply);
        if reached { self.step(to) } else { Ok(()) }
    }
}
