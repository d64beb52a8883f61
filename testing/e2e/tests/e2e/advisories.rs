//! Tests for the etcd security advisories of 2026, one file per advisory.
//!
//! Permissions are tested at all entry points: gRPC, the JSON gateway and `grpc-proxy`. etcd 3.7.1
//! passes these tests too, except for watches that outlive their permission.

mod anonymous;
mod handshake;
mod nested_txn;
mod prev_kv;
mod revocation;
mod tls_listeners;
mod watch;
mod watch_resumption;

use std::cell::RefCell;
use std::collections::HashMap;

use pintle_e2e::{Client, Member, Proxy, Server, TempDir};
use pintle_proto::Rpc;
use pintle_proto::authpb::Permission;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, DeleteRangeRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};

use crate::gateway::generator;
use crate::gateway::http::Connection;

const DENIED: &str = "etcdserver: permission denied";
const NO_USER: &str = "etcdserver: user name is empty";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const OLD_REVISION: &str = "etcdserver: revision of auth store is old";

/// User name for calls without a token.
const ANONYMOUS: &str = "";
const ROOT: &str = "root";

/// Interface that a client connects to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntryPoint {
    Grpc,
    Gateway,
    Proxy,
}

const ENTRY_POINTS: [EntryPoint; 3] = [EntryPoint::Grpc, EntryPoint::Gateway, EntryPoint::Proxy];

/// A member with authentication enabled, and a `grpc-proxy` in front of it.
struct AuthMember {
    client: Client,
    proxied: Client,
    /// Tokens by user name.
    tokens: RefCell<HashMap<String, String>>,
    member: Member,
    proxy: Option<Proxy>,
    // Declared after `member`, so that the directory outlives the process.
    _temp_dir: TempDir,
}

impl AuthMember {
    /// Starts the member and the proxy with `root` as the only user.
    fn start(flags: &[&str]) -> Self {
        let server = Self::start_without_auth(flags);
        server.enable_auth();
        server
    }

    fn start_without_auth(flags: &[&str]) -> Self {
        let pintle = Server::pintle();
        let temp_dir = TempDir::new("advisories");
        let flags = [&["--unsafe-no-fsync", "--bcrypt-cost=4"], flags].concat();
        let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
        let proxy = Proxy::grpc(&pintle, &member.endpoint(), &[]).unwrap();
        Self {
            client: Client::connect(&member).unwrap(),
            proxied: Client::connect_to(proxy.address()).unwrap(),
            tokens: RefCell::default(),
            member,
            proxy: Some(proxy),
            _temp_dir: temp_dir,
        }
    }

    fn enable_auth(&self) {
        self.client.call(&user_add(ROOT)).unwrap();
        let grant = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
        self.client.call(&grant).unwrap();
        self.client.call(&AuthEnableRequest {}).unwrap();
        self.login(ROOT);
    }

    /// Adds a user, and a role of the same name with these permissions.
    fn add_user(&self, name: &str, permissions: &[(Type, &'static str, &'static str)]) {
        self.call_as_root(&user_add(name));
        self.call_as_root(&AuthRoleAddRequest { name: name.into() });
        for (kind, key, end) in permissions {
            let (key, range_end) = ((*key).into(), (*end).into());
            let perm = Some(Permission { perm_type: (*kind).into(), key, range_end });
            self.call_as_root(&AuthRoleGrantPermissionRequest { name: name.into(), perm });
        }
        self.call_as_root(&AuthUserGrantRoleRequest { user: name.into(), role: name.into() });
        self.login(name);
    }

    fn login(&self, name: &str) {
        let request = AuthenticateRequest { name: name.into(), password: name.into() };
        let token = self.client.call(&request).unwrap().token;
        self.tokens.borrow_mut().insert(name.to_owned(), token);
    }

    fn token(&self, user: &str) -> Option<String> {
        self.tokens.borrow().get(user).cloned()
    }

    /// Calls the member as `root`, which has all permissions.
    fn call_as_root<R: Rpc>(&self, request: &R) -> R::Reply {
        let call = || {
            let token = self.token(ROOT).expect("root has logged in");
            self.client.block_on(async |grpc| grpc.clone().with_token(&token).call(request).await)
        };
        match call() {
            // The token has expired, or is a JWT from before a change of users.
            Err(refused) if [INVALID_TOKEN, OLD_REVISION].contains(&&*refused.message) => {
                self.login(ROOT);
                call().unwrap()
            }
            reply => reply.unwrap(),
        }
    }

    /// Makes a call as this user. Returns the message of an error.
    fn call_as<R: Rpc>(
        &self,
        entry_point: EntryPoint,
        user: &str,
        request: &R,
    ) -> Result<(), String> {
        self.call_path_as(entry_point, user, R::PATH, &request.encode_to_vec())
    }

    fn call_path_as(
        &self,
        entry_point: EntryPoint,
        user: &str,
        path: &str,
        message: &[u8],
    ) -> Result<(), String> {
        let token = self.token(user);
        let client = match entry_point {
            EntryPoint::Grpc => &self.client,
            EntryPoint::Proxy => &self.proxied,
            EntryPoint::Gateway => {
                let mut post = generator::post(path, message);
                if let Some(token) = token {
                    post = post.header("Authorization", &token);
                }
                let reply = Connection::new(self.member.address()).send(&post).json();
                // Streaming calls report the error in a line of the body.
                let message = reply["message"].as_str().or(reply["error"]["message"].as_str());
                return message.map_or(Ok(()), |message| Err(message.to_owned()));
            }
        };
        let reply: Result<(), _> = client.block_on(async |grpc| {
            let grpc = match &token {
                Some(token) => grpc.clone().with_token(token),
                None => grpc.clone(),
            };
            grpc.unary_bytes(path, message).await
        });
        reply.map_err(|status| status.message)
    }

    /// Returns the value of a key.
    fn value(&self, key: &'static str) -> Option<String> {
        let kv = self.call_as_root(&get(key, "")).kvs.into_iter().next()?;
        Some(String::from_utf8_lossy(&kv.value).into_owned())
    }
}

fn user_add(name: &str) -> AuthUserAddRequest {
    let (name, password) = (name.to_owned(), name.to_owned());
    AuthUserAddRequest { name, password, ..AuthUserAddRequest::default() }
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn get(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: range_end.into(), ..RangeRequest::default() }
}

fn delete(key: &'static str, range_end: &'static str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false }
}

/// Returns a transaction with this operation in its success or failure branch.
fn txn_with(operation: Op, succeeds: bool) -> TxnRequest {
    let operations = vec![RequestOp { request: Some(operation) }];
    match succeeds {
        true => TxnRequest { success: operations, ..TxnRequest::default() },
        false => TxnRequest { failure: operations, ..TxnRequest::default() },
    }
}

/// Returns transactions with the operation at this depth, one for each branch.
fn nested_txns(operation: &Op, depth: usize) -> [TxnRequest; 2] {
    [true, false].map(|succeeds| {
        let inner = (1..depth)
            .fold(operation.clone(), |inner, _| Op::RequestTxn(txn_with(inner, succeeds)));
        txn_with(inner, succeeds)
    })
}
