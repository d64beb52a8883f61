//! The rights of a client.

use super::records::{find_role, find_user, is_enabled};
use super::roles::GUEST;
use super::users::User;
use crate::{Error, ErrorCode, Reader};

/// The parts of a request that identify its client.
#[derive(Debug, Clone, Copy)]
pub enum Credentials<'a> {
    /// The user name of the header `Authorization` with the scheme `Basic`.
    Basic(&'a str),
    /// There is a header `Authorization` that is not valid.
    Invalid,
    /// There is no such header, or it is empty. These are the common names of the verified client
    /// certificates. The list is empty without `--client-cert-auth`.
    CommonNames(&'a [&'a str]),
}

/// The result of [`authenticate`].
#[derive(Debug)]
pub enum Authentication {
    /// The client is known.
    Done(Client),
    /// The password must be checked.
    Password(PasswordCheck),
}

/// A user whose password is not checked yet.
#[derive(Debug)]
pub struct PasswordCheck(User);

/// A client whose credentials were checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Client {
    /// Authentication is disabled: everyone may do everything.
    Unrestricted,
    /// The client has sent no credentials.
    Guest,
    /// The client is a user.
    User(User),
    /// The credentials are wrong. Such a client may do less than a guest.
    Rejected,
}

/// A request for `/v2/keys`.
#[derive(Debug, Clone, Copy)]
pub struct KeyRequest<'a> {
    /// The path after `/v2/keys`, with its trailing slash if there is one: `/a/*` matches `/a/` but
    /// not `/a`.
    pub key: &'a str,
    /// True unless the method is `GET` or `HEAD`.
    pub is_write: bool,
    /// The parameter `recursive`.
    pub is_recursive: bool,
}

/// Finds the client of a request.
pub fn authenticate(reader: &Reader, credentials: Credentials<'_>) -> Authentication {
    if !is_enabled(reader) {
        return Authentication::Done(Client::Unrestricted);
    }
    Authentication::Done(match credentials {
        Credentials::Basic(name) => match find_user(reader, name) {
            Some(user) => return Authentication::Password(PasswordCheck(user)),
            None => Client::Rejected,
        },
        Credentials::Invalid => Client::Rejected,
        Credentials::CommonNames(names) => {
            let user = names.iter().find_map(|name| find_user(reader, name));
            user.map_or(Client::Guest, Client::User)
        }
    })
}

impl PasswordCheck {
    /// Returns the name of the user.
    pub fn user_name(&self) -> &str {
        self.0.name()
    }

    /// Returns the hash to compare the password with. bcrypt ignores all but the first 72 bytes of
    /// a password; etcd accepts longer ones.
    pub fn hash(&self) -> &str {
        &self.0.password_hash
    }

    /// Returns the client after the comparison.
    pub fn finish(self, is_correct: bool) -> Client {
        if is_correct { Client::User(self.0) } else { Client::Rejected }
    }
}

impl Client {
    /// Returns true if the client may change users, roles and members.
    pub fn is_root(&self) -> bool {
        match self {
            Self::Unrestricted => true,
            Self::User(user) => user.is_root(),
            Self::Guest | Self::Rejected => false,
        }
    }

    /// Returns an error if the client may not send the request.
    pub fn check_access(&self, reader: &Reader, request: KeyRequest<'_>) -> Result<(), Error> {
        let KeyRequest { key, is_write, is_recursive } = request;
        let allows = |role: &str, is_recursive| {
            find_role(reader, role).is_some_and(|role| role.allows(key, is_write, is_recursive))
        };
        let is_allowed = match self {
            Self::Unrestricted => true,
            // etcd does not ask for a prefix here.
            Self::Guest => allows(GUEST, false),
            Self::User(user) => user.roles.iter().any(|role| allows(role, is_recursive)),
            Self::Rejected => false,
        };
        if is_allowed {
            return Ok(());
        }
        let cause = "Insufficient credentials".to_owned();
        Err(Error { code: ErrorCode::Unauthorized, cause, index: 0 })
    }
}
