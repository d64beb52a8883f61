//! The requests of all unary calls with their paths and replies, and a blocking client.

use std::net::SocketAddr;
use std::time::Duration;

use proto::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    self, AlarmMember, AlarmRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest,
};
use proto::{v3electionpb, v3lockpb};
use tokio::runtime::Runtime;

use crate::grpc::{GrpcClient, Status, reply_within};
use crate::member::Member;

/// The request of a unary call.
pub trait Rpc: Message {
    /// The type of the reply.
    type Reply: Message + Default;
    /// The path of the method.
    const PATH: &str;
}

macro_rules! rpcs {
    ($package:ident; $($path:literal $request:ident => $reply:ident;)*) => {
        $(impl Rpc for $package::$request {
            type Reply = $package::$reply;
            const PATH: &str = concat!("/", stringify!($package), ".", $path);
        })*
    };
}

rpcs! {
    v3lockpb;
    "Lock/Lock" LockRequest => LockResponse;
    "Lock/Unlock" UnlockRequest => UnlockResponse;
}

rpcs! {
    v3electionpb;
    "Election/Campaign" CampaignRequest => CampaignResponse;
    "Election/Proclaim" ProclaimRequest => ProclaimResponse;
    "Election/Leader" LeaderRequest => LeaderResponse;
    "Election/Resign" ResignRequest => ResignResponse;
}

rpcs! {
    etcdserverpb;
    "KV/Range" RangeRequest => RangeResponse;
    "KV/Put" PutRequest => PutResponse;
    "KV/DeleteRange" DeleteRangeRequest => DeleteRangeResponse;
    "KV/Txn" TxnRequest => TxnResponse;
    "KV/Compact" CompactionRequest => CompactionResponse;
    "Lease/LeaseGrant" LeaseGrantRequest => LeaseGrantResponse;
    "Lease/LeaseRevoke" LeaseRevokeRequest => LeaseRevokeResponse;
    "Lease/LeaseTimeToLive" LeaseTimeToLiveRequest => LeaseTimeToLiveResponse;
    "Lease/LeaseLeases" LeaseLeasesRequest => LeaseLeasesResponse;
    "Cluster/MemberAdd" MemberAddRequest => MemberAddResponse;
    "Cluster/MemberList" MemberListRequest => MemberListResponse;
    "Cluster/MemberPromote" MemberPromoteRequest => MemberPromoteResponse;
    "Cluster/MemberRemove" MemberRemoveRequest => MemberRemoveResponse;
    "Cluster/MemberUpdate" MemberUpdateRequest => MemberUpdateResponse;
    "Maintenance/Alarm" AlarmRequest => AlarmResponse;
    "Maintenance/MoveLeader" MoveLeaderRequest => MoveLeaderResponse;
    "Maintenance/Status" StatusRequest => StatusResponse;
    "Maintenance/Downgrade" DowngradeRequest => DowngradeResponse;
    "Maintenance/Defragment" DefragmentRequest => DefragmentResponse;
    "Maintenance/Hash" HashRequest => HashResponse;
    "Maintenance/HashKV" HashKvRequest => HashKvResponse;
    "Auth/Authenticate" AuthenticateRequest => AuthenticateResponse;
    "Auth/AuthEnable" AuthEnableRequest => AuthEnableResponse;
    "Auth/AuthDisable" AuthDisableRequest => AuthDisableResponse;
    "Auth/AuthStatus" AuthStatusRequest => AuthStatusResponse;
    "Auth/UserAdd" AuthUserAddRequest => AuthUserAddResponse;
    "Auth/UserGet" AuthUserGetRequest => AuthUserGetResponse;
    "Auth/UserList" AuthUserListRequest => AuthUserListResponse;
    "Auth/UserDelete" AuthUserDeleteRequest => AuthUserDeleteResponse;
    "Auth/UserChangePassword" AuthUserChangePasswordRequest => AuthUserChangePasswordResponse;
    "Auth/UserGrantRole" AuthUserGrantRoleRequest => AuthUserGrantRoleResponse;
    "Auth/UserRevokeRole" AuthUserRevokeRoleRequest => AuthUserRevokeRoleResponse;
    "Auth/RoleAdd" AuthRoleAddRequest => AuthRoleAddResponse;
    "Auth/RoleGet" AuthRoleGetRequest => AuthRoleGetResponse;
    "Auth/RoleList" AuthRoleListRequest => AuthRoleListResponse;
    "Auth/RoleDelete" AuthRoleDeleteRequest => AuthRoleDeleteResponse;
    "Auth/RoleGrantPermission" AuthRoleGrantPermissionRequest => AuthRoleGrantPermissionResponse;
    "Auth/RoleRevokePermission" AuthRoleRevokePermissionRequest => AuthRoleRevokePermissionResponse;
}

/// Paths of the streaming calls.
pub mod streams {
    /// A stream of requests and a stream of replies.
    pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
    /// A stream of requests and a stream with a reply to each.
    pub const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    /// One request and a stream of replies.
    pub const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
    /// One request and a stream of replies.
    pub const OBSERVE: &str = "/v3electionpb.Election/Observe";
    /// One request and a stream of replies.
    pub const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
}

impl GrpcClient {
    /// Sends a request and waits for the reply.
    pub async fn call<R: Rpc>(&self, request: &R) -> Result<R::Reply, Status> {
        self.unary(R::PATH, request).await
    }

    /// Renews a lease on a new stream. Returns its TTL in seconds, or 0 if it has expired.
    pub async fn renew_lease(&self, id: i64) -> Result<i64, Status> {
        let mut call = self.open(streams::LEASE_KEEP_ALIVE).await?;
        call.send(&LeaseKeepAliveRequest { id })?;
        let reply = call.next::<LeaseKeepAliveResponse>().await?;
        Ok(reply.ok_or_else(|| Status::unavailable("the stream has ended"))?.ttl)
    }
}

/// Time limit for a call. No request takes a server this long, unless it hangs.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// A blocking client.
#[derive(Debug)]
pub struct Client {
    runtime: Runtime,
    grpc: GrpcClient,
}

impl Client {
    /// Connects to a member.
    pub fn connect(member: &Member) -> anyhow::Result<Self> {
        Self::connect_to(member.address())
    }

    /// Connects to a server at this address.
    pub fn connect_to(address: SocketAddr) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let grpc = runtime.block_on(GrpcClient::connect(address))?;
        Ok(Self { runtime, grpc })
    }

    /// Sends a request and waits for the reply.
    pub fn call<R: Rpc>(&self, request: &R) -> Result<R::Reply, Status> {
        self.runtime.block_on(reply_within(REPLY_TIMEOUT, self.grpc.call(request)))
    }

    /// Deactivates all alarms.
    pub fn deactivate_alarms(&self) -> Result<(), Status> {
        for alarm in self.call(&AlarmRequest::default())?.alarms {
            let action = AlarmAction::Deactivate.into();
            let AlarmMember { member_id, alarm } = alarm;
            self.call(&AlarmRequest { action, member_id, alarm })?;
        }
        Ok(())
    }

    /// Runs an async function with the client, for streaming calls.
    pub fn block_on<T>(&self, work: impl AsyncFnOnce(&GrpcClient) -> T) -> T {
        self.with_timeout(work(&self.grpc)).expect("the server replies within a minute")
    }

    fn with_timeout<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.runtime.block_on(async { tokio::time::timeout(REPLY_TIMEOUT, work).await.ok() })
    }
}

/// Returns a request for all keys at a revision; 0 is the current one.
pub fn all_keys(revision: i64) -> RangeRequest {
    let all = bytes::Bytes::from_static(&[0]);
    RangeRequest { key: all.clone(), range_end: all, revision, ..RangeRequest::default() }
}
