//! Members and clients with `HTTP_PROXY` and `HTTPS_PROXY`.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use pintle_e2e::{RunningCommand, Server, TempDir, free_port};

use crate::timing::TIMEOUT;

/// A name of this machine that only the proxy knows, and the address to listen on.
const FAR: (&str, &str) = ("far.invalid", "127.0.0.1");
/// An address of this machine that is no exception from proxies, and the address to listen on.
const NEAR: (&str, &str) = ("0.0.0.0", "127.0.0.1");
const PASSWORD: &str = "password-of-the-proxy";

/// A proxy that takes each host for 127.0.0.1. Its threads run until the process of the test ends.
struct Proxy {
    url: String,
    /// The head of the first request of each connection.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://me:{PASSWORD}@{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let proxy = Proxy { url, requests: Arc::clone(&requests) };
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let requests = Arc::clone(&requests);
                std::thread::spawn(move || relay(client, &requests));
            }
        });
        proxy
    }

    /// Returns whether a request with credentials has begun with this text.
    fn has_seen(&self, start: &str) -> bool {
        let has_credentials = |head: &str| head.to_lowercase().contains("proxy-authorization: ");
        self.requests.lock().unwrap().iter().any(|it| it.starts_with(start) && has_credentials(it))
    }
}

fn relay(mut client: TcpStream, requests: &Mutex<Vec<String>>) -> io::Result<()> {
    let (mut head, mut byte) = (String::new(), [0]);
    while !head.ends_with("\r\n\r\n") {
        client.read_exact(&mut byte)?;
        head.push(byte[0].into());
    }
    requests.lock().unwrap().push(head.clone());
    let target = head.split(' ').nth(1).unwrap().trim_start_matches("http://");
    let port: u16 = target.split([':', '/']).nth(1).unwrap().parse().unwrap();
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    match head.starts_with("CONNECT") {
        true => client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?,
        false => server.write_all(head.as_bytes())?,
    }
    let (mut from_server, mut to_client) = (server.try_clone()?, client.try_clone()?);
    std::thread::spawn(move || {
        let _ = io::copy(&mut from_server, &mut to_client);
        to_client.shutdown(Shutdown::Both)
    });
    let _ = io::copy(&mut client, &mut server);
    server.shutdown(Shutdown::Both)
}

/// Members and clients that share a directory and an environment.
pub(super) struct Processes {
    members: Vec<RunningCommand>,
    variables: Vec<(String, String)>,
    pub(super) dir: TempDir,
}

impl Processes {
    pub(super) fn new(name: &str, variables: &[(&str, &str)]) -> Processes {
        let variables = variables.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        Processes { members: Vec::new(), variables, dir: TempDir::new(name) }
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(Server::pintle().path);
        command.env_clear().envs(self.variables.clone()).current_dir(self.dir.path());
        command.args(arguments.split_whitespace());
        command
    }

    /// Starts the next member, and returns its client port.
    fn start(&mut self, scheme: &str, (host, ip): (&str, &str), peer: u16, flags: &str) -> u16 {
        let (at, client) = (self.members.len(), free_port());
        let mut command = self.command(&format!(
            "--name=m{at} {flags} \
             --listen-peer-urls={scheme}://{ip}:{peer} --listen-client-urls=http://{ip}:{client} \
             --initial-advertise-peer-urls={scheme}://{host}:{peer} \
             --advertise-client-urls=http://{host}:{client}"
        ));
        self.members.push(RunningCommand::start(&mut command, "", self.dir.path()).unwrap());
        client
    }

    /// Starts two members that advertise a host and listen on an address. Returns the client ports.
    pub(super) fn start_cluster(
        &mut self,
        scheme: &str,
        at: (&str, &str),
        flags: &str,
    ) -> [u16; 2] {
        let peers = [free_port(), free_port()];
        let urls = peers.map(|port| format!("{scheme}://{}:{port}", at.0));
        let flags = format!("{flags} --initial-cluster=m0={},m1={}", urls[0], urls[1]);
        peers.map(|port| self.start(scheme, at, port, &flags))
    }

    /// Repeats a put until it succeeds.
    pub(super) fn wait_for_put(&self, endpoints: &str) {
        let mut last = None;
        let succeeded = pintle_e2e::wait_until(TIMEOUT, || {
            let mut command = self.command(&format!("ctl --endpoints={endpoints} put k v"));
            let output = last.insert(pintle_e2e::run(&mut command, "", self.dir.path()).unwrap());
            (output.code == 0).then_some(())
        });
        assert!(succeeded.is_some(), "{last:?}\n{}", self.logs());
    }

    fn logs(&self) -> String {
        self.members.iter().map(RunningCommand::stderr).collect()
    }
}

#[test]
fn plain_peers_use_http_proxy_and_the_client_https_proxy() {
    let (plain, secure) = (Proxy::start(), Proxy::start());
    let variables = [("http_proxy", &*plain.url), ("HTTPS_PROXY", &*secure.url)];
    let mut processes = Processes::new("proxy-plain", &variables);
    let ports = processes.start_cluster("http", FAR, "");
    processes.wait_for_put(&format!("http://far.invalid:{}", ports[0]));
    assert!(plain.has_seen("GET http://far.invalid:") && !plain.has_seen("CONNECT"));
    assert!(secure.has_seen(&format!("CONNECT far.invalid:{} ", ports[0])));
    assert!(!processes.logs().contains(PASSWORD));
}

#[test]
fn peers_with_tls_use_a_tunnel_through_https_proxy() {
    let proxy = Proxy::start();
    let mut processes = Processes::new("proxy-tls", &[("HTTPS_PROXY", &proxy.url)]);
    let ports = processes.start_cluster("https", FAR, "--peer-auto-tls");
    processes.wait_for_put(&format!("http://127.0.0.1:{}", ports[0]));
    assert!(proxy.has_seen("CONNECT far.invalid:") && !proxy.has_seen("CONNECT 127."));
}

#[test]
fn https_proxy_does_not_come_between_members_without_tls() {
    let proxy = Proxy::start();
    let mut processes = Processes::new("proxy-unused", &[("HTTPS_PROXY", &proxy.url)]);
    let peer = free_port();
    processes.start("http", NEAR, peer, &format!("--initial-cluster=m0=http://0.0.0.0:{peer}"));
    let port = processes.start("http", NEAR, free_port(), &format!("--join=http://0.0.0.0:{peer}"));
    // The exception for the first endpoint applies to the second one.
    processes.wait_for_put(&format!("127.0.0.1:{},0.0.0.0:{port}", free_port()));
    assert_eq!(*proxy.requests.lock().unwrap(), [""; 0]);
}

#[test]
fn backups_and_discovery_use_the_proxy_and_its_password_is_not_logged() {
    let (proxy, closed) = (Proxy::start(), free_port());
    let mut variables = vec![("HTTP_PROXY", &*proxy.url), ("HTTPS_PROXY", &*proxy.url)];
    variables.extend([("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key")]);
    let mut processes = Processes::new("proxy-others", &variables);
    let (local, server) = (("127.0.0.1", "127.0.0.1"), format!("far.invalid:{closed}"));
    for flags in [
        format!("--backup-url=s3://backups/prod?endpoint=http://{server}"),
        format!("--discovery-token=token --discovery-endpoints=http://{server}"),
        format!("--discovery=http://{server}/v2/keys/token --discovery-proxy={}", proxy.url),
    ] {
        processes.start("http", local, free_port(), &flags);
    }
    let has_seen_all = || {
        let asks = |path| ["GET", "PUT"].map(|it| format!("{it} http://{server}/{path}"));
        let has_asked = |path| asks(path).iter().any(|start| proxy.has_seen(start));
        has_asked("backups") && has_asked("v2/") && proxy.has_seen(&format!("CONNECT {server} "))
    };
    let has_seen = pintle_e2e::wait_until(TIMEOUT, || has_seen_all().then_some(()));
    assert!(has_seen.is_some(), "{:?}\n{}", proxy.requests, processes.logs());
    assert!(!processes.logs().contains(PASSWORD), "{}", processes.logs());
}
