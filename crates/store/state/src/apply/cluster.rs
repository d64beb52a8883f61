use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use pintle_proto::membershippb::{ClusterMemberAttrSetRequest, DowngradeInfoSetRequest};
use pintle_proto::raftpb::ConfChange;

use super::{Effect, RequestResult};
use crate::members::cluster_files;
use crate::members::{Attributes, ConfChangeError, ConfChangeKind, Downgrade, MemberChange};
use crate::reply::Reply;
use crate::{EntryId, Error, MemberId, Membership, Rejected, State, Version, schema};

/// The result of a conf change entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfChangeResult {
    /// The membership changed. The caller must apply the conf change to raft and pass the new
    /// configuration to [`State::set_conf_state`].
    Accepted(MemberChange),
    /// The change is not valid for the current membership. The caller must apply a conf change with
    /// node id 0 to raft: it changes nothing but lets raft accept the next one.
    Rejected(Rejected),
    /// The entry was applied before. The configuration with which raft started includes it.
    AlreadyApplied,
}

impl State {
    /// Applies a conf change to the membership. After an error the state must not be used.
    pub fn apply_conf_change(
        &mut self,
        entry: EntryId,
        change: &ConfChange,
    ) -> Result<ConfChangeResult, Error> {
        assert!(!self.is_applying(), "entries are applied one after the other");
        if !self.is_next(entry) {
            return Ok(ConfChangeResult::AlreadyApplied);
        }
        let checked = self.check_conf_change(&self.views.members.read(), entry.index, change)?;
        let changed = match checked {
            Ok(accepted) => {
                self.change_members(MemberId(change.node_id()), &accepted);
                ConfChangeResult::Accepted(accepted)
            }
            Err(rejected) => ConfChangeResult::Rejected(rejected),
        };
        self.applied = entry;
        Ok(changed)
    }

    /// Returns the effect that the conf change at `index` has on `members`, or the reason why it
    /// has none. Fails if it is malformed.
    pub fn check_conf_change(
        &self,
        members: &Membership,
        index: u64,
        change: &ConfChange,
    ) -> Result<Result<MemberChange, Rejected>, Error> {
        let malformed = |reason: String| Error::Entry { index, reason };
        let kind = ConfChangeKind::of(change).ok_or_else(|| {
            malformed(format!("conf change of unknown type {}", change.r#type.unwrap_or_default()))
        })?;
        let id = MemberId(change.node_id());
        match members.check_change(kind, id, change.context(), self.options.max_learners) {
            Ok(change) => Ok(Ok(change)),
            Err(ConfChangeError::Rejected(rejected)) => Ok(Err(rejected)),
            Err(ConfChangeError::Malformed(reason)) => {
                Err(malformed(format!("conf change of {id}: {reason}")))
            }
        }
    }

    fn change_members(&self, id: MemberId, change: &MemberChange) {
        let member = self.views.members.write().apply_change(change);
        cluster_files::record_change(&mut self.views.v2_tree.write(), change, member.as_ref());
        match member {
            Some(member) => self.write([schema::member_put(&member)]),
            None => self.write([schema::member_deleted(id), schema::removed_member_put(id)]),
        }
    }

    pub(super) fn set_member_attributes(
        &mut self,
        entry: EntryId,
        set: &ClusterMemberAttrSetRequest,
    ) -> Result<RequestResult, Error> {
        let id = MemberId(set.member_id);
        let published = set.member_attributes.clone().unwrap_or_default();
        let attributes = Attributes { name: published.name, client_urls: published.client_urls };
        let mut members = self.views.members.write();
        let Some(member) = members.set_attributes(id, attributes) else {
            if members.is_removed(id) {
                tracing::warn!(member = %id, "skipped attributes update of removed member");
                return Ok(Reply::Nothing.into());
            }
            let reason = format!("attributes of unknown member {id}");
            return Err(Error::Entry { index: entry.index, reason });
        };
        drop(members);
        cluster_files::record_attributes(&mut self.views.v2_tree.write(), &member);
        self.write([schema::member_put(&member)]);
        Ok(RequestResult::new(Reply::Nothing, Effect::MemberPublished(id)))
    }

    pub(super) fn set_cluster_version(
        &mut self,
        entry: EntryId,
        text: &str,
    ) -> Result<RequestResult, Error> {
        let now: Version = text.parse().map_err(|error: crate::VersionError| Error::Entry {
            index: entry.index,
            reason: format!("cluster version: {error}"),
        })?;
        schema::check_cluster_version(now)?;
        let before = self.views.members.write().set_cluster_version(now);
        cluster_files::record_version(&mut self.views.v2_tree.write(), now);
        self.write([schema::cluster_version(now)]);
        // The next commit also writes the term. From then on a db file without a storage version
        // counts as 3.5.
        let stored = schema::stored_version(self.storage_version, entry.term > 0);
        self.storage_version = stored;
        self.upgrade_storage_version()?;
        Ok(RequestResult::new(Reply::Nothing, Effect::ClusterVersion { before, now }))
    }

    /// Starts or cancels a downgrade. An invalid target version is a fatal error. etcd stores such
    /// a version, but then panics at the next start.
    pub(super) fn set_downgrade(
        &mut self,
        entry: EntryId,
        set: &DowngradeInfoSetRequest,
    ) -> Result<RequestResult, Error> {
        if set.enabled {
            set.ver.parse::<Version>().map_err(|error| Error::Entry {
                index: entry.index,
                reason: format!("downgrade target: {error}"),
            })?;
        }
        let target_version = if set.enabled { set.ver.clone() } else { String::new() };
        let downgrade = Downgrade { target_version, enabled: set.enabled };
        self.write([schema::downgrade(&downgrade)]);
        self.views.members.write().set_downgrade(downgrade);
        Ok(RequestResult::new(Reply::Nothing, Effect::DowngradeChanged))
    }

    pub(super) fn alarm(&mut self, request: AlarmRequest) -> RequestResult {
        let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let changed = |alarm| RequestResult::new(Reply::Alarm(vec![alarm]), Effect::AlarmsChanged);
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => Reply::Alarm(self.views.alarms.read().get(alarm.alarm)).into(),
            Ok(AlarmAction::Activate) if alarm.alarm != AlarmType::None as i32 => {
                if self.views.alarms.write().activate(alarm) {
                    self.write([schema::alarm_put(&alarm)]);
                }
                changed(alarm)
            }
            Ok(AlarmAction::Deactivate) if self.views.alarms.write().deactivate(alarm) => {
                self.write([schema::alarm_deleted(&alarm)]);
                changed(alarm)
            }
            _ => Reply::Alarm(Vec::new()).into(),
        }
    }
}
