//! A web page of another site cannot use a member on localhost.

use std::process::Command;

use pintle_e2e::{Member, Proxy, RunningCommand, Server, TempDir, free_port, wait_until};

use crate::console::curl;
use crate::prefixes::ok;
use crate::timing::TIMEOUT;

const OTHER_SITE: &str = "Origin: http://news.example";
/// The headers of a `GET` from a site that has pointed its name at 127.0.0.1.
const REBOUND: [&str; 4] = ["-H", "Host: news.example:2379", "-H", "Accept-Language: en"];
const KEY_A: &str = r#"{"key":"YQ=="}"#;

#[test]
fn another_site_can_neither_read_nor_change_keys() {
    let (dir, metrics) = (TempDir::new("web"), format!("http://127.0.0.1:{}", free_port()));
    let flags = ["--enable-v2", &format!("--listen-metrics-urls={metrics}")];
    let member = Member::start(&Server::pintle(), dir.path(), &flags).unwrap();
    let ask = |path: &str, options: &[&str]| {
        curl(&dir, &format!("http://{}{path}", member.endpoint()), options)
    };
    ok(&member, "put a 1");
    assert_eq!(ask("/v2/keys/a", &["-XPUT", "-d", "value=1"]).0, 201);
    let websocket = ["-H", "Connection: Upgrade", "-H", "Upgrade: websocket"];
    for origin in [OTHER_SITE, "Origin: null"] {
        for (path, options) in [
            ("/v3/kv/range", &["-d", KEY_A][..]),
            ("/v3beta/kv/deleterange", &["-d", KEY_A]),
            ("/v3/kv/deleterange", &["-XOPTIONS"]),
            ("/v3/watch", &websocket),
            ("/v2/keys/a", &[]),
            ("/v2/keys/a", &["-XDELETE"]),
            ("/debug/vars", &[]),
        ] {
            let (status, text) = ask(path, &[&["-i", "-H", origin], options].concat());
            assert!(status == 403 && text.contains("--cors='*'"), "{path}: {text}");
            assert!(!text.contains("Access-Control"), "{path}: {text}");
        }
    }
    assert_eq!(curl(&dir, &format!("{metrics}/metrics"), &["-H", OTHER_SITE]).0, 403);
    let (status, text) = ask("/v2/keys/a", &REBOUND);
    assert!(status == 403 && text.contains("--host-whitelist='*,news.example'"), "{text}");
    // The browser may keep this response, and would give it to a page if it had CORS headers.
    let (status, text) = ask("/v2/keys/a", &["-i", "-H", "Accept-Language: en"]);
    assert!(status == 200 && !text.contains("Access-Control"), "{text}");

    let node_js = [&REBOUND[..], &["-H", "Sec-Fetch-Mode: cors"]].concat();
    for allowed in [&["-H", "Host: store"][..], &["-H", "Origin: http://localhost:3000"], &node_js]
    {
        assert_eq!(ask("/v2/keys/a", allowed).0, 200);
        assert!(ask("/v3/kv/range", &[allowed, &["-d", KEY_A]].concat()).1.contains("MQ=="));
    }
}

#[test]
fn each_source_of_options_can_allow_other_sites() {
    for (flag, variable, line, status) in [
        ("--cors=*", "", "", 200),
        ("--host-whitelist=*,news.example", "", "", 200),
        ("--host-whitelist=*", "", "", 403),
        ("", "*", "", 200),
        ("", "", "cors: '*'", 200),
        // These are in etcd's sample file, and in those that are made from it.
        ("", "", "cors:", 403),
        ("", "", "cors: ''", 403),
    ] {
        let dir = TempDir::new("web");
        let [client, peer] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let urls = [
            ("listen-client-urls", &client),
            ("advertise-client-urls", &client),
            ("listen-peer-urls", &peer),
        ];
        let mut command = Command::new(Server::pintle().path);
        command.env_clear().current_dir(dir.path());
        command.envs(flag.is_empty().then_some(("ETCD_CORS", variable)));
        if line.is_empty() {
            command.args(urls.map(|(name, url)| format!("--{name}={url}")));
            command.args(flag.split_whitespace());
        } else {
            let text = urls.map(|(name, url)| format!("{name}: {url}\n")).concat() + line;
            std::fs::write(dir.join("etcd.yml"), text).unwrap();
            command.arg("--config-file=etcd.yml");
        }
        let member = RunningCommand::start(&mut command, "", dir.path()).unwrap();
        let ask = |options| curl(&dir, &format!("{client}/version"), options).0;
        let is_ready = wait_until(TIMEOUT, || (ask(&[]) == 200).then_some(()));
        assert!(is_ready.is_some(), "{}", member.stderr());
        assert_eq!(ask(&["-H", OTHER_SITE]), status, "{flag}{variable}{line}");
    }
}

#[test]
fn a_page_cannot_act_as_a_member() {
    let dir = TempDir::new("web");
    let member = Member::start(&Server::pintle(), dir.path(), &[]).unwrap();
    let ask = |path: &str, options: &[&str]| {
        curl(&dir, &format!("http://{}{path}", member.peer_address()), options).1
    };
    for path in ["/raft", "/raft/snapshot", "/leases/internal", "/members/promote/1"] {
        assert!(ask(path, &["-XPOST", "-H", OTHER_SITE]).contains("a web page"), "{path}");
    }
    assert!(ask("/raft/stream/message/1", &REBOUND).contains("a web page"));
    assert!(ask("/version", &REBOUND).contains("etcdserver"));
}

#[test]
fn the_grpc_proxy_offers_a_page_nothing() {
    let dir = TempDir::new("web");
    let member = Member::start(&Server::pintle(), dir.path(), &["--enable-v2"]).unwrap();
    let proxy = Proxy::grpc(&Server::pintle(), &member.endpoint(), &[]).unwrap();
    for (path, expected) in [("/v3/kv/range", 404), ("/v2/keys", 404), ("/metrics", 200)] {
        let url = format!("http://{}{path}", proxy.address());
        let (status, text) = curl(&dir, &url, &["-i", "-H", OTHER_SITE, "-d", KEY_A]);
        assert!(status == expected && !text.contains("Access-Control"), "{path}: {text}");
    }
}
