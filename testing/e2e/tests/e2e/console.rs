//! The web console: its pages in a browser, and the rights of its calls.

use std::net::TcpStream;
use std::process::Command;

use pintle_e2e::{CertificateAuthority, Cluster, Member, RunningCommand, Server, TempDir, in_path};
use serde_json::{Value, json};

use crate::clients::find_client;
use crate::timing::{STABLE_LEADER, TIMEOUT};

/// The browser tests put 5,000 keys at a time.
const LARGE_TXNS: &str = "--max-txn-ops=5000";
const WRITABLE: [&str; 2] = ["--enable-console", "--console-allow-writes"];

/// Runs a scenario of `testing/e2e/clients/browser/main.js`.
fn browse(scenario: &str, console_url: &str, members: &[&Member], dir: &TempDir) {
    let mut browser = browser(scenario, console_url, members);
    assert_passes(RunningCommand::start(&mut browser, "", dir.path()).unwrap());
}

fn assert_passes(browser: RunningCommand) {
    let output = browser.finish().unwrap();
    assert_eq!(output.code, 0, "{}\n{}", output.stdout, output.stderr);
}

fn browser(scenario: &str, console_url: &str, members: &[&Member]) -> Command {
    let pids: Vec<_> = members.iter().map(|member| member.pid().unwrap().to_string()).collect();
    let mut node = Command::new(in_path("node"));
    node.arg(pintle_e2e::workspace_root().join("testing/e2e/clients/browser/main.js"))
        .arg(scenario);
    node.env("NODE_PATH", find_client("browser").join("browser/node_modules"));
    node.env("PINTLE", Server::pintle().path);
    node.env("CHROMIUM", in_path("chromium")).env("CONSOLE_URL", console_url);
    node.env("ENDPOINT", format!("http://{}", members[0].endpoint())).env("PIDS", pids.join(","));
    node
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
    let url =
        pintle_e2e::wait_until(TIMEOUT, || running.stdout().strip_suffix('\n').map(str::to_owned));
    let url = url.unwrap_or_else(|| panic!("{}", running.stderr()));
    (running, url)
}

/// Runs commands of `ctl`, whose words are separated by spaces.
fn run_ctl(dir: &TempDir, flags: &[&str], commands: &[&str]) {
    for command in commands {
        let mut ctl = Command::new(Server::pintle().path);
        ctl.env_clear().arg("ctl").args(flags).args(command.split(' '));
        let output = pintle_e2e::run(&mut ctl, "", dir.path()).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
    }
}

/// Starts nginx with its default headers and limits, and returns the URL of the console there.
fn start_nginx(dir: &TempDir, member: &Member) -> (RunningCommand, String) {
    let (port, endpoint) = (pintle_e2e::free_port(), member.endpoint());
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = kinds.map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{ access_log off; {paths} server {{
           listen 127.0.0.1:{port};
           location /etcd/console {{ proxy_pass http://{endpoint}/console; }}
         }} }}"
    );
    std::fs::write(dir.join("nginx.conf"), config).unwrap();
    let mut nginx = Command::new(find_client("nginx").join("nginx/usr/sbin/nginx"));
    nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(dir.path());
    let running = RunningCommand::start(&mut nginx, "", dir.path()).unwrap();
    let listens = pintle_e2e::wait_until(TIMEOUT, || TcpStream::connect(("127.0.0.1", port)).ok());
    assert!(listens.is_some(), "{}", running.stderr());
    (running, format!("http://etcd.example.test:{port}/etcd/console"))
}

/// Returns the status and the output of curl.
pub(crate) fn curl(dir: &TempDir, url: &str, options: &[&str]) -> (u16, String) {
    let mut command = Command::new("curl");
    command.args(["-sS", "--noproxy", "*", "-w", "\n%{http_code}", url]).args(options);
    let output = pintle_e2e::run(&mut command, "", dir.path()).unwrap();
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
#[ignore = "needs Chromium and Playwright"]
fn the_overview_recovers_when_members_have_forgotten_its_token() {
    let flags = ["--enable-console", "--bcrypt-cost=4", "--auth-token-ttl=15"];
    let flags = [&flags[..], &STABLE_LEADER].concat();
    let mut cluster = Cluster::start("console", &[&Server::pintle(); 3], &flags).unwrap();
    let url = format!("http://{}/console", cluster.member(0).endpoint());
    let mut browser = browser("tokens", &url, &[0, 1, 2].map(|at| cluster.member(at)));
    let mut browser = RunningCommand::start(&mut browser, "", cluster.temp_dir().path()).unwrap();
    let mut wait_for = |step| {
        assert!(browser.reaches(step), "{}\n{}", browser.stdout(), browser.stderr());
    };
    wait_for("aMemberIsDown");
    cluster.stop(1).unwrap();
    wait_for("allMembersAnswer");
    cluster.restart(1).unwrap();
    assert_passes(browser);
}

#[test]
fn ctl_keeps_a_session_that_one_of_its_endpoints_has_forgotten() {
    let flags = ["--bcrypt-cost=4"];
    let mut cluster = Cluster::start("console", &[&Server::pintle(); 3], &flags).unwrap();
    let endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint()).join(",");
    let (dir, flags) =
        (TempDir::new("console"), ["--endpoints", &endpoints, "--command-timeout=1m"]);
    run_ctl(&dir, &flags, &["user add root:secret", "auth enable"]);
    let (_ctl, url) = start_ctl(&dir, &flags);
    let user = json!({ "user": { "name": "root", "password": "secret" } });
    let login = pintle_e2e::wait_until(TIMEOUT, || {
        let (status, login) = call(&dir, &url, "login", &user, &[]);
        (status == 200).then(|| json!({ "login": serde_json::from_str::<Value>(&login).unwrap() }))
    });
    let login = login.unwrap();
    cluster.stop(1).unwrap();
    cluster.restart(1).unwrap();
    let all_answer = pintle_e2e::wait_until(TIMEOUT, || {
        let (status, members) = call(&dir, &url, "members", &login, &[]);
        assert_ne!(status, 401, "{members}");
        (status == 200 && !members.contains("absence")).then_some(())
    });
    assert!(all_answer.is_some());
    // A token that no member knows is not renewed, although the password would still be right.
    let root = [&flags[..], &["--user=root:secret"]].concat();
    run_ctl(&dir, &root, &["auth disable"]);
    run_ctl(&dir, &flags, &["auth enable"]);
    let has_ended = || (call(&dir, &url, "members", &login, &[]).0 == 401).then_some(());
    assert!(pintle_e2e::wait_until(TIMEOUT, has_ended).is_some());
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
#[ignore = "needs nginx, Chromium and Playwright"]
fn the_pages_for_daily_work_function_behind_nginx() {
    let dir = TempDir::new("console");
    let start = |flags: &[&str]| Member::start(&Server::pintle(), &dir.join("m"), flags).unwrap();
    let backups = format!("--backup-url=file://{}", dir.join("backups").display());
    // The writes of the second start leave a gap in the backups.
    for (flags, command) in [(&[&*backups][..], "backup now"), (&[], "put a 2")] {
        let mut member = start(flags);
        run_ctl(&dir, &["--endpoints", &member.endpoint()], &["put a 1", command]);
        member.stop().unwrap();
    }
    std::fs::write(dir.join("quotas"), "- { prefix: /services/, keys: 1500 }").unwrap();
    let flags = [
        &backups,
        "--backup-verify-interval=10s",
        &format!("--quota-file={}", dir.join("quotas").display()),
        "--host-whitelist=*,etcd.example.test",
        "--initial-cluster-token=production",
        "--bcrypt-cost=4",
        LARGE_TXNS,
    ];
    let member = start(&[&flags[..], &WRITABLE].concat());
    let (_nginx, url) = start_nginx(&dir, &member);
    browse("proxy", &url, &[&member], &dir);
}

#[test]
#[ignore = "needs nginx"]
fn calls_through_nginx_are_checked_by_the_console_alone() {
    let dir = TempDir::new("console");
    let member = Member::start(&Server::pintle(), &dir.join("member"), &WRITABLE).unwrap();
    let (_nginx, url) = start_nginx(&dir, &member);
    let url = url.replace("etcd.example.test", "127.0.0.1") + "/";
    // A browser sends these to a proxy with TLS, whose name the member need not know.
    let put = |site: &str| {
        let site = format!("Sec-Fetch-Site: {site}");
        let headers = ["-H", "Origin: https://etcd.example.test", "-H", &site];
        call(&dir, &url, "put", &put_a(), &headers).0
    };
    assert_eq!((put("cross-site"), put("same-origin")), (403, 200));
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
        for name in ["put", "delete", "undelete", "import", "revoke"] {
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

/// Two members that demand client certificates. Theirs is that of `admin`, who has the role root.
/// `alice` may read the key `b`, but not `a`.
struct SecureCluster {
    _members: [RunningCommand; 2],
    endpoint: String,
    /// The console of the first member.
    url: String,
    dir: TempDir,
}

impl SecureCluster {
    fn start(has_own_http_port: bool) -> Self {
        let dir = TempDir::new("console");
        let authority = CertificateAuthority::new(&dir.join("tls")).unwrap();
        authority.issue("admin", 1).and_then(|()| authority.issue("alice", 2)).unwrap();
        let urls =
            |scheme| [0, 1].map(|_| format!("{scheme}://127.0.0.1:{}", pintle_e2e::free_port()));
        let (clients, peers) = (urls("https"), urls("http"));
        let http = if has_own_http_port { urls("https") } else { clients.clone() };
        let members = [0, 1].map(|at| {
            let mut pintle = Command::new(Server::pintle().path);
            pintle.env_clear().current_dir(dir.path()).args(WRITABLE).args([
                format!("--name=m{at}"),
                format!("--initial-cluster=m0={},m1={}", peers[0], peers[1]),
                format!("--listen-client-urls={}", clients[at]),
                format!("--advertise-client-urls={}", clients[at]),
                format!("--listen-peer-urls={}", peers[at]),
                format!("--initial-advertise-peer-urls={}", peers[at]),
            ]);
            pintle.args(["--cert-file=tls/admin.crt", "--key-file=tls/admin.key"]);
            pintle.args(["--trusted-ca-file=tls/ca.crt", "--client-cert-auth", "--bcrypt-cost=4"]);
            if has_own_http_port {
                pintle.args(["--listen-client-http-urls", &http[at]]);
            }
            RunningCommand::start(&mut pintle, "", dir.path()).unwrap()
        });
        let is_ready = |member: &RunningCommand| member.stderr().contains("serving the console");
        pintle_e2e::wait_until(TIMEOUT, || members.iter().all(is_ready).then_some(())).unwrap();
        let (endpoint, url) =
            (format!("--endpoints={}", clients[0]), format!("{}/console/", http[0]));
        let cluster = Self { _members: members, endpoint, url, dir };
        let commands = [
            "put a 1",
            "put b 2",
            "user add root:secret",
            "user grant-role root root",
            "user add admin --no-password",
            "user grant-role admin root",
            "role add team",
            "role grant-permission team read b",
            "user add alice:secret",
            "user grant-role alice team",
            "auth enable",
        ];
        cluster.with_certificate("admin", &[&cluster.endpoint], |flags| {
            run_ctl(&cluster.dir, flags, &commands);
        });
        cluster
    }

    /// Adds the flags for a certificate, which are the same for `ctl` and curl.
    fn with_certificate<T>(&self, name: &str, flags: &[&str], run: impl Fn(&[&str]) -> T) -> T {
        let files = ["ca.crt".to_owned(), format!("{name}.crt"), format!("{name}.key")];
        let [ca, cert, key] = files.map(|it| self.dir.join("tls").join(it).display().to_string());
        run(&[&["--cacert", &ca, "--cert", &cert, "--key", &key], flags].concat())
    }

    fn start_ctl(&self, certificate: &str, flag: &str) -> (RunningCommand, String) {
        self.with_certificate(certificate, &[&self.endpoint, flag], |it| start_ctl(&self.dir, it))
    }

    fn call(&self, certificate: &str, url: &str, name: &str, arguments: &Value) -> (u16, Value) {
        let (status, text) =
            self.with_certificate(certificate, &[], |it| call(&self.dir, url, name, arguments, it));
        (status, serde_json::from_str(&text).unwrap())
    }
}

#[test]
fn a_call_has_the_rights_of_the_browsers_certificate_and_not_of_the_members() {
    let cluster = SecureCluster::start(true);
    let (_ctl, ctl_url) = cluster.start_ctl("alice", "--allow-writes");
    for url in [&cluster.url, &ctl_url] {
        let call = |name, arguments: Value| cluster.call("alice", url, name, &arguments);
        assert_eq!(call("list", json!({})).1["total"], 1);
        assert_eq!(call("members", json!({})).1["members"][0]["status"]["has_leader"], true);
        for name in ["get", "put", "count", "history", "export", "undelete", "usage"] {
            assert_eq!(call(name, put_a()).0, 403, "{name}");
        }
        // The name in a call gives no right.
        assert_eq!(call("search", json!({ "login": { "name": "root" } })).0, 403);
    }
    assert_eq!(cluster.call("admin", &cluster.url, "findings", &json!({})).0, 200);
}

#[test]
fn with_client_certificates_all_members_are_shown_and_totals_only_to_root() {
    let cluster = SecureCluster::start(false);
    let arguments = json!({ "member": "1", "target": "file:///none" });
    let call = |user, name| cluster.call(user, &cluster.url, name, &arguments);
    for (user, is_root) in [("admin", true), ("alice", false)] {
        let other = pintle_e2e::wait_until(TIMEOUT, || {
            call(user, "members").1["members"][1].get("status").cloned()
        });
        let other = other.unwrap();
        for total in ["keys", "counters", "db_bytes"] {
            assert_eq!(other[total].is_null(), !is_root, "{other}");
        }
    }
    assert_eq!(call("admin", "findings").0, 200);
    for name in ["findings", "top", "backups", "restorable"] {
        assert_eq!(call("alice", name).0, 403, "{name}");
    }
}

#[test]
fn the_user_of_ctl_counts_and_not_its_certificate() {
    let cluster = SecureCluster::start(false);
    for (certificate, user, status) in [("admin", "alice", 403), ("alice", "root", 200)] {
        let (_ctl, url) = cluster.start_ctl(certificate, &format!("--user={user}:secret"));
        let call = |name, login: &Value| {
            cluster.call(certificate, &url, name, &json!({ "key": "YQ==", "login": login }))
        };
        for nobody in [json!({}), json!({ "token": "" }), json!({ "token": "Bearer " })] {
            assert_eq!(call("get", &nobody).0, 401, "{nobody}");
        }
        let (_, login) = call("login", &json!({}));
        assert_eq!(call("get", &login).0, status);
        assert_eq!((call("logout", &login).0, call("get", &login).0), (200, 401));
    }
}

#[test]
fn a_shared_login_is_valid_at_another_console() {
    let cluster = SecureCluster::start(false);
    let (_ctl, other) = cluster.start_ctl("alice", "--allow-writes");
    for (shared, status) in [(false, 401), (true, 200)] {
        let user = json!({ "user": { "name": "root", "password": "secret" }, "shared": shared });
        let (_, login) = cluster.call("alice", &cluster.url, "login", &user);
        let read = json!({ "key": "YQ==", "login": login });
        assert_eq!(cluster.call("alice", &other, "get", &read).0, status);
    }
}

#[test]
fn neither_undo_nor_undelete_brings_back_a_released_lock() {
    let dir = TempDir::new("console");
    let member = Member::start(&Server::pintle(), &dir.join("member"), &WRITABLE).unwrap();
    let ctl = |words: &[&str]| {
        let mut command = Command::new(Server::pintle().path);
        command.args(words).args(["--endpoints", &member.endpoint()]);
        pintle_e2e::run(&mut command, "", dir.path()).unwrap()
    };
    let granted = ctl(&["lease", "grant", "600"]).stdout;
    let lease = granted.split(' ').nth(1).unwrap().trim_start_matches('0');
    ctl(&["put", &format!("a/{lease}"), "", "--lease", lease]);
    ctl(&["del", "a", "--prefix"]);
    let undeleted = ctl(&["undelete", "a", "--prefix", "--rev=2"]);
    assert!(undeleted.stderr.contains("like locks"), "{undeleted:?}");
    assert_eq!((undeleted.code, ctl(&["get", "a", "--prefix"]).stdout.as_str()), (0, ""));
    let url = format!("http://{}/console/", member.endpoint());
    let undo = json!({ "key": "YQ==", "is_prefix": true, "revision": "2" });
    let (_, text) = call(&dir, &url, "undelete", &undo, &[]);
    assert!(text.contains("like a lock"), "{text}");
}
