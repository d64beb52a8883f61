//! Replies about users, roles and permissions. Pass those to `auth status`, `user list` and
//! `role list` themselves to [`Style::print`](crate::Style::print). For the others there are types
//! with what the reply lacks.

use pintle_proto::Message as _;
use pintle_proto::authpb::Permission;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{
    AuthRoleAddResponse, AuthRoleDeleteResponse, AuthRoleGetResponse,
    AuthRoleGrantPermissionResponse, AuthRoleListResponse, AuthRoleRevokePermissionResponse,
    AuthStatusResponse, AuthUserAddResponse, AuthUserChangePasswordResponse,
    AuthUserDeleteResponse, AuthUserGetResponse, AuthUserGrantRoleResponse, AuthUserListResponse,
    AuthUserRevokeRoleResponse, ResponseHeader,
};
use pintle_proto::prefix_end;

use crate::text::{field, header_fields, quote};
use crate::{Printable, json};

/// The end of a range with all keys from its start on.
const OPEN_END: &[u8] = b"\0";

impl Printable for AuthStatusResponse {
    fn simple(&self, _hex: bool) -> String {
        format!("Authentication Status: {}\nAuthRevision: {}\n", self.enabled, self.auth_revision)
    }

    fn json(&self, _hex: bool) -> String {
        json::line(self)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

impl Printable for AuthUserListResponse {
    fn simple(&self, _hex: bool) -> String {
        self.users.iter().flat_map(|user| [user.as_str(), "\n"]).collect()
    }

    fn json(&self, _hex: bool) -> String {
        json::line(self)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

impl Printable for AuthRoleListResponse {
    fn simple(&self, _hex: bool) -> String {
        self.roles.iter().flat_map(|role| [role.as_str(), "\n"]).collect()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let roles = self.roles.iter().map(|role| format!(" {}", quote(role.as_bytes())));
        Some(header_fields(self.header, hex) + "\"Roles\" :" + &roles.collect::<String>() + "\n")
    }

    fn json(&self, _hex: bool) -> String {
        json::line(self)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

/// The result of `user get`. With `--detail`, etcdctl prints `User: NAME`, and for each role an
/// empty line and a [`RoleGet`].
#[derive(Debug, Clone, PartialEq)]
pub struct UserGet {
    /// The name of the user.
    pub user: String,
    /// The server's reply.
    pub reply: AuthUserGetResponse,
}

impl Printable for UserGet {
    fn simple(&self, _hex: bool) -> String {
        let roles = self.reply.roles.iter().flat_map(|role| [" ", role.as_str()]);
        format!("User: {}\nRoles:{}\n", self.user, roles.collect::<String>())
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply.encode_to_vec())
    }
}

/// The result of `role get`.
#[derive(Debug, Clone, PartialEq)]
pub struct RoleGet {
    /// The name of the role.
    pub role: String,
    /// The server's reply.
    pub reply: AuthRoleGetResponse,
}

impl Printable for RoleGet {
    fn simple(&self, hex: bool) -> String {
        String::from_utf8_lossy(&self.simple_bytes(hex)).into_owned()
    }

    fn simple_bytes(&self, _hex: bool) -> Vec<u8> {
        let mut out = format!("Role {}\n", self.role).into_bytes();
        for (title, only) in [("KV Read:\n", Type::Read), ("KV Write:\n", Type::Write)] {
            out.extend_from_slice(title.as_bytes());
            if self.role == "root" && self.reply.perm.is_empty() {
                out.extend_from_slice(b"\t[, <open ended>\n");
            }
            let allows = |permission: &&Permission| {
                [only as i32, Type::Readwrite as i32].contains(&permission.perm_type)
            };
            self.reply.perm.iter().filter(allows).for_each(|permission| {
                out.push(b'\t');
                push_permission(&mut out, permission);
                out.push(b'\n');
            });
        }
        out
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = header_fields(self.reply.header, hex);
        for permission in &self.reply.perm {
            let kind = Type::try_from(permission.perm_type).map_or_else(
                |_| permission.perm_type.to_string(),
                |kind| kind.as_str_name().into(),
            );
            // etcdctl prints two spaces here.
            field(&mut out, "PermType", format_args!(" {kind}"));
            field(&mut out, "Key", quote(&permission.key));
            field(&mut out, "RangeEnd", quote(&permission.range_end));
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply.encode_to_vec())
    }
}

/// The result of a command that changes a user or a role. The reply has only a header.
#[derive(Debug, Clone, PartialEq)]
pub struct AuthChange {
    /// The line of plain text.
    text: Vec<u8>,
    header: Option<ResponseHeader>,
}

impl AuthChange {
    /// Creates the result of `user add`.
    pub fn user_added(user: &str, reply: AuthUserAddResponse) -> Self {
        Self::new(format!("User {user} created"), reply.header)
    }

    /// Creates the result of `user delete`.
    pub fn user_deleted(user: &str, reply: AuthUserDeleteResponse) -> Self {
        Self::new(format!("User {user} deleted"), reply.header)
    }

    /// Creates the result of `user passwd`.
    pub fn password_changed(reply: AuthUserChangePasswordResponse) -> Self {
        Self::new("Password updated", reply.header)
    }

    /// Creates the result of `user grant-role`.
    pub fn role_granted(user: &str, role: &str, reply: AuthUserGrantRoleResponse) -> Self {
        Self::new(format!("Role {role} is granted to user {user}"), reply.header)
    }

    /// Creates the result of `user revoke-role`.
    pub fn role_revoked(user: &str, role: &str, reply: AuthUserRevokeRoleResponse) -> Self {
        Self::new(format!("Role {role} is revoked from user {user}"), reply.header)
    }

    /// Creates the result of `role add`.
    pub fn role_added(role: &str, reply: AuthRoleAddResponse) -> Self {
        Self::new(format!("Role {role} created"), reply.header)
    }

    /// Creates the result of `role delete`.
    pub fn role_deleted(role: &str, reply: AuthRoleDeleteResponse) -> Self {
        Self::new(format!("Role {role} deleted"), reply.header)
    }

    /// Creates the result of `role grant-permission`.
    pub fn permission_granted(role: &str, reply: AuthRoleGrantPermissionResponse) -> Self {
        Self::new(format!("Role {role} updated"), reply.header)
    }

    /// Creates the result of `role revoke-permission`. `key` is as given; `range_end` is that of
    /// the request.
    pub fn permission_revoked(
        role: &str,
        key: &[u8],
        range_end: &[u8],
        reply: AuthRoleRevokePermissionResponse,
    ) -> Self {
        let mut text = b"Permission of ".to_vec();
        if range_end.is_empty() {
            text.extend_from_slice(b"key ");
            text.extend_from_slice(key);
        } else {
            text.extend_from_slice(b"range ");
            push_range(&mut text, key, range_end);
        }
        text.extend_from_slice(format!(" is revoked from role {role}").as_bytes());
        Self::new(text, reply.header)
    }

    fn new(text: impl Into<Vec<u8>>, header: Option<ResponseHeader>) -> Self {
        let mut text = text.into();
        text.push(b'\n');
        Self { text, header }
    }

    /// Returns one of the replies. They are encoded in the same way.
    fn reply(&self) -> AuthUserAddResponse {
        AuthUserAddResponse { header: self.header }
    }
}

impl Printable for AuthChange {
    fn simple(&self, _hex: bool) -> String {
        String::from_utf8_lossy(&self.text).into_owned()
    }

    fn simple_bytes(&self, _hex: bool) -> Vec<u8> {
        self.text.clone()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        Some(header_fields(self.header, hex))
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply())
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.reply().encode_to_vec())
    }
}

/// Appends the keys of a permission: `a`, `[a, c)`, `[a, b) (prefix a)` or `[a, <open ended>`.
fn push_permission(out: &mut Vec<u8>, permission: &Permission) {
    let Permission { key, range_end, .. } = permission;
    if range_end.is_empty() {
        out.extend_from_slice(key);
        return;
    }
    push_range(out, key, range_end);
    if !key.is_empty() && prefix_end(key) == *range_end {
        out.extend_from_slice(b" (prefix ");
        out.extend_from_slice(key);
        out.push(b')');
    }
}

/// Appends `[a, c)` or `[a, <open ended>`.
fn push_range(out: &mut Vec<u8>, key: &[u8], range_end: &[u8]) {
    out.push(b'[');
    out.extend_from_slice(key);
    out.extend_from_slice(b", ");
    if range_end == OPEN_END {
        out.extend_from_slice(b"<open ended>");
    } else {
        out.extend_from_slice(range_end);
        out.push(b')');
    }
}

#[cfg(test)]
mod tests;
