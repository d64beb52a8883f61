//! Keeps tokens and plain passwords, which the log of a member has, out of backups.

use bytes::Bytes;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader};
use pintle_state::Auth;
use prost::encoding::{DecodeContext, decode_key, skip_field};

/// The fields of `InternalRaftRequest` that log in, add a user, and change a password.
const SECRET_FIELDS: [u32; 3] = [1012, 1100, 1103];

/// Returns the data of an entry with the same effect as this one, if this one has a secret. `auth`
/// has the users after the entry, and `has_changed` is whether the entry has changed them.
pub(crate) fn without_secrets(data: &Bytes, auth: &Auth, has_changed: bool) -> Option<Bytes> {
    if !has_secret_field(data) {
        return None;
    }
    let mut request = pintle_proto::stored::decode_request(data).ok()?;
    let (name, password, hash) =
        match (&mut request.auth_user_add, &mut request.auth_user_change_password) {
            (Some(add), _) if has_changed => {
                (&add.name, &mut add.password, &mut add.hashed_password)
            }
            (_, Some(new)) if has_changed => {
                (&new.name, &mut new.password, &mut new.hashed_password)
            }
            _ => {
                return Some(without_effect(request.header.map_or(request.id, |header| header.id)));
            }
        };
    let mut stored = Vec::new();
    pintle_proto::json::encode_base64(&auth.stored_password(name), &mut stored);
    (*password, *hash) = (String::new(), String::from_utf8_lossy(&stored).into_owned());
    Some(request.encode_to_vec().into())
}

/// Returns a request that changes nothing. It keeps the id, by which the logs of two members are
/// matched.
fn without_effect(id: u64) -> Bytes {
    let header = Some(RequestHeader { id, ..RequestHeader::default() });
    let lease_revoke = Some(LeaseRevokeRequest { id: 0 });
    InternalRaftRequest { header, lease_revoke, ..Default::default() }.encode_to_vec().into()
}

/// Looks at the field numbers only, which is much faster than decoding each request.
pub(crate) fn has_secret_field(mut data: &[u8]) -> bool {
    while let Ok((field, kind)) = decode_key(&mut data) {
        if SECRET_FIELDS.contains(&field) {
            return true;
        }
        if skip_field(kind, field, &mut data, DecodeContext::default()).is_err() || data.is_empty()
        {
            break;
        }
    }
    false
}
