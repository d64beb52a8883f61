//! Random requests of all kinds. Most are valid, and they use few keys, leases and users, so that
//! they affect each other.

mod auth;
mod kv;

use std::any::Any;
use std::fmt::Debug;

use pintle_env::Random;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest, CompactionRequest,
    DefragmentRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    MemberListRequest, PutRequest, RangeRequest, RangeResponse, RangeStreamResponse, StatusRequest,
    TxnRequest,
};
use pintle_proto::{Message as _, Rpc, rpc};

use crate::grpc::{GrpcClient, Status};

/// A reply or status as text that must be equal for two servers with the same history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NormalizedReply {
    /// The reply or the status, without times and file sizes.
    pub text: String,
    /// The revision from the header, or 0 if there is none.
    pub revision: i64,
}

impl NormalizedReply {
    /// Returns whether there was no reply.
    pub fn is_lost(&self) -> bool {
        self.text.contains("(no reply)")
    }
}

macro_rules! requests {
    ($($name:ident($type:ident);)*) => {
        /// A request of any kind.
        #[derive(Debug, Clone)]
        #[expect(missing_docs, reason = "each variant is named after its message")]
        pub enum Request {
            $($name($type),)*
            RangeStream(RangeRequest),
            KeepAlive(LeaseKeepAliveRequest),
        }

        impl Request {
            /// Returns the path of the method and the encoded message.
            pub fn encode(&self) -> (&'static str, Vec<u8>) {
                match self {
                    $(Self::$name(request) => (<$type as Rpc>::PATH, request.encode_to_vec()),)*
                    Self::RangeStream(request) => (rpc::RANGE_STREAM.path, request.encode_to_vec()),
                    Self::KeepAlive(request) => {
                        (rpc::LEASE_KEEP_ALIVE.path, request.encode_to_vec())
                    }
                }
            }

            /// Sends the request and waits for the complete reply. A status first waits for the
            /// applied index, which is published after the reply to a write.
            pub fn ask(&self, client: &crate::Client) -> NormalizedReply {
                if matches!(self, Self::Status(_)) {
                    client.wait_for_applied_index().expect("the applied index catches up");
                }
                client.block_on(async |grpc| self.send(grpc).await)
            }

            async fn send(&self, grpc: &GrpcClient) -> NormalizedReply {
                match self {
                    $(Self::$name(request) => {
                        let reply = grpc.call(request).await;
                        let header = reply.as_ref().ok().and_then(|reply| reply.header.as_ref());
                        let revision = header.map_or(0, |header| header.revision);
                        NormalizedReply { text: normalized_text(request, reply), revision }
                    })*
                    Self::RangeStream(request) => range_stream(grpc, request).await,
                    Self::KeepAlive(request) => keep_alive(grpc, request).await,
                }
            }
        }
    };
}

requests! {
    Put(PutRequest);
    Range(RangeRequest);
    DeleteRange(DeleteRangeRequest);
    Txn(TxnRequest);
    Compact(CompactionRequest);
    LeaseGrant(LeaseGrantRequest);
    LeaseRevoke(LeaseRevokeRequest);
    LeaseTimeToLive(LeaseTimeToLiveRequest);
    LeaseLeases(LeaseLeasesRequest);
    Alarm(AlarmRequest);
    Status(StatusRequest);
    HashKv(HashKvRequest);
    Defragment(DefragmentRequest);
    MemberList(MemberListRequest);
    AuthStatus(AuthStatusRequest);
    UserAdd(AuthUserAddRequest);
    UserGet(AuthUserGetRequest);
    UserList(AuthUserListRequest);
    UserDelete(AuthUserDeleteRequest);
    UserChangePassword(AuthUserChangePasswordRequest);
    UserGrantRole(AuthUserGrantRoleRequest);
    UserRevokeRole(AuthUserRevokeRoleRequest);
    RoleAdd(AuthRoleAddRequest);
    RoleGet(AuthRoleGetRequest);
    RoleList(AuthRoleListRequest);
    RoleDelete(AuthRoleDeleteRequest);
    RoleGrantPermission(AuthRoleGrantPermissionRequest);
    RoleRevokePermission(AuthRoleRevokePermissionRequest);
}

/// Formats a reply without the parts that differ between two servers.
fn normalized_text<Reply: Debug + 'static>(
    request: &dyn Any,
    reply: Result<Reply, Status>,
) -> String {
    let reply = reply.map(|mut reply| {
        kv::normalize(&mut reply);
        kv::remove_omitted_leases(request, &mut reply);
        reply
    });
    format!("{reply:?}")
}

/// The kinds of requests to generate, besides writes.
#[derive(Debug, Clone, Copy, Default)]
pub struct RequestMix {
    /// Changes of users and roles. Authentication is never enabled.
    pub auth: bool,
    /// Requests that only read.
    pub reads: bool,
}

/// A generator of requests, which depend only on the seed and on the replies that it observes.
#[derive(Debug)]
pub struct RequestGenerator {
    random: Random,
    mix: RequestMix,
    revision: i64,
    compacted: i64,
    /// Whether all compactions so far were requested with `physical`, so that they have finished.
    compactions_finished: bool,
    /// Alarms that were probably activated and not yet deactivated.
    alarms: Vec<AlarmMember>,
}

impl RequestGenerator {
    /// Creates a generator for an empty store.
    pub fn new(seed: u64, mix: RequestMix) -> Self {
        let random = Random::new(seed);
        Self {
            random,
            mix,
            revision: 1,
            compacted: 0,
            compactions_finished: true,
            alarms: Vec::new(),
        }
    }

    /// Updates the known revisions from a reply.
    pub fn observe(&mut self, request: &Request, reply: &NormalizedReply) {
        self.revision = self.revision.max(reply.revision);
        if let Request::Compact(request) = request
            && reply.revision > 0
        {
            self.compacted = request.revision;
            self.compactions_finished &= request.physical;
        }
    }

    /// Returns the newest observed revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the revision of the last compaction, or 0 if there was none.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Returns the next request.
    pub fn next_request(&mut self) -> Request {
        // An alarm blocks most requests, so it is deactivated soon.
        if !self.alarms.is_empty() && self.random.chance(1, 8) {
            let AlarmMember { member_id, alarm } = self.alarms.swap_remove(0);
            let action = AlarmAction::Deactivate.into();
            return Request::Alarm(AlarmRequest { action, member_id, alarm });
        }
        loop {
            let request = match self.random.below(100) {
                0..30 => Request::Put(self.put()),
                30..38 => Request::DeleteRange(self.delete_range()),
                38..60 => Request::Txn(self.txn()),
                60..63 => Request::Compact(self.compaction()),
                63..73 => self.lease(),
                73..76 => self.alarm(),
                76..80 => self.auth(),
                80..85 => self.maintenance(),
                85..87 => Request::RangeStream(self.range_stream_request()),
                _ => Request::Range(self.range()),
            };
            if self.is_wanted(&request) {
                return request;
            }
        }
    }

    fn is_wanted(&self, request: &Request) -> bool {
        match request {
            Request::Range(_) | Request::RangeStream(_) | Request::LeaseTimeToLive(_) => {
                self.mix.reads
            }
            Request::Status(_) | Request::LeaseLeases(_) | Request::MemberList(_) => self.mix.reads,
            Request::HashKv(request) => {
                // After a compaction in the background, the hash of its revision may not exist yet.
                request.revision > self.compacted || self.compactions_finished
            }
            request => self.mix.auth || !request.is_auth_request(),
        }
    }

    fn lease(&mut self) -> Request {
        let id = self.lease_id();
        match self.random.below(10) {
            0..4 => {
                let ttl = match self.random.below(8) {
                    0 => 9_000_000_000 + self.random.below(2) as i64,
                    1 => 5000,
                    _ => 1000 + self.random.below(100_000) as i64,
                };
                Request::LeaseGrant(LeaseGrantRequest { ttl, id })
            }
            4..7 => Request::LeaseRevoke(LeaseRevokeRequest { id }),
            7 => Request::KeepAlive(LeaseKeepAliveRequest { id }),
            8 => Request::LeaseLeases(LeaseLeasesRequest {}),
            _ => {
                let keys = self.random.chance(1, 2);
                Request::LeaseTimeToLive(LeaseTimeToLiveRequest { id, keys })
            }
        }
    }

    /// Returns one of a few lease ids, one of which is negative and thus invalid.
    fn lease_id(&mut self) -> i64 {
        const IDS: [i64; 6] = [1, 2, 3, 0x7fff_ffff_ffff_ffff, -5, 0x1234_5678_9abc];
        IDS[self.random.index(IDS.len())]
    }

    fn alarm(&mut self) -> Request {
        use AlarmType::{Corrupt, None, Nospace};
        let member_id = 1 + self.random.below(2);
        let alarm = [Nospace, Nospace, Corrupt, None][self.random.index(4)].into();
        let action = match self.random.below(6) {
            0 => AlarmAction::Activate,
            1 | 2 => AlarmAction::Deactivate,
            _ => AlarmAction::Get,
        };
        if action == AlarmAction::Activate {
            self.alarms.push(AlarmMember { member_id, alarm });
        }
        Request::Alarm(AlarmRequest { action: action.into(), member_id, alarm })
    }

    fn maintenance(&mut self) -> Request {
        match self.random.below(8) {
            0 => Request::Defragment(DefragmentRequest {}),
            1 => Request::Status(StatusRequest {}),
            2 => Request::MemberList(MemberListRequest { linearizable: true }),
            _ => {
                let beyond = self.revision - self.compacted + 2;
                let revision = self.compacted + self.random.below(beyond as u64) as i64;
                Request::HashKv(HashKvRequest { revision })
            }
        }
    }
}

/// Sends a RangeStream request and joins the parts of the reply, whose sizes depend on the server.
async fn range_stream(grpc: &GrpcClient, request: &RangeRequest) -> NormalizedReply {
    let joined = async {
        let mut joined = RangeResponse::default();
        let mut call = grpc.open(rpc::RANGE_STREAM.path).await?;
        call.send_last(request)?;
        while let Some(reply) = call.next::<RangeStreamResponse>().await? {
            let part = reply.range_response.unwrap_or_default();
            // Only the last part may have a header and a count.
            let is_too_early = joined.header.is_some() || joined.count > 0;
            let kvs = [joined.kvs, part.kvs].concat();
            joined = RangeResponse { kvs, more: part.more || is_too_early, ..part };
        }
        Ok::<_, Status>(joined)
    };
    NormalizedReply { text: normalized_text(request, joined.await), revision: 0 }
}

async fn keep_alive(grpc: &GrpcClient, request: &LeaseKeepAliveRequest) -> NormalizedReply {
    let reply = async {
        let mut call = grpc.open(rpc::LEASE_KEEP_ALIVE.path).await?;
        call.send(request)?;
        let reply = call.next::<LeaseKeepAliveResponse>().await?;
        call.close()?;
        call.finish().await?;
        Ok::<_, Status>(reply)
    };
    NormalizedReply { text: normalized_text(request, reply.await), revision: 0 }
}
