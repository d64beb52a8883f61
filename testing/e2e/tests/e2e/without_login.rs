//! With auth on, a client without a password gets no token, no key and no secret.

use pintle_e2e::{Client, Member, Proxy, Server, TempDir};
use pintle_proto::etcdserverpb::{AuthUserAddRequest, AuthenticateRequest};
use serde_json::json;

use crate::console::curl;
use crate::prefixes::{ok, quota_flag};
use crate::timing::TIMEOUT;

const CONSOLE_HEADER: &str = "X-Console-Token: none";

#[test]
fn an_empty_password_logs_nobody_in() {
    let (dir, pintle) = (TempDir::new("login"), Server::pintle());
    let flags = ["--bcrypt-cost=4", "--enable-console"];
    let member = Member::start(&pintle, dir.path(), &flags).unwrap();
    let proxy = Proxy::grpc(&pintle, &member.endpoint(), &[]).unwrap();
    let client = Client::connect(&member).unwrap();
    client.call(&AuthUserAddRequest { name: "root".into(), ..Default::default() }).unwrap();
    ok(&member, "auth enable");
    let refusal = "invalid user ID or password";
    let post = |path: &str, body: serde_json::Value| {
        let url = format!("http://{}{path}", member.endpoint());
        curl(&dir, &url, &["-H", CONSOLE_HEADER, "-d", &body.to_string()]).1
    };
    // bcrypt gives these the same hash.
    for password in ["", "\0"] {
        let request = AuthenticateRequest { name: "root".into(), password: password.into() };
        let through_proxy = Client::connect_to(proxy.address()).unwrap();
        for client in [&client, &through_proxy] {
            assert!(client.call(&request).unwrap_err().message.contains(refusal));
        }
        let user = json!({ "name": "root", "password": password });
        assert!(post("/console/api/login", json!({ "user": user })).contains("\"kind\""));
        assert!(post("/v3/auth/authenticate", user).contains(refusal));
    }
    let has_remedy = || member.log().contains("pintle user passwd").then_some(());
    pintle_e2e::wait_until(TIMEOUT, has_remedy).unwrap();
}

#[test]
fn no_page_has_a_key_or_a_secret() {
    let (dir, pintle) = (TempDir::new("login"), Server::pintle());
    let quotas = quota_flag(&dir, "- { prefix: 'users/*/', keys: 1 }");
    let flags = "--bcrypt-cost=4 --enable-console --enable-pprof --enable-v2 --metrics=extensive \
                 --initial-cluster-token private \
                 --distributed-tracing-address=http://ann:private@127.0.0.1:1";
    let flags: Vec<_> = flags.split(' ').chain([&*quotas]).collect();
    let member = Member::start(&pintle, dir.path(), &flags).unwrap();
    let flags = ["--enable-pprof", "--advertise-client-url=http://ann:private@127.0.0.1:1"];
    let proxy = Proxy::grpc(&pintle, &member.endpoint(), &flags).unwrap();
    let v2_key = format!("http://{}/v2/keys/private", member.endpoint());
    assert_eq!(curl(&dir, &v2_key, &["-XPUT", "-d", "value=private"]).0, 201);
    for command in ["put users/private/a private", "user add root:private", "auth enable"] {
        ok(&member, command);
    }
    let is_surveyed = || member.get("/metrics").unwrap().1.contains("prefix_used").then_some(());
    pintle_e2e::wait_until(TIMEOUT, is_surveyed).unwrap();
    let shared =
        "/metrics /health /debug/pprof/ /debug/pprof/cmdline /debug/pprof/goroutine?debug=1";
    let of_member = "/version /livez?verbose /readyz?verbose /debug/vars /console/ /v2/members \
                     /v2/machines /v2/stats/self /v2/stats/leader /v2/stats/store";
    for (address, paths) in [
        (member.address(), shared),
        (member.address(), of_member),
        (member.peer_address(), "/version /members /pintle/status /raft/probing"),
        (proxy.address(), shared),
        (proxy.address(), "/proxy/metrics /proxy/health"),
    ] {
        for path in paths.split(' ') {
            let (status, text) = curl(&dir, &format!("http://{address}{path}"), &[]);
            assert!(status != 404 && !text.contains("private"), "{address}{path}: {text}");
        }
    }
    let calls = "settings rights cluster members findings top usage quotas backups list search \
                 count export leases locks users";
    for call in calls.split(' ') {
        let url = format!("http://{}/console/api/{call}", member.endpoint());
        let (status, text) = curl(&dir, &url, &["-H", CONSOLE_HEADER, "-d", "{}"]);
        // Keys are in base64.
        let has_key = text.contains("private") || text.contains("dXNlcnMv");
        assert!(status != 404 && !has_key, "{call}: {text}");
    }
}
