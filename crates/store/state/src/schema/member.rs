//! The buckets `members` and `members_removed`. The key is the member id in hexadecimal. The value
//! is the member as JSON, or the word `removed`.

use bytes::Bytes;
use pintle_mvcc::Bucket;

use super::{RecordWrite, record_error, utf8};
use crate::members::Member;
use crate::{Error, MemberId};

pub(crate) fn member_put(member: &Member) -> RecordWrite {
    RecordWrite::put(Bucket::Members, member.id.to_string(), member.to_json())
}

pub(crate) fn member_deleted(id: MemberId) -> RecordWrite {
    RecordWrite::delete(Bucket::Members, id.to_string())
}

pub(crate) fn removed_member_put(id: MemberId) -> RecordWrite {
    RecordWrite::put(Bucket::MembersRemoved, id.to_string(), Bytes::from_static(b"removed"))
}

pub(crate) fn removed_member_deleted(id: MemberId) -> RecordWrite {
    RecordWrite::delete(Bucket::MembersRemoved, id.to_string())
}

pub(crate) fn read_member(key: &[u8], value: &[u8]) -> Result<Member, Error> {
    let id = read_id(Bucket::Members, key)?;
    let member =
        Member::from_json(value).map_err(|error| record_error(Bucket::Members, key, error))?;
    if member.id != id && member.id != MemberId(0) {
        return Err(record_error(Bucket::Members, key, "the record has the id of another member"));
    }
    Ok(Member { id, ..member })
}

pub(crate) fn read_removed_member(key: &[u8]) -> Result<MemberId, Error> {
    read_id(Bucket::MembersRemoved, key)
}

fn read_id(bucket: Bucket, key: &[u8]) -> Result<MemberId, Error> {
    let parsed = utf8(key).and_then(|hex| hex.parse().ok());
    parsed.ok_or_else(|| record_error(bucket, key, "not a member id"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_keys_are_unpadded_hex() {
        let member = Member {
            id: MemberId(0xabc),
            peer_urls: vec!["http://a:1".into()],
            ..Member::default()
        };
        let record = member_put(&member);
        assert_eq!(record.key.as_ref(), b"abc");
        let value = record.value.expect("a put");
        assert_eq!(value.as_ref(), br#"{"id":2748,"peerURLs":["http://a:1"]}"#);
        assert_eq!(read_member(&record.key, &value).expect("decodes its own encoding"), member);
        assert_eq!(removed_member_put(member.id).value, Some(Bytes::from_static(b"removed")));
        assert_eq!(read_removed_member(b"abc").expect("an id"), member.id);
        assert_eq!(member_deleted(member.id).key, record.key);
    }

    #[test]
    fn rejects_member_records_with_a_wrong_id() {
        assert!(read_member(b"xyz", b"{}").is_err());
        assert!(read_member(b"1", br#"{"id":2}"#).is_err());
        assert!(read_member(b"1", b"").is_err());
        assert!(read_removed_member(b"").is_err());
    }
}
