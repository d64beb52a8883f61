/// A deterministic rejection of a request. It is the same on all members and changes no data
/// (except [`Rejected::NoSpace`]); the member continues with the next entry.
///
/// The `api` crate turns it into etcd's gRPC codes and error texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Rejected {
    /// `ignore_value` or `ignore_lease` was set for a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// The requested revision was compacted.
    #[error("required revision has been compacted")]
    Compacted,
    /// The requested revision is greater than the current one.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// Either a NOSPACE alarm is active and nothing was changed, or this member's own quota is
    /// exceeded. In the second case the change *was* made, because quotas may differ between
    /// members but data must not; only the reply reports the error.
    #[error("database space exceeded")]
    NoSpace,
    /// A CORRUPT alarm is active.
    #[error("corrupt cluster")]
    Corrupt,
    /// The lease does not exist, or the lease id is 0.
    #[error("lease not found")]
    LeaseNotFound,
    /// The lease id is already in use.
    #[error("lease already exists")]
    LeaseExists,
    /// The TTL is more than 9 000 000 000 seconds.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// The id belonged to a member that was removed. It can never be used again.
    #[error("the member has been permanently removed from the cluster")]
    MemberIdRemoved,
    /// The member does not exist.
    #[error("member not found")]
    MemberNotFound,
    /// A member with this id exists already.
    #[error("member ID already exist")]
    MemberIdExists,
    /// Another member already has this peer URL.
    #[error("peer URLs already exists")]
    PeerUrlExists,
    /// The member to promote is not a learner.
    #[error("can only promote a learner member")]
    MemberNotLearner,
    /// The cluster would have more learners than `--max-learners`.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// Auth cannot be enabled without a user `root`.
    #[error("root user does not exist")]
    RootUserNotExist,
    /// Auth cannot be enabled before the user `root` has the role `root`.
    #[error("root user does not have root role")]
    RootRoleNotExist,
    /// The user name is already in use.
    #[error("user already exists")]
    UserExists,
    /// The request has no user name.
    #[error("user name is empty")]
    UserEmpty,
    /// The user does not exist.
    #[error("user not found")]
    UserNotFound,
    /// The role name is already in use.
    #[error("role already exists")]
    RoleExists,
    /// The role does not exist.
    #[error("role not found")]
    RoleNotFound,
    /// The request has no role name.
    #[error("role name is empty")]
    RoleEmpty,
    /// The request to grant a permission contains no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// The user has no permission for the request.
    #[error("permission denied")]
    PermissionDenied,
    /// The user does not have the role to revoke.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission to revoke.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// Auth is disabled.
    #[error("authentication is not enabled")]
    AuthNotEnabled,
    /// The user name or password is wrong.
    #[error("authentication failed, invalid user ID or password")]
    AuthFailed,
    /// The user was created without a password, or the password cannot be decoded or is too long to
    /// hash.
    #[error("authentication failed, password was given for no password user")]
    NoPasswordUser,
    /// Users, roles or permissions changed after the request was checked.
    #[error("revision of auth store is old")]
    AuthOldRevision,
    /// The request removes `root` while auth is enabled, or grants a permission for an invalid
    /// range.
    #[error("invalid auth management")]
    InvalidAuthManagement,
}

/// A fatal error: the member must log it and stop. The db file remains as of the last commit.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The key-value store or its db file failed.
    #[error(transparent)]
    Storage(#[from] pintle_mvcc::Error),
    /// A record of the db file cannot be decoded.
    #[error("cannot read {key} from bucket {bucket:?}: {reason}")]
    Record {
        /// The bucket of the record.
        bucket: pintle_mvcc::Bucket,
        /// The key of the record.
        key: String,
        /// The reason.
        reason: String,
    },
    /// The db file was written by a newer etcd.
    #[error("storage version {found} is not supported, the newest known one is {newest}")]
    SchemaUnsupported {
        /// The storage version in the db file.
        found: String,
        /// The newest storage version that this binary supports.
        newest: crate::Version,
    },
    /// The cluster version is newer than this binary.
    #[error(
        "invalid downgrade; server version {server} is lower than determined cluster version {cluster}"
    )]
    ClusterVersionAhead {
        /// The cluster version.
        cluster: crate::Version,
        /// The newest version that this binary supports.
        server: crate::Version,
    },
    /// An entry of the log is malformed. Every member that applies it stops.
    #[error("cannot apply entry {index}: {reason}")]
    Entry {
        /// The index of the entry.
        index: u64,
        /// The reason.
        reason: String,
    },
}
