//! Comparison of encoded messages with those of etcd, and decoding of invalid ones.

use std::fmt::Debug;

use bytes::Bytes;
use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmType, Compare, InternalRaftRequest, Metadata, PutRequest, RangeResponse,
    Request, RequestHeader, RequestOp, TxnRequest, WatchRequest, WatchResponse, compare,
    request_op,
};
use pintle_proto::leasepb::Lease;
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::{Message, authpb, raftpb, snappb, walpb};
use proptest::prelude::{ProptestConfig, any, prop};

/// Decodes hexadecimal text, ignoring white space.
fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<char> = text.chars().filter(|digit| !digit.is_whitespace()).collect();
    digits
        .chunks(2)
        .map(|pair| u8::from_str_radix(&pair.iter().collect::<String>(), 16).expect("hex digits"))
        .collect()
}

/// Checks that `message` is encoded as `text`, and that `text` is decoded as `message`.
#[track_caller]
fn assert_wire<M: Message + Default + PartialEq + Debug>(message: &M, text: &str) {
    assert_eq!(message.encode_to_vec(), hex(text));
    assert_eq!(M::decode(hex(text).as_slice()).as_ref(), Ok(message));
}

#[test]
fn db_records_have_etcds_encoding() {
    let put = KeyValue {
        key: Bytes::from_static(b"a"),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: Bytes::from_static(b"1"),
        lease: 0,
    };
    assert_wire(&put, "0a0161 1002 1802 2001 2a0131");
    assert_wire(&KeyValue { key: Bytes::from_static(b"a"), ..KeyValue::default() }, "0a0161");

    let lease = Lease { id: 0x0dcd_a1f8_8e22_9009, ttl: 1000, remaining_ttl: 0 };
    assert_wire(&lease, "08 89a08af188bfe8e60d 10 e807");

    let alarm = |member_id, kind: AlarmType| AlarmMember { member_id, alarm: kind.into() };
    assert_wire(&alarm(300, AlarmType::Nospace), "08 ac02 1001");
    assert_wire(&alarm(0, AlarmType::Corrupt), "1002");
}

#[test]
fn users_and_roles_have_etcds_encoding() {
    let mut user = authpb::User {
        name: Bytes::from_static(b"bob"),
        roles: vec!["r1".to_owned()],
        options: Some(authpb::UserAddOptions { no_password: true }),
        ..authpb::User::default()
    };
    assert_wire(&user, "0a03 626f62 1a02 7231 2202 0801");
    // Empty options are encoded, too.
    user.options = Some(authpb::UserAddOptions::default());
    assert_wire(&user, "0a03 626f62 1a02 7231 2200");

    let role = authpb::Role {
        name: Bytes::from_static(b"r1"),
        key_permission: vec![authpb::Permission {
            perm_type: authpb::permission::Type::Readwrite.into(),
            key: Bytes::from_static(b"foo"),
            range_end: Bytes::from_static(b"zoo"),
        }],
    };
    assert_wire(&role, "0a02 7231 120c 0802 1203 666f6f 1a03 7a6f6f");
}

#[test]
fn wal_records_have_etcds_encoding() {
    let metadata =
        Metadata { node_id: Some(0x6183_1347_28c2_0dcd), cluster_id: Some(0xd11f_c824_6bb9_2517) };
    assert_wire(&metadata, "08 cd9b88c6f2e8c4c161 10 97cae4ddc684f28fd101");

    // Explicit zeros are encoded, as in the initial snapshot record and the first crc record.
    let start = walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None };
    assert_wire(&start, "0800 1000");
    assert_wire(&walpb::Record { r#type: Some(4), crc: Some(0), data: None }, "0804 1000");

    let file = snappb::Snapshot { crc: Some(1), data: Some(Bytes::from_static(b"x")) };
    assert_wire(&file, "0801 120178");
}

#[test]
fn absent_fields_read_as_zero() {
    let spelled =
        raftpb::Entry::decode(hex("0800 1001 1802 2200").as_slice()).expect("a valid message");
    let left_out = raftpb::Entry::decode(hex("1001 1802").as_slice()).expect("a valid message");
    assert_ne!(spelled, left_out);
    for entry in [spelled, left_out] {
        assert_eq!(entry.r#type(), raftpb::EntryType::EntryNormal);
        assert_eq!((entry.term(), entry.index(), entry.data()), (1, 2, &[][..]));
    }
}

#[test]
fn voters_are_written_unpacked_and_read_packed_or_unpacked() {
    let state = raftpb::ConfState {
        voters: vec![1, 300],
        auto_leave: Some(false),
        ..raftpb::ConfState::default()
    };
    assert_wire(&state, "0801 08ac02 2800");
    assert_eq!(raftpb::ConfState::decode(hex("0a03 01ac02 2800").as_slice()), Ok(state));
}

#[test]
fn a_put_entry_has_etcds_encoding() {
    let request = InternalRaftRequest {
        put: Some(PutRequest {
            key: Bytes::from_static(b"fromn2"),
            value: Bytes::from_static(b"w"),
            ..PutRequest::default()
        }),
        header: Some(RequestHeader { id: 0xfc0c_a1f8_9487_b005, ..RequestHeader::default() }),
        ..InternalRaftRequest::default()
    };
    // The field number of the header is 100, so it is last.
    assert_wire(&request, "22 0b 0a06 66726f6d6e32 1201 77 a206 0b 08 85e09ea489bfa886fc01");
}

#[test]
fn a_v2_request_can_be_decoded_with_and_without_its_envelope() {
    let old = Request {
        method: Some("PUT".to_owned()),
        path: Some("/0/version".to_owned().into()),
        val: Some("3.5.0".to_owned().into()),
        ..Request::default()
    };
    let wrapped =
        InternalRaftRequest { v2: Some(Box::new(old.clone())), ..InternalRaftRequest::default() };
    let read = InternalRaftRequest::decode(wrapped.encode_to_vec().as_slice());
    assert_eq!(read.map(|request| request.v2), Ok(Some(Box::new(old.clone()))));

    // etcd 3.4 and 3.5 write it without the envelope. It must not be decoded as an envelope.
    let bare = old.encode_to_vec();
    assert_eq!(Request::decode(bare.as_slice()), Ok(old));
    assert!(InternalRaftRequest::decode(bare.as_slice()).is_err());
}

#[test]
fn client_messages_have_the_official_field_numbers() {
    let compare = Compare {
        range_end: Bytes::from_static(b"z"),
        target_union: Some(compare::TargetUnion::Lease(7)),
        ..Compare::default()
    };
    assert_wire(&compare, "4007 8204 017a");
    let events = WatchResponse { events: vec![Default::default()], ..WatchResponse::default() };
    assert_wire(&events, "5a00");
    let unset = WatchRequest { request_union: None };
    assert_wire(&unset, "");
}

#[test]
fn an_unknown_enum_number_survives_a_round_trip() {
    let wire = hex("3063");
    let range =
        pintle_proto::etcdserverpb::RangeRequest::decode(wire.as_slice()).expect("a valid message");
    assert_eq!(range.sort_target, 0x63);
    assert_eq!(range.encode_to_vec(), wire);
}

#[test]
fn an_unknown_field_is_skipped() {
    let read =
        KeyValue::decode(hex("0a0161 fa7f 03 010203 2001").as_slice()).expect("a valid message");
    assert_eq!((&read.key[..], read.version), (&b"a"[..], 1));
}

#[test]
fn decoded_bytes_share_the_memory_of_the_input() {
    let value = Bytes::from(vec![7; 4096]);
    let put = PutRequest { key: Bytes::from_static(b"k"), value, ..PutRequest::default() };
    let wire = Bytes::from(put.encode_to_vec());
    let read = PutRequest::decode(wire.clone()).expect("a valid message");
    assert!(wire.as_ptr_range().contains(&read.value.as_ptr()));
}

#[test]
fn a_truncated_message_is_an_error() {
    let wire = hex("12 09 0a0161 1002 1802 2001");
    assert!(RangeResponse::decode(wire.as_slice()).is_ok());
    for length in 1..wire.len() {
        assert!(RangeResponse::decode(&wire[..length]).is_err(), "cut at {length}");
    }
}

/// These requests are moved through queues for every write, so their size matters.
#[test]
fn internal_raft_requests_stay_small() {
    assert!(size_of::<InternalRaftRequest>() <= 576, "{}", size_of::<InternalRaftRequest>());
}

#[test]
fn txns_are_decoded_as_deep_as_etcd_reads_them_from_its_log() {
    let wrap = |txn| {
        let op = RequestOp { request: Some(request_op::Request::RequestTxn(txn)) };
        TxnRequest { success: vec![op], ..TxnRequest::default() }
    };
    let deepest = (1..pintle_proto::MAX_TXN_LEVELS).fold(TxnRequest::default(), |txn, _| wrap(txn));
    let wire = deepest.encode_to_vec();
    let error = TxnRequest::decode(&*wrap(deepest.clone()).encode_to_vec()).err();
    assert!(error.expect("one level too many").to_string().len() < 200);
    assert!(TxnRequest::decode(&*wire).is_ok_and(|decoded| decoded == deepest));
}

/// Checks that a message is unchanged after encoding and decoding, if `wire` can be decoded at all.
fn assert_round_trip<M: Message + Default + PartialEq>(wire: &Bytes) {
    if let Ok(message) = M::decode(wire.clone()) {
        let written = message.encode_to_vec();
        assert_eq!(written.len(), message.encoded_len());
        assert!(M::decode(written.as_slice()).is_ok_and(|again| again == message));
    }
}

proptest::proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// The messages are random but plausible: small field numbers, some of them nested.
    #[test]
    fn arbitrary_messages_never_panic(
        fields in prop::collection::vec(
            (1u8..16, 0u8..6, prop::collection::vec(any::<u8>(), 0..9)),
            0..12,
        ),
    ) {
        let mut wire = Vec::new();
        for (number, kind, content) in fields {
            wire.push(number << 3 | kind);
            if kind == 2 {
                wire.push(content.len() as u8);
            }
            wire.extend(content);
        }
        let wire = Bytes::from(wire);
        for assert_round_trip in [
            assert_round_trip::<InternalRaftRequest>,
            assert_round_trip::<Request>,
            assert_round_trip::<TxnRequest>,
            assert_round_trip::<WatchRequest>,
            assert_round_trip::<KeyValue>,
            assert_round_trip::<raftpb::Message>,
            assert_round_trip::<raftpb::ConfChange>,
            assert_round_trip::<raftpb::Snapshot>,
            assert_round_trip::<walpb::Record>,
            assert_round_trip::<walpb::Snapshot>,
            assert_round_trip::<snappb::Snapshot>,
        ] {
            assert_round_trip(&wire);
        }
    }
}
