/// The bucket of the revision records. Only the store itself writes to it.
pub(crate) const KEY_BUCKET: &[u8] = b"key";

/// The buckets of the db file other than `key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Bucket {
    /// Active alarms.
    Alarm,
    /// The flag that enables authentication, and the auth revision.
    Auth,
    /// Roles by name.
    AuthRoles,
    /// Users by name.
    AuthUsers,
    /// The cluster's version and a downgrade in progress.
    Cluster,
    /// Leases by id.
    Lease,
    /// Members by id.
    Members,
    /// Ids of removed members, which cannot be used again.
    MembersRemoved,
    /// Consistent index, term, compaction marks and storage version.
    Meta,
}

impl Bucket {
    /// All buckets, sorted by name.
    pub const ALL: [Self; 9] = [
        Self::Alarm,
        Self::Auth,
        Self::AuthRoles,
        Self::AuthUsers,
        Self::Cluster,
        Self::Lease,
        Self::Members,
        Self::MembersRemoved,
        Self::Meta,
    ];

    /// Returns the name of the bucket in the db file.
    pub const fn name(self) -> &'static [u8] {
        match self {
            Self::Alarm => b"alarm",
            Self::Auth => b"auth",
            Self::AuthRoles => b"authRoles",
            Self::AuthUsers => b"authUsers",
            Self::Cluster => b"cluster",
            Self::Lease => b"lease",
            Self::Members => b"members",
            Self::MembersRemoved => b"members_removed",
            Self::Meta => b"meta",
        }
    }
}
