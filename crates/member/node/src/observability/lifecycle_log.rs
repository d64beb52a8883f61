//! Log messages about events of a member, with etcd's texts and fields.

use std::path::Path;
use std::time::Duration;

use pintle_goformat::{GoDuration, human_bytes, json_list};
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_state::{Member, MemberChange, MemberId, Rejected, Version};

use crate::AutoCompaction;
use crate::wire::version_compat::major_minor;

/// Logs events with the ids of the member and its cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberLog {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
}

impl MemberLog {
    pub(crate) fn member(self) -> String {
        MemberId(self.member_id).to_string()
    }

    pub(crate) fn cluster(self) -> String {
        format!("{:x}", self.cluster_id)
    }

    /// Logs the start of a member: a new one, or one that continues at a commit index.
    pub(crate) fn starting(self, commit: Option<u64>) {
        let (local_id, cluster) = (self.member(), self.cluster());
        match commit {
            None => tracing::info!(
                "local-member-id" = local_id,
                "cluster-id" = cluster,
                "starting local member"
            ),
            Some(commit) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "commit-index" = commit,
                "restarting local member"
            ),
        }
    }

    /// Logs that all data is loaded, with the cluster version.
    pub(crate) fn started(self, cluster_version: Option<Version>) {
        let (local_id, server) = (self.member(), crate::SERVER_VERSION);
        match cluster_version {
            None => tracing::info!(
                "local-member-id" = local_id,
                "local-server-version" = server,
                "cluster-version" = "to_be_decided",
                "starting etcd server"
            ),
            Some(cluster_version) => tracing::info!(
                "local-member-id" = local_id,
                "local-server-version" = server,
                "cluster-id" = self.cluster(),
                "cluster-version" = major_minor(cluster_version),
                "starting etcd server"
            ),
        }
    }

    /// Logs a new leader. The target is `raft`, as in etcd.
    pub(crate) fn leader_elected(self, before: u64, leader: u64, term: u64) {
        let (local_id, leader) = (self.member(), MemberId(leader).to_string());
        if local_id == leader {
            tracing::info!(target: "raft", "{local_id} became leader at term {term}");
        }
        let change = match before {
            0 => format!("elected leader {leader}"),
            _ => format!("changed leader from {} to {leader}", MemberId(before)),
        };
        tracing::info!(target: "raft", "raft.node: {local_id} {change} at term {term}");
    }

    /// Logs that this member has become a candidate. `term` is the one before the election.
    pub(crate) fn election_started(self, term: u64) {
        let local_id = self.member();
        tracing::info!(target: "raft", "{local_id} is starting a new election at term {term}");
    }

    /// Logs the loss of the leader.
    pub(crate) fn leader_lost(self, leader: u64, term: u64) {
        let (local_id, leader) = (self.member(), MemberId(leader));
        tracing::info!(target: "raft", "raft.node: {local_id} lost leader {leader} at term {term}");
    }

    /// Logs a membership change.
    pub(crate) fn members_changed(self, change: &MemberChange) {
        let (local_id, cluster) = (self.member(), self.cluster());
        match change {
            MemberChange::Add(Member { id, peer_urls, is_learner, .. }) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "added-peer-id" = %id,
                "added-peer-peer-urls" = %json_list(peer_urls),
                "added-peer-is-learner" = is_learner,
                "added member"
            ),
            MemberChange::Remove(id) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "removed-remote-peer-id" = %id,
                "removed member"
            ),
            MemberChange::Promote(id) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "promoted-member-id" = %id,
                "promote member"
            ),
            MemberChange::Update(id, peer_urls) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "updated-remote-peer-id" = %id,
                "updated-remote-peer-urls" = %json_list(peer_urls),
                "updated member"
            ),
        }
    }

    /// Logs a new cluster version.
    pub(crate) fn cluster_version_changed(self, before: Option<Version>, now: Version) {
        let (local_id, cluster, now) = (self.member(), self.cluster(), major_minor(now));
        match before.map(major_minor) {
            None => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                "cluster-version" = now,
                "set initial cluster version"
            ),
            Some(before) => tracing::info!(
                "cluster-id" = cluster,
                "local-member-id" = local_id,
                from = before,
                to = now,
                "updated cluster version"
            ),
        }
        tracing::info!("cluster-version" = now, "enabled capabilities for version");
    }

    /// Logs that the name and client URLs of this member are published.
    pub(crate) fn published(self, name: &str, client_urls: &[String], timeout: Duration) {
        let attributes = format!("{{Name:{name} ClientURLs:[{}]}}", client_urls.join(" "));
        tracing::info!(
            "local-member-id" = self.member(),
            "local-member-attributes" = attributes,
            "cluster-id" = self.cluster(),
            "publish-timeout" = %GoDuration::from_std(timeout),
            "published local member to cluster through raft"
        );
    }

    /// Logs that this member lacks log entries that it had acknowledged.
    pub(crate) fn raft_log_lost(self, fatal: &pintle_raft::Fatal) {
        tracing::error!(
            "local-member-id" = self.member(),
            "cluster-id" = self.cluster(),
            reason = fatal.to_string(),
            "this member has lost a part of its raft log and no longer votes; was its data \
             directory restored from an old copy? `pintle diagnose` tells whether it is safe \
             to replace the member; a restart only hides this"
        );
    }

    /// Logs that a follower stops, which needs no transfer of leadership.
    pub(crate) fn transfer_skipped_by_follower(self, leader: u64) {
        tracing::info!(
            "local-member-id" = self.member(),
            "current-leader-member-id" = %MemberId(leader),
            "skipped leadership transfer; local server is not leader"
        );
    }

    /// Logs that the leader stops without a transfer of leadership, as that has failed.
    pub(crate) fn transfer_failed(self, failure: &crate::Error) {
        let error = format!("etcdserver: {failure}");
        tracing::warn!("local-member-id" = self.member(), error, "leadership transfer failed");
    }

    /// Logs that the only voter stops, which cannot transfer its leadership.
    pub(crate) fn transfer_skipped_by_single_voter(self) {
        let local_id = self.member();
        tracing::info!(
            "local-member-id" = local_id,
            "current-leader-member-id" = local_id,
            "skipped leadership transfer for single voting member cluster"
        );
    }
}

/// Logs that the db file is open.
pub(crate) fn db_opened(path: &Path, took: Duration) {
    tracing::info!(
        path = path.display().to_string(),
        took = %GoDuration::from_std(took),
        "opened backend db"
    );
}

/// Logs that the db file is loaded.
pub(crate) fn state_loaded(consistent_index: u64, revision: i64) {
    tracing::info!(index = consistent_index, "restore consistentIndex");
    tracing::info!("current-rev" = revision, "kvstore restored");
}

/// Logs a new storage version of the db file.
pub(crate) fn storage_version_set(version: Version) {
    let version = version.to_string();
    tracing::info!("new-storage-version" = version, "updated storage version");
}

/// Logs the space quota. `asked` is the value of the option, `limit` the quota in bytes.
pub(crate) fn quota_set(asked: i64, limit: Option<u64>) {
    let name = "v3-applier";
    let Some(limit) = limit else {
        let bytes = asked;
        tracing::info!("quota-name" = name, "quota-size-bytes" = bytes, "disabled backend quota");
        return;
    };
    warn_of_large_quota(name, limit);
    let size = human_bytes(limit);
    if asked == 0 {
        tracing::info!(
            "quota-name" = name,
            "quota-size-bytes" = limit,
            "quota-size" = size,
            "enabled backend quota with default value"
        );
    } else {
        tracing::info!(
            "quota-name" = name,
            "quota-size-bytes" = limit,
            "quota-size" = size,
            "enabled backend quota"
        );
    }
}

/// Largest quota that etcd recommends. It is not enforced.
const LARGEST_QUOTA_BYTES: u64 = 8 << 30;

fn warn_of_large_quota(name: &str, limit: u64) {
    if limit > LARGEST_QUOTA_BYTES {
        tracing::warn!(
            "quota-name" = name,
            "quota-size-bytes" = limit,
            "quota-size" = human_bytes(limit),
            "quota-maximum-size-bytes" = LARGEST_QUOTA_BYTES,
            "quota-maximum-size" = human_bytes(LARGEST_QUOTA_BYTES),
            "quota exceeds the maximum value"
        );
    }
}

/// Logs that an applied entry has exceeded the quota.
pub(crate) fn quota_exceeded(limit: Option<u64>) {
    let limit = limit.unwrap_or(0);
    tracing::warn!(
        "quota-size-bytes" = limit,
        "quota-size" = human_bytes(limit),
        error = "etcdserver: no space",
        "message exceeded backend quota; raising alarm"
    );
}

/// Logs the start of an automatic compaction.
pub(crate) fn auto_compaction_started(mode: AutoCompaction, revision: i64) {
    match mode {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => tracing::info!(
            revision,
            "compact-period" = %GoDuration::from_std(period),
            "starting auto periodic compaction"
        ),
        AutoCompaction::Revision(kept) => tracing::info!(
            revision,
            "revision-compaction-retention" = kept,
            "starting auto revision compaction"
        ),
    }
}

/// Logs that an automatic compaction is applied. The deletion of old revisions continues.
pub(crate) fn auto_compaction_finished(mode: AutoCompaction, revision: i64, took: Duration) {
    match mode {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => tracing::info!(
            revision,
            "compact-period" = %GoDuration::from_std(period),
            took = %GoDuration::from_std(took),
            "completed auto periodic compaction"
        ),
        AutoCompaction::Revision(kept) => tracing::info!(
            revision,
            "revision-compaction-retention" = kept,
            took = %GoDuration::from_std(took),
            "completed auto revision compaction"
        ),
    }
}

/// Logs that an automatic compaction was rejected, for example during an alarm. It is tried again.
pub(crate) fn auto_compaction_failed(mode: AutoCompaction, revision: i64, refused: &Rejected) {
    let error = refused.to_string();
    match mode {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => tracing::warn!(
            revision,
            "compact-period" = %GoDuration::from_std(period),
            error,
            "failed auto periodic compaction"
        ),
        AutoCompaction::Revision(kept) => tracing::warn!(
            revision,
            "revision-compaction-retention" = kept,
            error,
            "failed auto revision compaction"
        ),
    }
}

/// Logs a change of users, roles or the auth status.
pub(crate) fn auth_changed(request: &InternalRaftRequest) {
    if request.auth_enable.is_some() {
        tracing::info!("enabled authentication");
    } else if request.auth_disable.is_some() {
        tracing::info!("disabled authentication");
    } else if let Some(add) = &request.auth_user_add {
        tracing::info!("user-name" = add.name, "added a user");
    } else if let Some(delete) = &request.auth_user_delete {
        tracing::info!("user-name" = delete.name, "deleted a user");
    } else if let Some(change) = &request.auth_user_change_password {
        tracing::info!("user-name" = change.name, "changed a password of a user");
    } else if let Some(grant) = &request.auth_user_grant_role {
        let (user, role) = (&grant.user, &grant.role);
        tracing::info!("user-name" = user, "added-role-name" = role, "granted a role to a user");
    } else if let Some(revoke) = &request.auth_user_revoke_role {
        let (user, role) = (&revoke.name, &revoke.role);
        tracing::info!(
            "user-name" = user,
            "revoked-role-name" = role,
            "revoked a role from a user"
        );
    } else if let Some(add) = &request.auth_role_add {
        tracing::info!("role-name" = add.name, "created a role");
    } else if let Some(delete) = &request.auth_role_delete {
        tracing::info!("role-name" = delete.role, "deleted a role");
    } else if let Some(grant) = &request.auth_role_grant_permission {
        // This is the name of the role. etcd logs it as "user-name", too.
        tracing::info!("user-name" = grant.name, "granted/updated a permission to a user");
    } else if let Some(revoke) = &request.auth_role_revoke_permission {
        tracing::info!("role-name" = revoke.role, "revoked a permission on range");
    }
}
