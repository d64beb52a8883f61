/// The reason why a call of `/v2/auth` fails. The texts are those of etcd.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum AuthError {
    #[error("Invalid path")]
    InvalidPath,
    #[error("Insufficient credentials")]
    InsufficientCredentials,
    #[error("Invalid JSON in request body.")]
    InvalidJson,
    #[error("User JSON name does not match the name in the URL")]
    OtherUserName,
    #[error("Role JSON name does not match the name in the URL")]
    OtherRoleName,
    #[error("User JSON contains both roles and grant/revoke")]
    RolesAndGrant,
    #[error("Role JSON contains both permissions and grant/revoke")]
    PermissionsAndGrant,
    #[error("auth: User {0} does not exist.")]
    UserNotFound(String),
    #[error("auth: User {0} does not exist")]
    DeletedUserNotFound(String),
    #[error("auth: User {0} already exists.")]
    UserExists(String),
    #[error("auth: Cannot create user {0} with an empty password")]
    EmptyPassword(String),
    #[error("auth: User not updated. Use grant/revoke/password to update the user.")]
    UserNotUpdated,
    #[error("auth: Granting duplicate role {role} for user {user}")]
    DuplicateRole { role: String, user: String },
    #[error("auth: Revoking ungranted role {role} for user {user}")]
    UngrantedRole { role: String, user: String },
    #[error("auth: Cannot delete root user while auth is enabled.")]
    RootUserRequired,
    #[error("auth: Role {0} does not exist.")]
    RoleNotFound(String),
    #[error("auth: Role {0} doesn't exist.")]
    DeletedRoleNotFound(String),
    #[error("auth: Role {0} already exists.")]
    RoleExists(String),
    #[error("auth: Role not updated. Use grant/revoke to update the role.")]
    RoleNotUpdated,
    #[error("auth: Granting duplicate read permission {0}")]
    DuplicateRead(String),
    #[error("auth: Granting duplicate write permission {0}")]
    DuplicateWrite(String),
    #[error("auth: Cannot modify role root: is root role.")]
    RootRole,
    #[error("auth: already enabled")]
    AlreadyEnabled,
    #[error("auth: already disabled")]
    AlreadyDisabled,
    #[error("auth: No root user available, please create one")]
    NoRootUser,
}

impl AuthError {
    /// Returns the status of the HTTP response.
    pub(super) fn http_status(&self) -> u16 {
        match self {
            Self::InvalidPath
            | Self::InvalidJson
            | Self::OtherUserName
            | Self::OtherRoleName
            | Self::RolesAndGrant
            | Self::PermissionsAndGrant
            | Self::EmptyPassword(_)
            | Self::UserNotUpdated
            | Self::RoleNotUpdated => 400,
            Self::InsufficientCredentials => 401,
            Self::RootUserRequired | Self::RootRole => 403,
            Self::UserNotFound(_)
            | Self::DeletedUserNotFound(_)
            | Self::RoleNotFound(_)
            | Self::DeletedRoleNotFound(_) => 404,
            Self::UserExists(_)
            | Self::DuplicateRole { .. }
            | Self::UngrantedRole { .. }
            | Self::RoleExists(_)
            | Self::DuplicateRead(_)
            | Self::DuplicateWrite(_)
            | Self::AlreadyEnabled
            | Self::AlreadyDisabled
            | Self::NoRootUser => 409,
        }
    }
}
