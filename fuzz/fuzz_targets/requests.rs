//! Decodes all messages from clients, peers and the log. The first byte selects the type.
#![no_main]

use fuzz::take_byte;
use libfuzzer_sys::fuzz_target;
use pintle_proto::Message;
use pintle_proto::etcdserverpb as pb;

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let checks: &[fn(&[u8])] = &[
        check_round_trip::<pb::RangeRequest>,
        check_round_trip::<pb::PutRequest>,
        check_round_trip::<pb::DeleteRangeRequest>,
        check_round_trip::<pb::TxnRequest>,
        check_round_trip::<pb::CompactionRequest>,
        check_round_trip::<pb::WatchRequest>,
        check_round_trip::<pb::LeaseGrantRequest>,
        check_round_trip::<pb::LeaseRevokeRequest>,
        check_round_trip::<pb::LeaseKeepAliveRequest>,
        check_round_trip::<pb::LeaseTimeToLiveRequest>,
        check_round_trip::<pb::MemberListRequest>,
        check_round_trip::<pb::AlarmRequest>,
        check_round_trip::<pb::HashKvRequest>,
        check_round_trip::<pb::MoveLeaderRequest>,
        check_round_trip::<pb::InternalRaftRequest>,
        check_round_trip::<pb::Metadata>,
        check_round_trip::<pb::Request>,
        check_round_trip::<pintle_proto::health::HealthCheckRequest>,
        check_round_trip::<pintle_proto::raftpb::Entry>,
        check_round_trip::<pintle_proto::raftpb::HardState>,
        check_round_trip::<pintle_proto::raftpb::ConfChange>,
        check_round_trip::<pintle_proto::raftpb::Snapshot>,
        check_round_trip::<pintle_proto::raftpb::Message>,
        check_round_trip::<pintle_proto::authpb::User>,
        check_round_trip::<pintle_proto::authpb::Role>,
        check_round_trip::<pintle_proto::leasepb::Lease>,
    ];
    checks[usize::from(take_byte(&mut rest)) % checks.len()](rest);
});

/// Checks that a decoded message is unchanged, byte for byte, after it is encoded and decoded
/// again.
fn check_round_trip<M: Message + Default + PartialEq + std::fmt::Debug>(data: &[u8]) {
    let Ok(message) = M::decode(data) else { return };
    let encoded = message.encode_to_vec();
    assert_eq!(encoded.len(), message.encoded_len());
    let read = M::decode(&encoded[..]).expect("our own encoding is valid");
    assert!(read == message, "{read:?} is not {message:?}");
    assert_eq!(read.encode_to_vec(), encoded);
}
