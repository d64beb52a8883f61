//! The web console: its pages in a browser, and the rights of its calls.

use std::process::Command;

use e2e::{CertificateAuthority, Cluster, Member, RunningCommand, Server, TempDir, in_path};
use serde_json::{Value, json};

use crate::clients::find_client;
use crate::timing::TIMEOUT;

/// The browser tests put 5,000 keys at a time.
const LARGE_TXNS: &str = "--max-txn-ops=5000";
const WRITABLE: [&str; 2] = ["--enable-console", "--console-allow-writes"];

/// Runs a scenario of `crates/e2e/clients/browser/main.js`.
fn browse(scenario: &str, console_url: &str, members: &[&Member], dir: &TempDir) {
    let pids: Vec<_> = members.iter().map(|member| member.pid().unwrap().to_string()).collect();
    let mut node = Command::new(in_path("node"));
    node.arg(e2e::workspace_root().join("crates/e2e/clients/browser/main.js")).arg(scenario);
    node.env("NODE_PATH", find_client("browser").join("browser/node_modules"));
    node.env("CHROMIUM", in_path("chromium")).env("CONSOLE_URL", console_url);
    node.env("ENDPOINT", format!("http://{}", members[0].endpoint())).env("PIDS", pids.join(","));
    let output = e2e::run(&mut node, "", dir.path()).unwrap();
    assert_eq!(output.code, 0, "{}\n{}", output.stdout, output.stderr);
}

fn browse_three_members(scenario: &str) {
    let flags = [&WRITABLE[..], &["--enable-v2", LARGE_TXNS]].concat();
    let cluster = Cluster::start("console", &[&Server::pintle(); 3], &flags).unwrap();
    let members = [0, 1, 2].map(|at| cluster.member(at));
    let url = format!("http://{}/console", members[0].endpoint());
    browse(scenario, &url, &members, cluster.temp_dir());
}

/// Starts `ctl console`, and returns the URL that it prints.
fn start_ctl(dir: &TempDir, flags: &[&str]) -> (RunningCommand, String) {
    let mut command = Command::new(Server::pintle().path);
    command.env_clear().args(["ctl", "console"]).args(flags);
    let running = RunningCommand::start(&mut command, "", dir.path()).unwrap();
    let url = e2e::wait_until(TIMEOUT, || running.stdout().strip_suffix('\n').map(str::to_owned));
    let url = url.unwrap_or_else(|| panic!("{}", running.stderr()));
    (running, url)
}

/// Returns the status and the output of curl.
fn curl(dir: &TempDir, url: &str, options: &[&str]) -> (u16, String) {
    let mut command = Command::new("curl");
    command.args(["-sS", "--noproxy", "*", "-w", "\n%{http_code}", url]).args(options);
    let output = e2e::run(&mut command, "", dir.path()).unwrap();
    let (text, status) = output.stdout.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), text.to_owned())
}

/// Makes a call as a page does. `url` is that of the console, with the token of `ctl` if any.
fn call(
    dir: &TempDir,
    url: &str,
    name: &str,
    arguments: &Value,
    options: &[&str],
) -> (u16, String) {
    let (url, token) = url.split_once("#token=").unwrap_or((url, "none"));
    let (header, body) = (format!("X-Console-Token: {token}"), arguments.to_string());
    curl(dir, &format!("{url}api/{name}"), &[&["-H", &header, "-d", &body], options].concat())
}

/// The arguments that put the key `a`.
fn put_a() -> Value {
    json!({ "key": "YQ==", "value": "Yg==", "revision": "0" })
}

#[test]
#[ignore = "needs Chromium and Playwright"]
fn all_pages_work_on_three_members() {
    browse_three_members("open");
}

#[test]
#[ignore = "needs Chromium and Playwright"]
fn all_pages_work_with_auth() {
    browse_three_members("auth");
}

#[test]
#[ignore = "needs etcd, Chromium and Playwright"]
fn ctl_serves_the_key_pages_for_etcd() {
    let dir = TempDir::new("console");
    let etcd = Member::start(&Server::etcd(), &dir.join("etcd"), &[LARGE_TXNS]).unwrap();
    let (_ctl, url) = start_ctl(&dir, &["--allow-writes", "--endpoints", &etcd.endpoint()]);
    browse("etcd", &url, &[&etcd], &dir);
}

#[test]
fn it_is_off_by_default_and_then_read_only() {
    let (dir, pintle) = (TempDir::new("console"), Server::pintle());
    let plain = Member::start(&pintle, &dir.join("plain"), &[]).unwrap();
    assert_eq!(plain.get("/console/").unwrap().0, 404);
    let member = Member::start(&pintle, &dir.join("member"), &["--enable-console"]).unwrap();
    let url = format!("http://{}/console/", member.endpoint());
    assert!(member.log().contains(&url), "{}", member.log_tail());
    let (_ctl, ctl_url) = start_ctl(&dir, &["--endpoints", &member.endpoint()]);
    for url in [&url, &ctl_url] {
        for name in ["put", "delete"] {
            let (status, text) = call(&dir, url, name, &put_a(), &[]);
            assert!(status == 403 && text.contains("read-only"), "{text}");
        }
        assert!(call(&dir, url, "list", &json!({}), &[]).1.contains(r#""total":0"#));
    }
    let without_token = ctl_url.split('#').next().unwrap();
    assert_eq!(call(&dir, without_token, "list", &json!({}), &[]).0, 403);
}

#[test]
fn other_sites_are_refused_and_changes_are_audited() {
    let dir = TempDir::new("console");
    let audit = format!("--audit-log={}", dir.join("audit.log").display());
    let flags = [&WRITABLE[..], &[&audit]].concat();
    let mut member = Member::start(&Server::pintle(), &dir.join("member"), &flags).unwrap();
    let url = format!("http://{}/console/", member.endpoint());
    let put = |options: &[&str]| call(&dir, &url, "put", &put_a(), options).0;
    assert_eq!(put(&["-H", "Host: other.example"]), 421);
    assert_eq!(put(&["-H", "Origin: http://other.example"]), 403);
    assert_eq!(curl(&dir, &format!("{url}api/put"), &["-d", &put_a().to_string()]).0, 403);
    let preflight = curl(&dir, &format!("{url}api/put"), &["-i", "-X", "OPTIONS"]).1;
    assert!(!preflight.contains("Access-Control"), "{preflight}");
    assert!(curl(&dir, &url, &["-i"]).1.contains("Content-Security-Policy: default-src 'none'"));
    assert_eq!((put(&["--interface", "127.0.0.2"]), put(&[])), (200, 409));
    member.stop().unwrap();
    let lines = std::fs::read_to_string(dir.join("audit.log")).unwrap();
    assert!(
        lines.lines().any(|line| line.contains("Txn") && line.contains("127.0.0.2")),
        "{lines}"
    );
}

/// The certificate of the member is that of a user with the role root.
#[test]
fn a_call_has_the_rights_of_the_browsers_certificate_and_not_of_the_members() {
    let dir = TempDir::new("console");
    let authority = CertificateAuthority::new(&dir.join("tls")).unwrap();
    authority.issue("admin", 1).and_then(|()| authority.issue("alice", 2)).unwrap();
    let file = |name: &str| authority.file(name).display().to_string();
    let endpoint = format!("https://127.0.0.1:{}", e2e::free_port());
    let tls = [
        format!("--listen-client-http-urls=https://127.0.0.1:{}", e2e::free_port()),
        format!("--listen-client-urls={endpoint}"),
        format!("--advertise-client-urls={endpoint}"),
        format!("--listen-peer-urls=http://127.0.0.1:{}", e2e::free_port()),
        format!("--cert-file={}", file("admin.crt")),
        format!("--key-file={}", file("admin.key")),
        format!("--trusted-ca-file={}", file("ca.crt")),
    ];
    let mut pintle = Command::new(Server::pintle().path);
    pintle.env_clear().current_dir(dir.path()).args(&tls).args(WRITABLE).arg("--client-cert-auth");
    let member = RunningCommand::start(&mut pintle, "", dir.path()).unwrap();
    e2e::wait_until(TIMEOUT, || member.stderr().contains("serving the console").then_some(()))
        .unwrap();
    let identity = |name: &str| {
        let [cert, key] = ["crt", "key"].map(|end| file(&format!("{name}.{end}")));
        ["--cacert".into(), file("ca.crt"), "--cert".into(), cert, "--key".into(), key]
    };
    for command in [
        "put a 1",
        "put b 2",
        "user add root --no-password",
        "user grant-role root root",
        "user add admin --no-password",
        "user grant-role admin root",
        "role add team",
        "role grant-permission team read b",
        "user add alice --no-password",
        "user grant-role alice team",
        "auth enable",
    ] {
        let mut ctl = Command::new(Server::pintle().path);
        ctl.env_clear().args(["ctl", "--endpoints", &endpoint]).args(identity("admin"));
        let output = e2e::run(ctl.args(command.split(' ')), "", dir.path()).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
    }
    let alice = identity("alice");
    let alice = alice.each_ref().map(String::as_str);
    let (_ctl, ctl_url) =
        start_ctl(&dir, &[&alice[..], &["--allow-writes", "--endpoints", &endpoint]].concat());
    let url = format!("{}/console/", tls[0].split_once('=').unwrap().1);
    for url in [&url, &ctl_url] {
        let call = |name, arguments: Value| call(&dir, url, name, &arguments, &alice);
        assert!(call("list", json!({})).1.contains(r#""total":1"#));
        assert!(call("members", json!({})).1.contains(r#""is_leader":true"#));
        for name in ["get", "put", "count", "history"] {
            assert_eq!(call(name, put_a()).0, 403, "{name}");
        }
        // The name in a call gives no right.
        assert_eq!(call("search", json!({ "login": { "name": "root" } })).0, 403);
    }
    assert!(call(&dir, &url, "findings", &json!({}), &alice).1.contains("pintle ctl console"));
    assert_eq!(call(&dir, &ctl_url, "findings", &json!({}), &[]).0, 200);
}
