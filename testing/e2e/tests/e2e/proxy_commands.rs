//! The command lines of `gateway start` and `grpc-proxy start`, and the forwarding of the former.
//! Tests of the latter are in `grpc_proxy`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use pintle_e2e::{Member, Proxy, Server, TempDir};

use crate::timing::TIMEOUT;

const GATEWAY_ARGUMENTS: [&[&str]; 14] = [
    &[],
    &["-h"],
    &["nonsense"],
    &["start", "--help"],
    &["start", "--x"],
    &["start", "-x"],
    &["start", "--listen-addr"],
    &["start", "--retry-delay", "x"],
    &["start", "--insecure-discovery=x"],
    &["start", "word", "--listen-addr=nonsense"],
    &["start", "--endpoints=a"],
    &["start", "--endpoints=127.0.0.1:23790"],
    &["start", "--endpoints="],
    &["start", "--listen-addr=127.0.0.1:99999"],
];

const GRPC_PROXY_ARGUMENTS: [&[&str]; 24] = [
    &[],
    &["-h"],
    &["nonsense"],
    &["--debug=true", "start", "--help"],
    &["start", "--x"],
    &["start", "-x"],
    &["start", "--listen-addr"],
    &["start", "--resolver-ttl=x"],
    &["start", "--resolver-ttl=99999999999999999999"],
    &["start", "--max-concurrent-streams=4294967296"],
    &["start", "--self-signed-cert-validity=-1"],
    &["start", "--endpoints-auto-sync-interval=1"],
    &["start", "--auto-tls=x"],
    &["start", "--resolver-prefix=p"],
    &["start", "--resolver-ttl=1"],
    &["start", "--resolver-prefix=p", "--resolver-ttl=1", "--advertise-client-url="],
    &["start", "--auto-tls", "--self-signed-cert-validity=0"],
    &["start", "--tls-min-version=TLS1.1"],
    &["start", "--tls-max-version=x"],
    &["start", "--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
    &["start", "--tls-min-version=TLS1.3", "--listen-cipher-suites=TLS_AES_128_GCM_SHA256"],
    &["start", "--listen-addr=nonsense"],
    &["start", "--listen-addr=127.0.0.1:0", "--metrics-addr=127.0.0.1:0"],
    &["start", "--listen-addr=127.0.0.1:0", "--max-send-bytes=2", "--max-recv-bytes=1"],
];

#[test]
#[ignore = "needs etcd"]
fn proxy_commands_print_the_same_as_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let gateway = GATEWAY_ARGUMENTS.iter().map(|arguments| ("gateway", arguments));
    let all = gateway.chain(GRPC_PROXY_ARGUMENTS.iter().map(|arguments| ("grpc-proxy", arguments)));
    for (command, arguments) in all {
        let [ours, theirs] = [&pintle, &etcd].map(|server| {
            // Help texts contain the name of the program.
            let mut program = Command::new(&server.path);
            let output = program.arg0("etcd").arg(command).args(*arguments).output().unwrap();
            let text =
                |bytes: &[u8]| pintle_e2e::without_descriptions(&String::from_utf8_lossy(bytes));
            // Log lines may follow an output that has no line end.
            let stderr = text(&output.stderr);
            let stderr = stderr.lines().filter_map(|line| line.split("{\"level\"").next());
            let mut stderr: Vec<_> = stderr.filter(|line| !line.is_empty()).collect();
            // etcd prints the error again after the usage.
            if stderr.first().and_then(|line| line.strip_prefix("Error: "))
                == stderr.last().copied()
            {
                stderr.pop();
            }
            (output.status.code(), text(&output.stdout), stderr.join("\n"))
        });
        assert_eq!(ours, theirs, "{command} {arguments:?}");
    }
}

/// Returns the answer of a member through the proxy.
fn version(proxy: &Proxy) -> Option<String> {
    let mut stream = TcpStream::connect(proxy.address()).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.write_all(b"GET /version HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    answer.contains("etcdserver").then_some(answer)
}

#[test]
fn the_gateway_command_forwards_to_any_live_member() {
    let pintle = Server::pintle();
    let temp_dirs = [(); 2].map(|()| TempDir::new("proxies"));
    let mut members = temp_dirs
        .each_ref()
        .map(|temp_dir| Member::start(&pintle, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap());
    let [first, second] = members.each_ref().map(Member::endpoint);
    let proxy = Proxy::gateway(&pintle, &format!("http://{first},{second}")).unwrap();
    for _ in 0..4 {
        assert!(version(&proxy).is_some());
    }
    members[0].kill().unwrap();
    for _ in 0..4 {
        assert!(version(&proxy).is_some());
    }
    members[1].kill().unwrap();
    assert_eq!(version(&proxy), None);
    members[0].restart(&pintle).unwrap();
    let is_forwarding = pintle_e2e::wait_until(TIMEOUT, || version(&proxy));
    assert!(is_forwarding.is_some(), "the gateway has not connected again");
}
