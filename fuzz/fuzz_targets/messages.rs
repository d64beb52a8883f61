//! Sends any raft messages and snapshots to a member of a cluster of three.
//!
//! The member may continue, reject impossible messages, or stop with an error. Its db file must
//! stay valid.
#![no_main]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fuzz::{take_byte, take_chunk};
use libfuzzer_sys::fuzz_target;
use pintle_env::{Clock, Disk, ManualClock, SimDisk};
use pintle_node::{
    Bootstrap, DbSnapshot, Environment, LeaseTimeToLive, Options, Peer, PeerError, PeerHash,
    PeerResponse, PeerTransport, PeerVersion, RaftOptions, SnapshotMessage, Stepped,
};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, Member, PutRequest};
use pintle_proto::raftpb::Message;

const MEMBERS: [(&str, [&str; 1]); 3] =
    [("m0", ["http://m0:2380"]), ("m1", ["http://m1:2380"]), ("m2", ["http://m2:2380"])];
const STEPS: usize = 64;
const TICK: Duration = Duration::from_millis(100);

fuzz_target!(|data: &[u8]| {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let clock = ManualClock::default();
    let environment = Environment { disk: Arc::clone(&disk), clock: Arc::new(clock.clone()) };
    let mut member =
        Stepped::bootstrap(&environment, &options(), 64 << 10).expect("the disk is empty");
    member.connect(Arc::new(NoTransport));
    let _ended = run_steps(&mut member, &clock, data);
    assert_eq!(member.views().backend.db().check(), []);
});

/// Runs the steps from the input. Returns `None` if the member has stopped with an error.
fn run_steps(member: &mut Stepped, clock: &ManualClock, mut rest: &[u8]) -> Option<()> {
    let peers = [1, 2].map(|index: usize| {
        let (_, urls) = MEMBERS[index];
        pintle_state::member_id(&urls.map(str::to_owned), "fuzz", None).0
    });
    for _ in 0..STEPS {
        if rest.is_empty() {
            break;
        }
        let selector = take_byte(&mut rest);
        let from = peers[usize::from(selector & 1)];
        match selector >> 1 & 7 {
            0..4 => {
                let Some(message) = take_message(member, from, selector, &mut rest) else {
                    continue;
                };
                // An error means that no member can have sent this message.
                if member.deliver(message).is_err() {
                    continue;
                }
            }
            4 => {
                let Some(message) = take_message(member, from, selector, &mut rest) else {
                    continue;
                };
                let _ = member.receive_snapshot(message, take_chunk(&mut rest));
            }
            5 => member.report_disconnected(from),
            6 => {
                for _ in 0..take_byte(&mut rest) % 32 {
                    clock.advance(TICK);
                    member.step(clock.now()).ok()?;
                }
            }
            _ => {
                let put = PutRequest { key: Bytes::from_static(b"k"), ..PutRequest::default() };
                member.propose(InternalRaftRequest { put: Some(put), ..Default::default() });
            }
        }
        member.step(clock.now()).ok()?;
        if member.seal() {
            member.commit_sealed().ok()?;
        }
    }
    Some(())
}

/// Returns a message from the input. Usually sets its sender to a peer, and its term to a current
/// one.
fn take_message(member: &Stepped, from: u64, selector: u8, rest: &mut &[u8]) -> Option<Message> {
    let mut message = Message::decode(take_chunk(rest)).ok()?;
    if selector & 0x10 == 0 {
        message.to = Some(member.member_id());
        message.from = Some(from);
        message.term = Some(member.raft().hard_state.term.0 + u64::from(selector >> 5));
    }
    Some(message)
}

/// A transport without connections: it drops all messages, and all requests time out.
struct NoTransport;

fn no_reply<T: Send + 'static>() -> PeerResponse<T> {
    Box::pin(async { Err(PeerError::Timeout) })
}

impl PeerTransport for NoTransport {
    fn set_peers(&self, _: Vec<Peer>) {}

    fn send(&self, messages: &mut Vec<Message>) {
        messages.clear();
    }

    fn send_snapshot(&self, _: SnapshotMessage, _: DbSnapshot) {}

    fn active_for(&self, _: u64) -> Option<Duration> {
        Some(Duration::from_secs(60))
    }

    fn renew_lease(&self, _: u64, _: i64) -> PeerResponse<i64> {
        no_reply()
    }

    fn lease_time_to_live(&self, _: u64, _: i64, _: bool) -> PeerResponse<LeaseTimeToLive> {
        no_reply()
    }

    fn promote(&self, _: u64, _: u64, _: Option<Bytes>) -> PeerResponse<Vec<Member>> {
        no_reply()
    }

    fn hash_kv(&self, _: u64, _: i64) -> PeerResponse<PeerHash> {
        no_reply()
    }

    fn version(&self, _: u64) -> PeerResponse<PeerVersion> {
        no_reply()
    }
}

fn options() -> Options {
    Options {
        bootstrap: Some(Bootstrap::with_new(MEMBERS, "fuzz")),
        raft: RaftOptions {
            tick: TICK,
            catchup_entries: 5,
            snapshot_count: 5,
            max_snapshots: 1,
            max_wals: 1,
            initial_election_tick_advance: false,
            ..RaftOptions::default()
        },
        request_bytes: 1 << 20,
        value_budget_bytes: 1 << 20,
        warning_apply_duration: Duration::from_secs(1),
        page_cache_bytes: 1 << 20,
        ..Options::new("m0", "/data")
    }
}
