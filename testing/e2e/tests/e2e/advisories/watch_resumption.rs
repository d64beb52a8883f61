//! The checks of permissions in `watch.rs` end no watch of a user who may still read its keys. The
//! client is etcd's, in `etcdctl watch --interactive`, whose watches share one stream.

use std::fs::File;
use std::io::Write as _;
use std::process::Command;

use pintle_e2e::{RunningCommand, Server, TempDir};
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthUserChangePasswordRequest,
    CompactionRequest, PutRequest,
};

use super::{AuthMember, ROOT, put};
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

/// etcdctl, logged in as `u`.
struct GoClient<'a> {
    server: &'a AuthMember,
    running: RunningCommand,
    input: File,
    /// The values that were written to watched keys.
    expected: Vec<String>,
    _dir: TempDir,
}

impl<'a> GoClient<'a> {
    fn start(server: &'a AuthMember, endpoint: &str) -> Self {
        let dir = TempDir::new("watch-resumption");
        let pipe = dir.join("input");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        // With the reading end, it does not wait for the command.
        let input = File::options().read(true).write(true).open(&pipe).unwrap();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", r#"exec "$@" watch --interactive <"$0""#]).arg(&pipe);
        command.arg(Server::etcd().path.with_file_name("etcdctl")).args(ETCDCTL_TIMEOUTS);
        command.args(["--user=u:u", "--endpoints", endpoint]);
        let running = RunningCommand::start(&mut command, "", dir.path()).unwrap();
        Self { server, running, input, expected: Vec::new(), _dir: dir }
    }

    /// Starts a watch, and waits for its first event.
    fn watch(&mut self, key: &'static str) {
        let revision = self.put(key);
        writeln!(self.input, "watch --rev={revision} {key}").unwrap();
        self.assert_has_all_events();
    }

    fn put(&mut self, key: &'static str) -> i64 {
        let value = format!("value-{}", self.expected.len());
        self.expected.push(value.clone());
        self.as_root(&PutRequest { value: value.into(), ..put(key, "") }).header.unwrap().revision
    }

    /// Changes a key, and waits for its event.
    fn assert_watches(&mut self, key: &'static str) {
        self.put(key);
        self.assert_has_all_events();
    }

    fn assert_has_all_events(&self) {
        let has_all = || {
            let output = self.running.stdout();
            output.lines().filter(|line| line.starts_with("value-")).eq(&self.expected)
        };
        let done = pintle_e2e::wait_until(TIMEOUT, || has_all().then_some(()));
        assert!(done.is_some(), "{}{}", self.running.stdout(), self.running.stderr());
    }

    /// Makes a call with a new token if auth is enabled.
    fn as_root<R: pintle_proto::Rpc>(&self, request: &R) -> R::Reply {
        self.server.client.call(request).unwrap_or_else(|_| {
            self.server.login(ROOT);
            self.server.call_as_root(request)
        })
    }

    fn set_password(&self, password: &str) {
        let (name, password) = ("u".to_owned(), password.to_owned());
        self.as_root(&AuthUserChangePasswordRequest { name, password, ..Default::default() });
    }

    /// Compacts the revisions of all events so far.
    fn compact(&self) {
        self.as_root(&put("unwatched", ""));
        let revision = self.as_root(&put("unwatched", "")).header.unwrap().revision;
        self.as_root(&CompactionRequest { revision, physical: true });
    }

    fn opened_streams(&self) -> u64 {
        let (_, metrics) = self.server.member.get("/metrics").unwrap();
        let is_counter = |line: &&str| {
            line.starts_with("grpc_server_started_total") && line.contains("etcdserverpb.Watch")
        };
        let line = metrics.lines().find(is_counter).expect("the counter exists");
        line.rsplit(' ').next().unwrap().parse().unwrap()
    }
}

fn survives_changes(flags: &[&str]) {
    let mut server = AuthMember::start(flags);
    // The proxy has a watch stream of its own.
    drop(server.proxy.take());
    server.add_user("u", &[(Type::Read, "a", "m")]);
    server.login(ROOT);
    server.call_as_root(&AuthDisableRequest {});
    let mut client = GoClient::start(&server, &server.member.endpoint());
    client.watch("a");
    client.watch("b");
    let streams = client.opened_streams();

    client.compact();
    client.as_root(&AuthEnableRequest {});
    client.assert_watches("a");
    client.assert_watches("b");
    assert_eq!(client.opened_streams(), streams + 1);

    client.as_root(&AuthRoleAddRequest { name: "unrelated".into() });
    client.assert_watches("a");
    client.watch("c");
    client.set_password("another");
    client.assert_watches("a");
    client.set_password("u");
    client.assert_watches("b");
    assert_eq!(client.opened_streams(), streams + 1);

    client.compact();
    client.watch("d");
    client.assert_watches("c");
    client.as_root(&AuthDisableRequest {});
    client.assert_watches("a");
    client.as_root(&AuthEnableRequest {});
    client.assert_watches("b");
    assert_eq!(client.opened_streams(), streams + 2);
}

#[test]
#[ignore = "needs etcd"]
fn watches_with_a_simple_token_survive_changes_of_auth() {
    survives_changes(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn watches_with_a_jwt_survive_changes_of_auth() {
    let key = pintle_e2e::workspace_root().join("crates/member/api/src/auth/jwt/fixtures/ec.pem");
    survives_changes(&[&format!("--auth-token=jwt,sign-method=ES256,priv-key={}", key.display())]);
}

#[test]
#[ignore = "needs etcd"]
fn watches_through_the_proxy_survive_that_auth_is_enabled() {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Read, "a", "m")]);
    server.call_as_root(&AuthDisableRequest {});
    let proxy = server.proxy.as_ref().expect("the proxy runs");
    let mut client = GoClient::start(&server, &proxy.address().to_string());
    client.watch("a");
    client.watch("b");
    client.as_root(&AuthEnableRequest {});
    client.assert_watches("a");
    client.assert_watches("b");
}
