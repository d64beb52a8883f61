//! The user, role, member or lease that a call changes. They are taken from the request, so the
//! line of a refused call has them too.

use bytes::Bytes;
use pintle_proto::{Message, etcdserverpb as pb};
use serde_json::{Value, json};

use super::{KeyRange, printable};

/// The name and the content of a field of a line.
type Field = (&'static str, Value);

/// Formats an id as `lease list` does. As a number, it would be too large for many readers of JSON.
pub(super) fn lease_id(id: i64) -> Value {
    json!(format!("{id:016x}"))
}

/// Formats an id as `member list` does.
pub(super) fn member_id(id: u64) -> Value {
    json!(format!("{id:x}"))
}

/// Returns the fields that name the targets of a call.
pub(super) fn of_call(service: &str, method: &str, request: &Bytes) -> Vec<Field> {
    let field = match service {
        "v2.users" => "target_user",
        "v2.roles" => "target_role",
        "v2.members" => "target_member",
        _ => return of_rpc(method, request),
    };
    let name = request.strip_prefix(b"/").filter(|_| matches!(method, "PUT" | "DELETE"));
    Vec::from_iter(name.map(|name| (field, json!(printable(name)))))
}

fn of_rpc(method: &str, request: &Bytes) -> Vec<Field> {
    fn read<M: Message + Default>(
        request: &Bytes,
        fields: impl FnOnce(M) -> Vec<Field>,
    ) -> Vec<Field> {
        M::decode(request.clone()).map(fields).unwrap_or_default()
    }
    let user = |name: &str| ("target_user", json!(printable(name.as_bytes())));
    let role = |name: &str| ("target_role", json!(printable(name.as_bytes())));
    let member = |id| vec![("target_member", member_id(id))];
    let keys = |key: &Bytes, end: &Bytes| ("permission_keys", KeyRange::new(key, end).to_json());
    match method {
        "UserAdd" => read(request, |it: pb::AuthUserAddRequest| vec![user(&it.name)]),
        "UserDelete" => read(request, |it: pb::AuthUserDeleteRequest| vec![user(&it.name)]),
        "UserChangePassword" => {
            read(request, |it: pb::AuthUserChangePasswordRequest| vec![user(&it.name)])
        }
        "UserGrantRole" => {
            read(request, |it: pb::AuthUserGrantRoleRequest| vec![user(&it.user), role(&it.role)])
        }
        "UserRevokeRole" => {
            read(request, |it: pb::AuthUserRevokeRoleRequest| vec![user(&it.name), role(&it.role)])
        }
        "RoleAdd" => read(request, |it: pb::AuthRoleAddRequest| vec![role(&it.name)]),
        "RoleDelete" => read(request, |it: pb::AuthRoleDeleteRequest| vec![role(&it.role)]),
        "RoleGrantPermission" => read(request, |it: pb::AuthRoleGrantPermissionRequest| {
            let granted = it.perm.unwrap_or_default();
            let kind = ("permission", json!(granted.perm_type().as_str_name()));
            vec![role(&it.name), kind, keys(&granted.key, &granted.range_end)]
        }),
        "RoleRevokePermission" => read(request, |it: pb::AuthRoleRevokePermissionRequest| {
            vec![role(&it.role), keys(&it.key, &it.range_end)]
        }),
        "MemberRemove" => read(request, |it: pb::MemberRemoveRequest| member(it.id)),
        "MemberUpdate" => read(request, |it: pb::MemberUpdateRequest| member(it.id)),
        "MemberPromote" => read(request, |it: pb::MemberPromoteRequest| member(it.id)),
        "MoveLeader" => read(request, |it: pb::MoveLeaderRequest| member(it.target_id)),
        "LeaseRevoke" => {
            read(request, |it: pb::LeaseRevokeRequest| vec![("lease", lease_id(it.id))])
        }
        _ => Vec::new(),
    }
}
