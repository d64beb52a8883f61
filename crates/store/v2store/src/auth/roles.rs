use super::AuthError;
use super::members::{self, Members};
use super::permissions::Permissions;
use crate::json;

/// The role that may do everything. It is not stored.
pub(super) const ROOT: &str = "root";
/// The role of clients without credentials.
pub(super) const GUEST: &str = "guest";

/// A role, or a request to create or change one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) name: String,
    pub(super) permissions: Permissions,
    /// etcd stores and shows the empty `grant` and `revoke` of a request that created the role.
    pub(super) grant: Option<Permissions>,
    pub(super) revoke: Option<Permissions>,
}

impl Role {
    /// Returns a role that may read and write all keys.
    pub(super) fn with_all_permissions(name: &str) -> Self {
        Self { name: name.to_owned(), permissions: Permissions::all(), ..Self::default() }
    }

    pub(super) fn from_json(json: &[u8]) -> Result<Self, AuthError> {
        let value = members::parse(json)?;
        let members = Members::new(&value)?;
        let optional =
            |name| members.get(name).map(|value| Permissions::from_members(&Members::new(value)?));
        Ok(Self {
            name: members.string("role")?,
            permissions: Permissions::from_members(&members.object("permissions")?)?,
            grant: optional("grant").transpose()?,
            revoke: optional("revoke").transpose()?,
        })
    }

    /// Returns true if a request with this document changes a role rather than creating one.
    pub(super) fn is_change(&self) -> bool {
        [&self.grant, &self.revoke].into_iter().flatten().any(|patterns| !patterns.is_empty())
    }

    /// Returns the role after a request with `grant` and `revoke`.
    pub(super) fn updated(&self, change: &Self) -> Result<Self, AuthError> {
        let mut permissions = self.permissions.clone();
        if let Some(added) = &change.grant {
            permissions = permissions.grant(added)?;
        }
        if let Some(removed) = &change.revoke {
            permissions = permissions.revoke(removed);
        }
        let updated = Self { name: self.name.clone(), permissions, ..Self::default() };
        if updated == *self { Err(AuthError::RoleNotUpdated) } else { Ok(updated) }
    }

    pub(super) fn allows(&self, key: &str, is_write: bool, is_recursive: bool) -> bool {
        self.name == ROOT || self.permissions.allow(key, is_write, is_recursive)
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        json::write_string(out, "role", &self.name);
        self.permissions.write("permissions", out);
        for (name, patterns) in [("grant", &self.grant), ("revoke", &self.revoke)] {
            if let Some(patterns) = patterns {
                patterns.write(name, out);
            }
        }
        out.push(b'}');
    }
}
