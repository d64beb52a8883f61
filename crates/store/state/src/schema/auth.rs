//! The buckets `auth` (whether auth is enabled, auth revision), `authUsers` and `authRoles`.
//!
//! etcd up to 3.6 accepts names that are not UTF-8. They are read as
//! [escaped](pintle_proto::byte_text) texts, and written like that: a valid name may have the same
//! text, and etcd 3.7 cannot read the bytes.

use bytes::Bytes;
use pintle_mvcc::Bucket;
use pintle_proto::authpb::{Role, User};
use pintle_proto::{Message, byte_text};

use super::{RecordWrite, keys, read_u64, record_error};
use crate::Error;

pub(crate) fn auth_enabled(enabled: bool) -> RecordWrite {
    let value = Bytes::from_static(if enabled { &[1] } else { &[0] });
    RecordWrite::put(Bucket::Auth, Bytes::from_static(keys::AUTH_ENABLED), value)
}

pub(crate) fn auth_revision(revision: u64) -> RecordWrite {
    let value = Bytes::copy_from_slice(&revision.to_be_bytes());
    RecordWrite::put(Bucket::Auth, Bytes::from_static(keys::AUTH_REVISION), value)
}

pub(crate) fn user_put(user: &User) -> RecordWrite {
    RecordWrite::put(Bucket::AuthUsers, user.name.clone(), user.encode_to_vec())
}

pub(crate) fn user_deleted(name: &str) -> RecordWrite {
    RecordWrite::delete(Bucket::AuthUsers, name.to_owned())
}

pub(crate) fn role_put(role: &Role) -> RecordWrite {
    RecordWrite::put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec())
}

pub(crate) fn role_deleted(name: &str) -> RecordWrite {
    RecordWrite::delete(Bucket::AuthRoles, name.to_owned())
}

/// Returns the deletion of the record that a change replaces, if etcd may have stored that under
/// the unescaped name.
pub(crate) fn unescaped_record_deleted(change: &RecordWrite) -> Option<RecordWrite> {
    let unescaped = byte_text::to_field(str::from_utf8(&change.key).ok()?);
    (*unescaped != *change.key).then(|| RecordWrite::delete(change.bucket, unescaped.into_owned()))
}

fn name_in_memory(stored: &[u8]) -> Bytes {
    byte_text::from_field(stored).into_owned().into()
}

/// As in etcd, auth is enabled only if the value is the single byte 1.
pub(crate) fn read_auth_enabled(value: &[u8]) -> bool {
    value == [1]
}

pub(crate) fn read_auth_revision(value: &[u8]) -> Result<u64, Error> {
    read_u64(Bucket::Auth, keys::AUTH_REVISION, value)
}

pub(crate) fn read_user(key: &[u8], value: &[u8]) -> Result<User, Error> {
    let user = pintle_proto::stored::decode_user(value);
    let mut user = user.map_err(|error| record_error(Bucket::AuthUsers, key, error))?;
    user.name = name_in_memory(&user.name);
    user.roles.sort_unstable();
    Ok(user)
}

pub(crate) fn read_role(key: &[u8], value: &[u8]) -> Result<Role, Error> {
    let role = Role::decode(value).map_err(|error| record_error(Bucket::AuthRoles, key, error))?;
    Ok(Role { name: name_in_memory(&role.name), ..role })
}

#[cfg(test)]
mod tests {
    use pintle_proto::authpb::{Permission, UserAddOptions};

    use super::*;

    #[test]
    fn users_and_roles_are_stored_as_etcd_does() {
        let user = User {
            name: Bytes::from_static(b"bob"),
            roles: vec!["r1".into()],
            options: Some(UserAddOptions { no_password: true }),
            ..User::default()
        };
        let record = user_put(&user);
        let value = record.value.expect("a put");
        assert_eq!(value.as_ref(), b"\x0a\x03bob\x1a\x02r1\x22\x02\x08\x01");
        assert_eq!(read_user(&record.key, &value).expect("decodes its own encoding"), user);
        let permission = Permission {
            perm_type: 2,
            key: Bytes::from_static(b"foo"),
            range_end: Bytes::from_static(b"zoo"),
        };
        let role = Role { name: Bytes::from_static(b"r1"), key_permission: vec![permission] };
        let value = role_put(&role).value.expect("a put");
        assert_eq!(value.as_ref(), b"\x0a\x02r1\x12\x0c\x08\x02\x12\x03foo\x1a\x03zoo");
        assert_eq!(read_role(b"r1", &value).expect("decodes its own encoding"), role);
        assert_eq!(user_deleted("bob").key, record.key);
        assert_eq!(role_deleted("r1").key.as_ref(), b"r1");
    }

    #[test]
    fn default_user_options_are_encoded_as_an_empty_message() {
        let user = User { options: Some(UserAddOptions::default()), ..User::default() };
        assert_eq!(user_put(&user).value, Some(Bytes::from_static(b"\x22\x00")));
    }

    #[test]
    fn auth_is_enabled_only_by_the_byte_1() {
        assert!(read_auth_enabled(&[1]));
        for off in [&[][..], &[0], &[2], &[1, 0]] {
            assert!(!read_auth_enabled(off));
        }
        assert_eq!(auth_enabled(true).value, Some(Bytes::from_static(&[1])));
        let revision = auth_revision(13).value.expect("a put");
        assert_eq!(read_auth_revision(&revision).expect("decodes its own encoding"), 13);
    }
}
