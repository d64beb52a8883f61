//! A member and a `grpc-proxy` with TLS listeners of all kinds.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;

use pintle_e2e::{
    CertificateAuthority, GrpcClient, RunningCommand, Server, TempDir, free_port, wait_until,
};
use pintle_net::{ClientTls, TlsInfo, Url};
use pintle_proto::etcdserverpb::RangeRequest;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;

use crate::timing::TIMEOUT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Grpc,
    Http,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct TlsListener {
    pub(super) name: &'static str,
    pub(super) address: SocketAddr,
    protocol: Protocol,
}

impl TlsListener {
    fn new(name: &'static str, protocol: Protocol) -> Self {
        Self { name, protocol, address: SocketAddr::from(([127, 0, 0, 1], free_port())) }
    }

    fn url(&self) -> String {
        format!("https://{}", self.address)
    }
}

pub(super) struct TlsServers {
    pub(super) listeners: Vec<TlsListener>,
    pub(super) authority: CertificateAuthority,
    runtime: Runtime,
    _proxy: RunningCommand,
    _member: RunningCommand,
    // Declared after the servers, so that the directory outlives them.
    _temp_dir: TempDir,
}

impl TlsServers {
    /// Starts the member and the proxy, each with this limit of open files. All listeners require a
    /// client certificate, and check the revocation list.
    pub(super) fn start(open_files: u64) -> Self {
        let pintle = Server::pintle();
        let temp_dir = TempDir::new("tls-listeners");
        let authority = CertificateAuthority::new(&temp_dir.join("certs")).unwrap();
        for (name, serial) in [("server", 10), ("client", 11), ("friend", 12)] {
            authority.issue(name, serial).unwrap();
        }
        authority.issue_without_name("proxy", 13).unwrap();
        let run = |arguments: Vec<String>, ready: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", &format!("ulimit -n {open_files}; exec \"$0\" \"$@\"")]);
            command.arg(&pintle.path).args(arguments).current_dir(temp_dir.path());
            let running = RunningCommand::start(&mut command, "", temp_dir.path()).unwrap();
            let begun = wait_until(TIMEOUT, || running.stderr().contains(ready).then_some(()));
            assert!(begun.is_some(), "{}", running.stderr());
            running
        };
        let file = |name: &str| authority.file(name).display().to_string();
        let files = |prefix: &str, crl: &str| {
            vec![
                format!("--{prefix}cert-file={}", file("server.crt")),
                format!("--{prefix}key-file={}", file("server.key")),
                format!("--{prefix}trusted-ca-file={}", file("ca.crt")),
                format!("--{crl}={}", file("crl.der")),
            ]
        };

        let grpc = TlsListener::new("client, gRPC", Protocol::Grpc);
        let both = TlsListener::new("client, with and without TLS", Protocol::Grpc);
        let http = TlsListener::new("client, HTTP", Protocol::Http);
        let metrics = TlsListener::new("metrics", Protocol::Http);
        let peer = TlsListener::new("peer", Protocol::Http);
        let clients = format!("{},{},http://{}", grpc.url(), both.url(), both.address);
        let mut arguments = files("", "client-crl-file");
        arguments.extend(files("peer-", "peer-crl-file"));
        arguments.extend([
            "--unsafe-no-fsync".to_owned(),
            "--client-cert-auth".to_owned(),
            "--peer-client-cert-auth".to_owned(),
            format!("--listen-client-urls={clients}"),
            format!("--advertise-client-urls={}", grpc.url()),
            format!("--listen-client-http-urls={}", http.url()),
            format!("--listen-metrics-urls={}", metrics.url()),
            format!("--listen-peer-urls={}", peer.url()),
            format!("--initial-advertise-peer-urls={}", peer.url()),
            format!("--initial-cluster=default={}", peer.url()),
        ]);
        let member = run(arguments, "ready to serve client requests");

        let proxied = TlsListener::new("proxy", Protocol::Grpc);
        let proxied_metrics = TlsListener::new("metrics of the proxy", Protocol::Http);
        let mut arguments = vec!["grpc-proxy".to_owned(), "start".to_owned()];
        arguments.extend(files("", "client-crl-file"));
        arguments.extend([
            format!("--endpoints={}", grpc.url()),
            format!("--cert={}", file("proxy.crt")),
            format!("--key={}", file("proxy.key")),
            format!("--cacert={}", file("ca.crt")),
            format!("--listen-addr={}", proxied.address),
            format!("--metrics-addr={}", proxied_metrics.url()),
        ]);
        let proxy = run(arguments, "started gRPC proxy");
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        Self {
            listeners: vec![grpc, both, http, metrics, peer, proxied, proxied_metrics],
            authority,
            runtime: builder.worker_threads(1).enable_all().build().unwrap(),
            _proxy: proxy,
            _member: member,
            _temp_dir: temp_dir,
        }
    }

    /// Returns a client with this certificate.
    pub(super) fn client(&self, name: &str) -> TlsClient<'_> {
        let file = |name: &str| self.authority.file(name).into_os_string();
        let info = TlsInfo {
            cert_file: file(&format!("{name}.crt")),
            key_file: file(&format!("{name}.key")),
            trusted_ca_file: file("ca.crt"),
            ..TlsInfo::default()
        };
        let client = |protocol| ClientTls::new(&info, &[protocol]).unwrap();
        TlsClient { runtime: &self.runtime, grpc: client("h2"), http: client("http/1.1") }
    }
}

/// A client that resumes its TLS sessions.
pub(super) struct TlsClient<'a> {
    runtime: &'a Runtime,
    grpc: Arc<ClientTls>,
    http: Arc<ClientTls>,
}

impl TlsClient<'_> {
    /// Returns whether the server answers a request on a new connection.
    pub(super) fn is_served(&self, listener: &TlsListener) -> bool {
        self.runtime.block_on(async {
            match listener.protocol {
                Protocol::Grpc => self.range(listener).await.is_ok(),
                Protocol::Http => {
                    self.get(listener).await.is_ok_and(|answer| answer.starts_with(b"HTTP/1.1 "))
                }
            }
        })
    }

    async fn range(&self, listener: &TlsListener) -> anyhow::Result<()> {
        let stream = self.grpc.connect(&Url::parse(&listener.url())?).await?;
        let grpc =
            GrpcClient::handshake(stream, listener.address, &h2::client::Builder::new()).await?;
        let request = RangeRequest { key: "k".into(), ..RangeRequest::default() };
        let reply = grpc.call(&request).await;
        reply.map(drop).map_err(|status| anyhow::anyhow!("{status:?}"))
    }

    async fn get(&self, listener: &TlsListener) -> anyhow::Result<Vec<u8>> {
        let mut stream = self.http.connect(&Url::parse(&listener.url())?).await?;
        let request = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok(answer)
    }
}
