//! Reading of users, roles and the switch from the store.

use super::roles::{ROOT, Role};
use super::users::User;
use crate::{Found, Reader, UnixTime};

pub(crate) const DIRECTORY: &str = "/2";
pub(super) const ENABLED: &str = "/2/enabled";
const USERS: &str = "/2/users";
const ROLES: &str = "/2/roles";

/// Returns true if access to the v2 API is restricted.
pub fn is_enabled(reader: &Reader) -> bool {
    find(reader, ENABLED).is_some_and(|found| found.value() == Some("true"))
}

/// Returns true unless there was no write to `/v2/auth` yet.
pub(super) fn has_directories(reader: &Reader) -> bool {
    find(reader, ENABLED).is_some()
}

pub(super) fn user_path(name: &str) -> String {
    format!("{USERS}/{name}")
}

pub(super) fn role_path(name: &str) -> String {
    format!("{ROLES}/{name}")
}

/// Returns a user. An unreadable document counts as missing.
pub(super) fn find_user(reader: &Reader, name: &str) -> Option<User> {
    let found = find_document(reader, name, user_path)?;
    User::from_json(found.value()?.as_bytes()).ok()
}

/// Returns a role. An unreadable document counts as missing.
pub(super) fn find_role(reader: &Reader, name: &str) -> Option<Role> {
    if name == ROOT {
        return Some(Role::with_all_permissions(ROOT));
    }
    let found = find_document(reader, name, role_path)?;
    Role::from_json(found.value()?.as_bytes()).ok()
}

/// Returns the sorted names of all users.
pub(super) fn user_names(reader: &Reader) -> Vec<String> {
    names(reader, USERS)
}

/// Returns the sorted names of all roles, also of `root`.
pub(super) fn role_names(reader: &Reader) -> Vec<String> {
    let mut names = names(reader, ROLES);
    names.push(ROOT.to_owned());
    names.sort_unstable();
    names
}

/// Returns the names in a directory. Like etcd, it leaves out hidden ones.
fn names(reader: &Reader, directory: &str) -> Vec<String> {
    let Some(found) = find(reader, directory) else { return Vec::new() };
    let names = found.children().map(|(name, _)| name);
    names.filter(|name| !name.starts_with('_')).map(str::to_owned).collect()
}

/// Names come from clients, so they must not lead to other directories.
fn find_document(reader: &Reader, name: &str, path: fn(&str) -> String) -> Option<Found> {
    if name.contains('/') { None } else { find(reader, &path(name)) }
}

fn find(reader: &Reader, path: &str) -> Option<Found> {
    // Only the TTL in replies depends on the time.
    reader.read(path, false, UnixTime(0)).ok()
}
