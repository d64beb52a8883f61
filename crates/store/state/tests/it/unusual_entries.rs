//! Entries that some version of etcd commits, although no usual client makes them.

use bytes::Bytes;
use pintle_mvcc::Bucket;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthUserAddRequest, InternalRaftRequest, TxnRequest,
};
use pintle_state::{AuthReply, EntryRequest, MAX_NAME_BYTES, Options, Outcome, Rejected, Reply};
use prost::encoding::encode_varint;

use crate::helpers::{
    Machine, compact_request, delete_op, put, put_op, put_request, run_compaction, txn_request,
};

// Fields of an entry.
const PUT: u64 = 4;
const TXN: u64 = 6;
const HEADER: u64 = 100;
const AUTH_ENABLE: u64 = 1000;
const USER_ADD: u64 = 1100;
const USER_DELETE: u64 = 1101;
const USER_GET: u64 = 1102;
const USER_GRANT_ROLE: u64 = 1104;
const ROLE_ADD: u64 = 1200;

/// Returns the tag and the length of a field with a string or a message.
fn head(number: u64, length: usize) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint((number << 3) | 2, &mut out);
    encode_varint(length as u64, &mut out);
    out
}

fn field(number: u64, content: &[u8]) -> Vec<u8> {
    [&head(number, content.len()), content].concat()
}

fn apply(machine: &mut Machine, entry: Vec<u8>) -> Outcome {
    match EntryRequest::read(&entry.into()).expect("the entry can be read") {
        EntryRequest::Request(request) => machine.outcome(&request),
        _ => panic!("not a v3 request"),
    }
}

fn enable_auth(machine: &mut Machine) {
    let root = field(1, b"root");
    let grant = [root.clone(), field(2, b"root")].concat();
    for entry in [field(USER_ADD, &root), field(USER_GRANT_ROLE, &grant), field(AUTH_ENABLE, b"")] {
        apply(machine, entry).expect("the request is valid");
    }
}

#[test]
fn a_txn_of_any_depth_is_applied() {
    // The second put has a field with a wrong wire type, so that its entry is rewritten.
    for extra in [Vec::new(), field(3, b"x")] {
        let put = [put("k", "v").encode_to_vec(), extra].concat();
        // The parts of the entry from the inside out. An operation has the put in field 2.
        let mut parts = vec![field(2, &field(2, &put))];
        let mut length = parts[0].len();
        for number in std::iter::repeat_n([4, 2], 100_000).flatten().chain([TXN]) {
            parts.push(head(number, length));
            length += parts[parts.len() - 1].len();
        }
        parts.push(field(HEADER, &[&field(2, b"root")[..], b"\x18\x7f"].concat()));
        parts.reverse();
        let mut machine = Machine::new();
        enable_auth(&mut machine);
        assert!(apply(&mut machine, parts.concat()).is_ok());
        assert_eq!(machine.rows(), ["k=v 2/2/1/0"]);
    }
}

#[test]
fn fields_that_go_takes_for_unknown_ones_are_skipped() {
    let deep_groups = [b"\x7b".repeat(5000), b"\x7c".repeat(5000)].concat();
    let unknown: [&[u8]; 7] = [
        // The lease as a string, and the value as a number.
        b"\x1a\x01x",
        b"\x10\x01",
        &deep_groups,
        // A group with a value in it, and with the end of another group.
        b"\x7b\x12\x01x\x74",
        b"\x7b\x00\x00\x7c",
        // A number and a field number with too many bits.
        b"\x78\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
        b"\xf8\x80\x80\x80\x80\x01\x01",
    ];
    for extra in unknown {
        let mut machine = Machine::new();
        let put = [&put("k", "v").encode_to_vec(), extra].concat();
        apply(&mut machine, field(PUT, &put)).expect("the put is valid");
        assert_eq!(machine.rows(), ["k=v 2/2/1/0"], "{:.60}", extra.escape_ascii().to_string());
    }
}

#[test]
fn names_that_are_not_utf_8_stay_apart_and_are_stored_as_text() {
    let mut machine = Machine::new();
    let names: [&[u8]; 2] = [b"m\xf6ller", b"m\xfcller"];
    for name in names {
        let grant = [field(1, name), field(2, name)].concat();
        for entry in [field(USER_ADD, &field(1, name)), field(ROLE_ADD, &field(1, name))] {
            apply(&mut machine, entry).expect("the name is new");
        }
        apply(&mut machine, field(USER_GRANT_ROLE, &grant)).expect("user and role exist");
    }
    let mut machine = machine.restart(Options::default());
    let record = |machine: &Machine, bucket, name| {
        machine.state.views().backend.get(bucket, name).expect("the db file can be read")
    };
    let stored = ["m\u{10fef6}ller", "m\u{10fefc}ller"].map(str::as_bytes);
    let mut roles = Vec::new();
    for (name, text) in names.into_iter().zip(stored) {
        let user = Bytes::from([field(1, text), field(3, text), field(4, b"")].concat());
        assert_eq!(record(&machine, Bucket::AuthUsers, text), Some(user));
        assert_eq!(record(&machine, Bucket::AuthRoles, text), Some(field(1, text).into()));
        match apply(&mut machine, field(USER_GET, &field(1, name))) {
            Ok(Reply::Auth(AuthReply::UserRoles(granted))) => roles.extend(granted),
            other => panic!("{other:?}"),
        }
    }
    assert!(roles.len() == 2 && roles[0] != roles[1], "{roles:?}");
    // etcd has stored the name with its bytes.
    let (key, value) = (Bytes::from_static(names[0]), field(1, names[0]).into());
    machine.state.views().backend.put(Bucket::AuthUsers, key, value);
    apply(&mut machine, field(USER_DELETE, &field(1, names[0]))).expect("the user exists");
    let exists = |name| record(&machine, Bucket::AuthUsers, name).is_some();
    assert_eq!([names[0], stored[0], stored[1]].map(exists), [false, false, true]);
}

#[test]
fn a_name_that_is_too_long_for_the_db_file_is_rejected() {
    let mut machine = Machine::new();
    let too_long = Some(Rejected::InvalidAuthManagement);
    for (bytes, expected) in [(MAX_NAME_BYTES, None), (MAX_NAME_BYTES + 1, too_long)] {
        let name = "n".repeat(bytes);
        let user = AuthUserAddRequest { name: name.clone(), ..Default::default() };
        let user = InternalRaftRequest { auth_user_add: Some(user.into()), ..Default::default() };
        let role = Some(AuthRoleAddRequest { name }.into());
        let role = InternalRaftRequest { auth_role_add: role, ..Default::default() };
        assert_eq!([user, role].map(|request| machine.outcome(&request).err()), [expected; 2]);
    }
    machine.commit();
}

/// etcd 3.7.1 loses the key.
#[test]
fn a_key_that_one_txn_deletes_and_puts_survives_a_compaction_at_that_revision() {
    let mut machine = Machine::new();
    machine.outcome(&put_request(put("k", "old"))).expect("the put is valid");
    let success = vec![delete_op("a", "\0"), put_op("k", "new")];
    machine.outcome(&txn_request(TxnRequest { success, ..Default::default() })).expect("valid");
    run_compaction(machine.apply(&compact_request(3)).effect);
    assert_eq!(machine.rows(), ["k=new 3/3/1/0"]);
    assert_eq!(machine.restart(Options::default()).rows(), ["k=new 3/3/1/0"]);
}
