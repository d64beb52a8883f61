//! The text of records.

use pintle_mvcc::{KvFields, RecordKey};
use pintle_print::text;
use pintle_proto::authpb::{Role, User, permission};
use pintle_proto::{Message as _, leasepb};

/// Returns key and value as quoted texts.
pub(super) fn quote(key: &[u8], value: &[u8]) -> String {
    format!("key={}, value={}", text::quote(key), text::quote(value))
}

/// Returns the text of a record of a known bucket, or `None` if it cannot be decoded.
pub(super) fn decode(bucket: &str, key: &[u8], value: &[u8]) -> Option<String> {
    let number = || value.try_into().ok().map(u64::from_be_bytes);
    let name = text::quote(key);
    match (bucket, key) {
        ("key", _) => change(key, value),
        ("lease", _) => {
            let id = u64::from_be_bytes(key.try_into().ok()?);
            let leasepb::Lease { ttl, remaining_ttl, .. } = leasepb::Lease::decode(value).ok()?;
            Some(format!("lease ID={id:016x}, TTL={ttl}s, remaining TTL={remaining_ttl}s"))
        }
        ("auth", b"authRevision") | ("meta", b"consistent_index" | b"term") => {
            Some(format!("key={name}, value={}", number()?))
        }
        ("auth", _) => {
            let bytes: Vec<_> = value.iter().map(ToString::to_string).collect();
            Some(format!("key={name}, value=[{}]", bytes.join(" ")))
        }
        ("authRoles", _) => role(&Role::decode(value).ok()?),
        ("authUsers", _) => Some(user(&pintle_proto::stored::decode_user(value).ok()?)),
        ("meta", b"scheduledCompactRev" | b"finishedCompactRev") => {
            let revision = RecordKey::parse(value).ok()?.revision;
            Some(format!("key={name}, value={{{} {}}}", revision.main, revision.sub))
        }
        _ => None,
    }
}

/// Returns the text of a record in the bucket `key`, which is a change of a key.
pub(super) fn change(key: &[u8], value: &[u8]) -> Option<String> {
    let RecordKey { revision, tombstone } = RecordKey::parse(key).ok()?;
    let kv = KvFields::parse(value).ok()?;
    let (main, sub) = (revision.main, revision.sub);
    let (key, value) = (text::quote(kv.key), text::quote(kv.value));
    let (created, modified, version) = (kv.create_revision, kv.mod_revision, kv.version);
    Some(format!(
        "rev={{Revision:{{Main:{main} Sub:{sub}}} tombstone:{tombstone}}}, value=[key {key} | val \
         {value} | created {created} | mod {modified} | ver {version}]"
    ))
}

fn role(role: &Role) -> Option<String> {
    let mut permissions = Vec::new();
    for permission in &role.key_permission {
        let mut fields = Vec::new();
        if permission.perm_type != 0 {
            let kind = permission::Type::try_from(permission.perm_type).ok()?;
            fields.push(format!("permType:{}", kind.as_str_name()));
        }
        for (name, key) in [("key", &permission.key), ("range_end", &permission.range_end)] {
            if !key.is_empty() {
                fields.push(format!("{name}:{}", text::quote(key)));
            }
        }
        permissions.push(fields.join(" "));
    }
    let name = text::quote(&role.name);
    Some(format!("role={name}, keyPermission=[{}]", permissions.join(" ")))
}

fn user(user: &User) -> String {
    let roles: Vec<_> = user.roles.iter().map(|role| text::quote(role.as_bytes())).collect();
    let option = match &user.options {
        None => "<nil>",
        Some(options) if options.no_password => "no_password:true",
        Some(_) => "",
    };
    format!("user={}, roles=[{}], option={option}", text::quote(&user.name), roles.join(" "))
}
