//! Decoding of log entries, including the v2 requests that etcd up to 3.5 wrote.
//!
//! Up to etcd 3.5 a member publishes its attributes, and the leader sets the cluster version, with
//! a PUT to the v2 store. The v2 request is either the whole entry or a field of an
//! `InternalRaftRequest`. etcd 3.7 stops at such an entry. Here these two requests are converted to
//! the v3 requests that replaced them in 3.6. All other v2 requests are for the key tree of the v2
//! API.

use bytes::{Buf, Bytes};
use pintle_proto::etcdserverpb::{InternalRaftRequest, Request, RequestHeader};
use pintle_proto::membershippb;
use pintle_proto::{DecodeError, Message};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::members::Attributes;
use crate::{MemberId, go_json};

/// The decoded data of a normal entry.
#[derive(Debug, Clone, PartialEq)]
pub enum EntryRequest {
    /// No data: the first entry of a new leader, or a rejected conf change that raft replaced by an
    /// empty entry.
    Empty,
    /// A v3 request.
    Request(Box<InternalRaftRequest>),
    /// A v3 request converted from a v2 request, which etcd 3.7 cannot read.
    FromV2(Box<InternalRaftRequest>),
    /// A request for the key tree of the v2 API.
    V2(Box<Request>),
}

/// The data of an entry cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The data is neither an `InternalRaftRequest` nor a v2 `Request`.
    #[error("not a request: {0}")]
    Decode(#[from] DecodeError),
    /// The published attributes of a member cannot be decoded.
    #[error("cannot decode the attributes that member {0} published: {1}")]
    Attributes(MemberId, String),
}

impl EntryRequest {
    /// Decodes the data of a normal entry. The request shares the memory of `data`.
    pub fn read(data: &Bytes) -> Result<Self, EntryError> {
        if data.is_empty() {
            return Ok(Self::Empty);
        }
        if is_raw_v2_request(data) {
            return convert_v2_request(Request::decode(data.clone())?);
        }
        let request = pintle_proto::stored::decode_request(data)?;
        match request.v2 {
            Some(v2) => convert_v2_request(*v2),
            None => Ok(Self::Request(Box::new(request))),
        }
    }
}

/// Returns whether the data is a v2 `Request` and not an `InternalRaftRequest`. Field 2 is the
/// method in the first and a wrapped v2 request in the second, so it decides. Go writes fields in
/// order: data that starts with a field after the second is no v2 request.
fn is_raw_v2_request(data: &Bytes) -> bool {
    const FIELD_1: u8 = 0x08;
    const FIELD_2: u8 = 0x12;
    matches!(data.first(), Some(&(FIELD_1 | FIELD_2))) && has_v2_method(data.clone()) == Some(true)
}

fn has_v2_method(mut rest: Bytes) -> Option<bool> {
    const METHODS: [&[u8]; 7] = [b"PUT", b"POST", b"DELETE", b"GET", b"QGET", b"SYNC", b"HEAD"];
    while rest.has_remaining() {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        if number == 2 && wire_type == WireType::LengthDelimited {
            let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            return rest.get(..len).map(|method| METHODS.contains(&method));
        }
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    }
    Some(false)
}

/// Converts a request to the v2 request that etcd up to 3.4 needs. Returns `None` for all requests
/// but published member attributes and the cluster version.
pub fn to_v2_request(request: &InternalRaftRequest) -> Option<Request> {
    let id = request.header.as_ref().map_or(request.id, |header| header.id);
    if let Some(set) = &request.cluster_member_attr_set {
        let published = set.member_attributes.clone().unwrap_or_default();
        let attributes = Attributes { name: published.name, client_urls: published.client_urls };
        let path = format!("/0/members/{}/attributes", MemberId(set.member_id));
        Some(v2_put(id, path, go_json::to_string(&attributes)))
    } else {
        let set = request.cluster_version_set.as_ref()?;
        Some(v2_put(id, "/0/version".to_owned(), set.ver.clone()))
    }
}

fn v2_put(id: u64, path: String, val: String) -> Request {
    Request {
        id: Some(id),
        method: Some("PUT".to_owned()),
        path: Some(path.into()),
        val: Some(val.into()),
        ..empty_v2_request()
    }
}

/// Returns a v2 request with the fields that Go always encodes, set to zero.
pub fn empty_v2_request() -> Request {
    Request {
        id: Some(0),
        method: Some(String::new()),
        path: Some(Bytes::new()),
        val: Some(Bytes::new()),
        dir: Some(false),
        prev_value: Some(Bytes::new()),
        prev_index: Some(0),
        expiration: Some(0),
        wait: Some(false),
        since: Some(0),
        recursive: Some(false),
        sorted: Some(false),
        quorum: Some(false),
        time: Some(0),
        stream: Some(false),
        ..Request::default()
    }
}

fn convert_v2_request(request: Request) -> Result<EntryRequest, EntryError> {
    let has_condition = request.prev_exist.is_some()
        || request.prev_index() != 0
        || !request.prev_value().is_empty();
    if request.method() != "PUT" || has_condition {
        return Ok(EntryRequest::V2(Box::new(request)));
    }
    let path = String::from_utf8_lossy(request.path());
    let header = Some(RequestHeader { id: request.id(), ..RequestHeader::default() });
    let mut mapped = InternalRaftRequest { header, ..InternalRaftRequest::default() };
    if let Some(id) = member_id_in_path(&path) {
        let attributes: Attributes = serde_json::from_slice(request.val())
            .map_err(|error| EntryError::Attributes(id, error.to_string()))?;
        let attributes =
            membershippb::Attributes { name: attributes.name, client_urls: attributes.client_urls };
        mapped.cluster_member_attr_set =
            Some(Box::new(membershippb::ClusterMemberAttrSetRequest {
                member_id: id.0,
                member_attributes: Some(attributes),
            }));
    } else if path == "/0/version" {
        let ver = String::from_utf8_lossy(request.val()).into_owned();
        mapped.cluster_version_set = Some(Box::new(membershippb::ClusterVersionSetRequest { ver }));
    } else {
        return Ok(EntryRequest::V2(Box::new(request)));
    }
    Ok(EntryRequest::FromV2(Box::new(mapped)))
}

/// Returns the id in `/0/members/<1 to 16 hex digits>/attributes`.
fn member_id_in_path(path: &str) -> Option<MemberId> {
    let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
    let hex = (1..=16).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if hex { id.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::PutRequest;

    use super::*;

    fn v2(method: &str, path: &str, val: &str) -> Request {
        Request { method: Some(method.into()), ..v2_put(42, path.into(), val.into()) }
    }

    fn read(message: &impl Message) -> EntryRequest {
        EntryRequest::read(&message.encode_to_vec().into()).expect("readable")
    }

    fn request(entry: EntryRequest) -> InternalRaftRequest {
        match entry {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => *request,
            other => panic!("no request: {other:?}"),
        }
    }

    #[test]
    fn decodes_published_member_attributes_raw_and_wrapped() {
        let val = r#"{"name":"n1","clientURLs":["http://127.0.0.1:2379"]}"#;
        let old = v2("PUT", "/0/members/6183134728c20dcd/attributes", val);
        let wrapped = InternalRaftRequest {
            v2: Some(Box::new(old.clone())),
            ..InternalRaftRequest::default()
        };
        for entry in [read(&old), read(&wrapped)] {
            let request = request(entry);
            assert_eq!(request.header.map(|header| header.id), Some(42));
            let set = request.cluster_member_attr_set.expect("attributes");
            assert_eq!(set.member_id, 0x6183_1347_28c2_0dcd);
            let attributes = set.member_attributes.expect("attributes");
            assert_eq!(attributes.name, "n1");
            assert_eq!(attributes.client_urls, ["http://127.0.0.1:2379"]);
        }
    }

    #[test]
    fn decodes_a_cluster_version() {
        let request = request(read(&v2("PUT", "/0/version", "3.5.0")));
        assert_eq!(request.cluster_version_set.map(|set| set.ver), Some("3.5.0".into()));
    }

    #[test]
    fn requests_encoded_for_older_members_are_decoded_unchanged() {
        let val = r#"{"name":"n1","clientURLs":["http://127.0.0.1:2379"]}"#;
        let published = v2("PUT", "/0/members/61/attributes", val);
        for written in [published, v2("PUT", "/0/version", "3.4.0")] {
            assert_eq!(to_v2_request(&request(read(&written))), Some(written));
        }
        assert_eq!(to_v2_request(&InternalRaftRequest::default()), None);
    }

    #[test]
    fn other_v2_requests_are_for_the_key_tree() {
        for (method, path) in [
            ("SYNC", ""),
            ("QGET", "/1/a"),
            ("PUT", "/1/a"),
            ("DELETE", "/0/version"),
            ("PUT", "/0/members/xyz/attributes"),
            ("PUT", "/0/members//attributes"),
            ("PUT", "/0/members/00000000000000001/attributes"),
        ] {
            let request = v2(method, path, "");
            assert_eq!(read(&request), EntryRequest::V2(Box::new(request)));
        }
        let new = Request { prev_exist: Some(false), ..v2("PUT", "/0/version", "3.4.0") };
        assert_eq!(read(&new), EntryRequest::V2(Box::new(new)));
    }

    /// Clients of the v2 API can store any bytes: `curl .../v2/keys/a -d value=%FF`.
    #[test]
    fn v2_requests_need_not_be_utf_8() {
        let request = Request {
            path: Some(Bytes::from_static(b"/1/\xff")),
            prev_value: Some(Bytes::from_static(b"\xfe")),
            val: Some(Bytes::from_static(b"\xff")),
            ..v2("PUT", "", "")
        };
        let expected = EntryRequest::V2(Box::new(request.clone()));
        assert_eq!(read(&request), expected);
        let wrapped = InternalRaftRequest { v2: Some(Box::new(request)), ..Default::default() };
        assert_eq!(read(&wrapped), expected);
    }

    #[test]
    fn decodes_v3_requests_unchanged() {
        assert_eq!(EntryRequest::read(&Bytes::new()), Ok(EntryRequest::Empty));
        // A put written by etcd 3.5.1, and one with the id in the first field, as before 3.1.
        let put = PutRequest {
            key: Bytes::from_static(b"fromn2"),
            value: Bytes::from_static(b"w"),
            ..PutRequest::default()
        };
        let data = b"\x22\x0b\x0a\x06fromn2\x12\x01w\xa2\x06\x0b\x08\x85\xe0\x9e\xa4\x89\
                     \xbf\xa8\x86\xfc\x01";
        let read_put = request(EntryRequest::read(&Bytes::from_static(data)).expect("readable"));
        assert_eq!(read_put.put, Some(put.clone()));
        assert!(read_put.header.is_some_and(|header| header.id != 0));
        let old = InternalRaftRequest { id: 7, put: Some(put), ..InternalRaftRequest::default() };
        assert_eq!(request(read(&old)), old);
    }

    #[test]
    fn rejects_malformed_entries() {
        for data in [&b"\x12\x03PUT\x1a"[..], b"\x08", b"\x22\x05a", b"\xff"] {
            assert!(EntryRequest::read(&Bytes::copy_from_slice(data)).is_err(), "{data:?}");
        }
        let bad = v2("PUT", "/0/members/1/attributes", "{");
        let error = EntryRequest::read(&bad.encode_to_vec().into());
        assert!(matches!(error, Err(EntryError::Attributes(MemberId(1), _))));
    }

    proptest::proptest! {
        #[test]
        fn never_panics_on_random_bytes(data in proptest::collection::vec(0_u8.., 0..200)) {
            drop(EntryRequest::read(&Bytes::from(data)));
        }

        #[test]
        fn never_panics_on_a_damaged_v2_request(at in 0..100_usize, byte in 0_u8..) {
            let val = r#"{"name":"n1","clientURLs":["http://127.0.0.1:2379"]}"#;
            let mut data = v2("PUT", "/0/members/61/attributes", val).encode_to_vec();
            if let Some(place) = data.get_mut(at) {
                *place = byte;
            }
            drop(EntryRequest::read(&Bytes::from(data)));
        }
    }
}
