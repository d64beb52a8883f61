//! The proxy caches serializable reads, separately for each user.

use pintle_e2e::{Client, Member, Proxy, Server, TempDir};
use pintle_proto::Rpc;
use pintle_proto::authpb::{Permission, UserAddOptions, permission};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, DeleteRangeRequest, RangeRequest,
};

use super::{get, put, read_serializable, start_with_proxy};

fn hits(proxy: &Proxy) -> f64 {
    proxy.metric("etcd_grpc_proxy_cache_hits_total").expect("the metric exists")
}

#[test]
fn serializable_reads_are_cached_until_the_key_is_written() {
    let pintle = Server::pintle();
    let (_temp_dir, member, proxy) = start_with_proxy(&pintle, &[]);
    let client = Client::connect_to(proxy.address()).unwrap();
    client.call(&put("k", "1")).unwrap();
    for _ in 0..5 {
        assert_eq!(read_serializable(&client, "k"), "1");
    }
    assert!((hits(&proxy) - 4.0).abs() < 0.5, "{}", hits(&proxy));
    client.call(&put("k", "2")).unwrap();
    assert_eq!(read_serializable(&client, "k"), "2");
    // Linearizable reads see a write that bypassed the proxy at once; cached reads do not.
    Client::connect(&member).unwrap().call(&put("k", "3")).unwrap();
    assert_eq!(read_serializable(&client, "k"), "2");
    assert_eq!(client.call(&get("k")).unwrap().kvs[0].value, "3");
    assert_eq!(read_serializable(&client, "k"), "3", "the last read updates the cache");
    let request = DeleteRangeRequest { key: "k".into(), ..DeleteRangeRequest::default() };
    client.call(&request).unwrap();
    assert_eq!(read_serializable(&client, "k"), "");
}

#[test]
fn ordered_serializable_reads_never_go_back_in_revision() {
    let pintle = Server::pintle();
    let flags = ["--experimental-serializable-ordering"];
    let (_temp_dir, member, proxy) = start_with_proxy(&pintle, &flags);
    let client = Client::connect_to(proxy.address()).unwrap();
    client.call(&put("k", "1")).unwrap();
    assert_eq!(read_serializable(&client, "k"), "1");
    assert_eq!(read_serializable(&client, "k"), "1");
    assert!(hits(&proxy) > 0.5);
    Client::connect(&member).unwrap().call(&put("k", "2")).unwrap();
    // After a read at a newer revision, an older cached value is not returned.
    client.call(&get("other")).unwrap();
    assert_eq!(read_serializable(&client, "k"), "2");
}

/// A client with the token of a user.
struct User<'a> {
    client: &'a Client,
    token: String,
}

impl<'a> User<'a> {
    fn new(client: &'a Client, name: &str) -> Self {
        let (name, password) = (name.to_owned(), "p".to_owned());
        let token = client.call(&AuthenticateRequest { name, password }).unwrap().token;
        Self { client, token }
    }

    fn call<R: Rpc>(&self, request: &R) -> Result<R::Reply, pintle_e2e::Status> {
        self.client.block_on(async |grpc| grpc.clone().with_token(&self.token).call(request).await)
    }
}

fn add_users(client: &Client) {
    for name in ["root", "alice", "bob"] {
        let options = Some(UserAddOptions { no_password: false });
        let (name, password) = (name.to_owned(), "p".to_owned());
        let user = AuthUserAddRequest { name, password, options, ..AuthUserAddRequest::default() };
        client.call(&user).unwrap();
    }
    let perm = Permission {
        perm_type: permission::Type::Readwrite.into(),
        key: "k".into(),
        range_end: "".into(),
    };
    for role in ["root", "k"] {
        client.call(&AuthRoleAddRequest { name: role.to_owned() }).unwrap();
    }
    let name = "k".to_owned();
    client.call(&AuthRoleGrantPermissionRequest { name, perm: Some(perm) }).unwrap();
    for (user, role) in [("root", "root"), ("alice", "k")] {
        let (user, role) = (user.to_owned(), role.to_owned());
        client.call(&AuthUserGrantRoleRequest { user, role }).unwrap();
    }
    client.call(&AuthEnableRequest {}).unwrap();
}

#[test]
fn cached_reads_are_not_shared_between_users() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("cache");
    let flags = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let proxy = Proxy::grpc(&pintle, &member.endpoint(), &[]).unwrap();
    let client = Client::connect_to(proxy.address()).unwrap();
    let read = RangeRequest { serializable: true, ..get("k") };
    client.call(&put("k", "secret")).unwrap();
    // Cached before authentication is enabled.
    client.call(&read).unwrap();
    add_users(&client);
    let refused = client.call(&read).expect_err("a user is required");
    assert_eq!(refused.message, "etcdserver: user name is empty");
    let (alice, bob) = (User::new(&client, "alice"), User::new(&client, "bob"));
    for _ in 0..2 {
        assert_eq!(alice.call(&read).unwrap().kvs[0].value, "secret");
        let refused = bob.call(&read).expect_err("bob has no permission");
        assert_eq!((refused.code, refused.message.as_str()), (7, "etcdserver: permission denied"));
    }
    assert!(hits(&proxy) > 0.5, "alice's second read was a hit");
}
