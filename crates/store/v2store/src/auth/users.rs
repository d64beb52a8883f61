use super::AuthError;
use super::list::List;
use super::members::{self, Members};
use super::roles::ROOT;
use crate::json;

/// A user with the names of its roles, which need not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct User {
    pub(super) name: String,
    /// From bcrypt, for example `$2a$10$...`
    pub(super) password_hash: String,
    pub(super) roles: List,
}

/// A request to create or change a user.
#[derive(Debug)]
pub(super) struct UserChange {
    pub(super) name: String,
    /// Empty if there is none.
    pub(super) password: String,
    pub(super) roles: List,
    pub(super) grant: List,
    pub(super) revoke: List,
}

impl UserChange {
    pub(super) fn from_json(json: &[u8]) -> Result<Self, AuthError> {
        let value = members::parse(json)?;
        let members = Members::new(&value)?;
        Ok(Self {
            name: members.string("user")?,
            password: members.string("password")?,
            roles: members.list("roles")?,
            grant: members.list("grant")?,
            revoke: members.list("revoke")?,
        })
    }
}

impl User {
    /// Returns the name, for example for log messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Reads a document of the store.
    pub(super) fn from_json(json: &[u8]) -> Result<Self, AuthError> {
        let stored = UserChange::from_json(json)?;
        Ok(Self::new(stored.name, stored.password, stored.roles))
    }

    /// The user `root` always has the role `root`.
    pub(super) fn new(name: String, password_hash: String, roles: List) -> Self {
        let mut user = Self { name, password_hash, roles };
        if user.name == ROOT && !user.is_root() {
            user.roles.push(ROOT);
        }
        user
    }

    pub(super) fn is_root(&self) -> bool {
        self.roles.iter().any(|role| role == ROOT)
    }

    /// Returns the user after a change of its roles and password. The caller sets the new hash.
    pub(super) fn updated(&self, change: &UserChange) -> Result<Self, AuthError> {
        let user = || self.name.clone();
        let duplicate =
            |role: &str| AuthError::DuplicateRole { role: role.to_owned(), user: user() };
        let granted = self.roles.with(&change.grant).map_err(duplicate)?;
        let (roles, missing) = granted.without(&change.revoke);
        if let Some(role) = missing {
            return Err(AuthError::UngrantedRole { role: role.to_owned(), user: user() });
        }
        if change.password.is_empty() && roles == self.roles {
            return Err(AuthError::UserNotUpdated);
        }
        Ok(Self { name: user(), password_hash: self.password_hash.clone(), roles })
    }

    /// Returns the document for the store.
    pub(super) fn to_json(&self) -> Vec<u8> {
        self.json_with(Some(&self.password_hash))
    }

    /// Returns the document for the client.
    pub(super) fn to_json_without_password(&self) -> Vec<u8> {
        self.json_with(None)
    }

    fn json_with(&self, password_hash: Option<&str>) -> Vec<u8> {
        let mut out = vec![b'{'];
        json::write_string(&mut out, "user", &self.name);
        if let Some(hash) = password_hash {
            json::write_string(&mut out, "password", hash);
        }
        self.roles.write("roles", &mut out);
        out.push(b'}');
        out
    }
}
