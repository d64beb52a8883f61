//! The calls of `/v2/auth`.

use pintle_urltext::clean_path;

use super::proposal::Writes;
use super::records::{find_role, find_user, is_enabled, role_names, user_names};
use super::roles::{GUEST, ROOT, Role};
use super::users::{User, UserChange};
use super::{AuthError, Client, Reply, Step};
use crate::{Reader, json};

/// A request for `/v2/auth`.
#[derive(Debug, Clone, Copy)]
pub struct Call<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The decoded path after `/v2/auth`, for example `/users/u1`.
    pub path: &'a str,
    /// The body, whatever its content type is.
    pub body: &'a [u8],
}

/// The resource that a path names.
#[derive(Debug, PartialEq, Eq)]
enum Resource {
    Enable,
    Users,
    User(String),
    Roles,
    Role(String),
}

/// Begins a call. For `PUT` and `DELETE` the state of `reader` must be current, as after a read
/// with `quorum=true`.
pub fn run(reader: &Reader, client: &Client, call: Call<'_>) -> Step {
    let resource = match Resource::parse(call.path) {
        Ok(Some(resource)) => resource,
        Ok(None) => return Step::Reply(Reply::not_found()),
        Err(error) => return Step::Reply(error.into()),
    };
    let is_list = matches!(resource, Resource::Users | Resource::Roles);
    match call.method {
        "GET" => {}
        "PUT" | "DELETE" if !is_list => {}
        _ if is_list => return Step::Reply(Reply::method_not_allowed("GET")),
        _ => return Step::Reply(Reply::method_not_allowed("GET,PUT,DELETE")),
    }
    let is_open = resource == Resource::Enable && call.method == "GET";
    let result = if is_open || client.is_root() {
        resource.run(reader, call)
    } else {
        Err(AuthError::InsufficientCredentials)
    };
    result.unwrap_or_else(|error| Step::Reply(error.into()))
}

impl Resource {
    /// Returns `None` for an unknown path.
    fn parse(path: &str) -> Result<Option<Self>, AuthError> {
        if path == "/enable" {
            return Ok(Some(Self::Enable));
        }
        let path = clean_path(path);
        let names: Vec<_> = path.split('/').skip(1).collect();
        match *names {
            ["users"] => Ok(Some(Self::Users)),
            ["users", name] => Ok(Some(Self::User(name.to_owned()))),
            ["roles"] => Ok(Some(Self::Roles)),
            ["roles", name] => Ok(Some(Self::Role(name.to_owned()))),
            ["users" | "roles", ..] => Err(AuthError::InvalidPath),
            _ => Ok(None),
        }
    }

    fn run(&self, reader: &Reader, call: Call<'_>) -> Result<Step, AuthError> {
        match (self, call.method) {
            (Self::Enable, "GET") => Ok(reply(show_enabled(reader))),
            (Self::Enable, "PUT") => enable(reader),
            (Self::Enable, _) => disable(reader),
            (Self::Users, _) => Ok(reply(list_users(reader))),
            (Self::User(name), "GET") => show_user(reader, name).map(reply),
            (Self::User(name), "PUT") => put_user(reader, name, call.body),
            (Self::User(name), _) => delete_user(reader, name),
            (Self::Roles, _) => Ok(reply(list_roles(reader))),
            (Self::Role(name), "GET") => show_role(reader, name).map(reply),
            (Self::Role(name), "PUT") => put_role(reader, name, call.body),
            (Self::Role(name), _) => delete_role(reader, name),
        }
    }
}

fn reply(json: Vec<u8>) -> Step {
    Step::Reply(Reply::new(200, json))
}

fn empty() -> Reply {
    Reply::new(200, Vec::new())
}

fn show_enabled(reader: &Reader) -> Vec<u8> {
    let mut out = vec![b'{'];
    json::write_number(&mut out, "enabled", is_enabled(reader));
    out.push(b'}');
    out
}

fn enable(reader: &Reader) -> Result<Step, AuthError> {
    if is_enabled(reader) {
        return Err(AuthError::AlreadyEnabled);
    }
    find_user(reader, ROOT).ok_or(AuthError::NoRootUser)?;
    let mut writes = Writes::new(reader);
    if find_role(reader, GUEST).is_none() {
        writes.put_role(&Role::with_all_permissions(GUEST), true);
    }
    writes.put_enabled(true);
    Ok(writes.then(empty()))
}

fn disable(reader: &Reader) -> Result<Step, AuthError> {
    if !is_enabled(reader) {
        return Err(AuthError::AlreadyDisabled);
    }
    let mut writes = Writes::new(reader);
    writes.put_enabled(false);
    Ok(writes.then(empty()))
}

fn list_users(reader: &Reader) -> Vec<u8> {
    let names = user_names(reader);
    let users = names.iter().filter_map(|name| find_user(reader, name)).map(|user| {
        let roles = user.roles.iter().filter_map(|role| find_role(reader, role)).collect();
        user_with_roles(&user, roles)
    });
    object_with_list("users", users.collect())
}

fn show_user(reader: &Reader, name: &str) -> Result<Vec<u8>, AuthError> {
    let user = find_user(reader, name).ok_or_else(|| AuthError::UserNotFound(name.to_owned()))?;
    let role = |name: &str| {
        find_role(reader, name).ok_or_else(|| AuthError::RoleNotFound(name.to_owned()))
    };
    let roles = user.roles.iter().map(role).collect::<Result<_, _>>()?;
    Ok(user_with_roles(&user, roles))
}

fn user_with_roles(user: &User, roles: Vec<Role>) -> Vec<u8> {
    let mut out = vec![b'{'];
    json::write_string(&mut out, "user", &user.name);
    if !roles.is_empty() {
        write_list("roles", roles.iter().map(Role::to_json).collect(), &mut out);
    }
    out.push(b'}');
    out
}

fn put_user(reader: &Reader, name: &str, body: &[u8]) -> Result<Step, AuthError> {
    let change = UserChange::from_json(body)?;
    if change.name != name {
        return Err(AuthError::OtherUserName);
    }
    let is_change = !change.grant.is_empty() || !change.revoke.is_empty();
    let has_roles = !change.roles.is_empty();
    if is_change && has_roles {
        return Err(AuthError::RolesAndGrant);
    }
    // With roles the request creates a user, even if there is one.
    let existing = if has_roles { None } else { find_user(reader, name) };
    let is_new = existing.is_none();
    let user = match existing {
        Some(user) => user.updated(&change)?,
        None if is_change => return Err(AuthError::UserNotFound(change.name)),
        None if change.password.is_empty() => return Err(AuthError::EmptyPassword(change.name)),
        None => User::new(change.name, String::new(), change.roles),
    };
    // etcd answers 200 to a request with roles.
    let status = if is_new && !has_roles { 201 } else { 200 };
    let reply = Reply::new(status, user.to_json_without_password());
    let mut writes = Writes::new(reader);
    if change.password.is_empty() {
        writes.put_user(&user, is_new);
        return Ok(writes.then(reply));
    }
    Ok(writes.hash(change.password, user, is_new, reply))
}

fn delete_user(reader: &Reader, name: &str) -> Result<Step, AuthError> {
    if name == ROOT && is_enabled(reader) {
        return Err(AuthError::RootUserRequired);
    }
    let mut writes = Writes::new(reader);
    writes.delete_user(name);
    Ok(writes.then(empty()))
}

fn list_roles(reader: &Reader) -> Vec<u8> {
    let names = role_names(reader);
    let roles = names.iter().filter_map(|name| find_role(reader, name));
    object_with_list("roles", roles.map(|role| role.to_json()).collect())
}

fn show_role(reader: &Reader, name: &str) -> Result<Vec<u8>, AuthError> {
    let role = find_role(reader, name).ok_or_else(|| AuthError::RoleNotFound(name.to_owned()))?;
    Ok(role.to_json())
}

fn put_role(reader: &Reader, name: &str, body: &[u8]) -> Result<Step, AuthError> {
    let request = Role::from_json(body)?;
    if request.name != name {
        return Err(AuthError::OtherRoleName);
    }
    let is_new = !request.is_change();
    if !is_new && !request.permissions.is_empty() {
        return Err(AuthError::PermissionsAndGrant);
    }
    if name == ROOT {
        return Err(AuthError::RootRole);
    }
    let role = if is_new {
        request
    } else {
        let role = find_role(reader, name);
        role.ok_or_else(|| AuthError::RoleNotFound(name.to_owned()))?.updated(&request)?
    };
    let mut writes = Writes::new(reader);
    writes.put_role(&role, is_new);
    Ok(writes.then(Reply::new(if is_new { 201 } else { 200 }, role.to_json())))
}

fn delete_role(reader: &Reader, name: &str) -> Result<Step, AuthError> {
    if name == ROOT {
        return Err(AuthError::RootRole);
    }
    let mut writes = Writes::new(reader);
    writes.delete_role(name);
    Ok(writes.then(empty()))
}

fn object_with_list(name: &str, items: Vec<Vec<u8>>) -> Vec<u8> {
    let mut out = vec![b'{'];
    if items.is_empty() {
        json::write_number(&mut out, name, "null");
    } else {
        write_list(name, items, &mut out);
    }
    out.push(b'}');
    out
}

/// Appends a list of JSON documents as a member of an object.
fn write_list(name: &str, items: Vec<Vec<u8>>, out: &mut Vec<u8>) {
    json::write_name(out, name);
    out.push(b'[');
    out.extend(items.join(&b','));
    out.push(b']');
}
