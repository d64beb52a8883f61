//! SRV discovery against a small DNS server.

use std::net::SocketAddr;
use std::time::Duration;

use pintle_net::SrvResolver;
use pintle_node::Bootstrap;
use tokio::net::UdpSocket;

use super::{FakeDns, bootstrap_with};

/// Service name, port and target.
type Record = (&'static str, u16, &'static str);

/// Starts a DNS server with these records. Other names do not exist.
async fn serve(records: &'static [Record]) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let address = socket.local_addr().expect("the socket is bound");
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query).await {
            let _ = socket.send_to(&answer(&query[..length], records), from).await;
        }
    });
    address
}

fn labels(name: &str) -> Vec<u8> {
    let mut bytes: Vec<u8> = name
        .split('.')
        .flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat())
        .collect();
    bytes.push(0);
    bytes
}

fn answer(query: &[u8], records: &[Record]) -> Vec<u8> {
    // The question follows the header; the last 11 bytes are the query's OPT record.
    let question = &query[12..query.len() - 11];
    let wanted: Vec<_> =
        records.iter().filter(|record| question.starts_with(&labels(record.0))).collect();
    let flags: [u8; 2] = if wanted.is_empty() { [0x81, 0x83] } else { [0x81, 0x80] };
    let mut bytes = [&query[..2], &flags, &[0, 1, 0, wanted.len() as u8, 0, 0, 0, 0]].concat();
    bytes.extend(question);
    for (_, port, target) in wanted {
        let target = labels(target);
        bytes.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, 6 + target.len() as u8, 0, 1, 0, 1]);
        bytes.extend(port.to_be_bytes());
        bytes.extend(target);
    }
    bytes
}

/// Bootstraps the member `me` with `--discovery-srv=example.com`.
async fn bootstrap_from_srv(
    records: &'static [Record],
    line: &[&str],
) -> (Result<Bootstrap, String>, Vec<String>) {
    let mut names = FakeDns::of(&[
        ("a.example.com", [10, 0, 0, 1]),
        ("b.example.com", [10, 0, 0, 2]),
        ("c.example.com", [10, 0, 0, 3]),
    ]);
    let server = serve(records).await;
    names.dns = Some(SrvResolver::with_servers(vec![server], Duration::from_secs(60)));
    let line = [&["--name=me", "--discovery-srv=example.com"], line].concat();
    bootstrap_with(&line, &names).await
}

const THREE: &[Record] = &[
    ("_etcd-server._tcp.example.com", 2380, "a.example.com"),
    ("_etcd-server._tcp.example.com", 2380, "b.example.com"),
    ("_etcd-server._tcp.example.com", 2381, "c.example.com"),
];

fn members(outcome: Result<Bootstrap, String>) -> Vec<(String, String)> {
    let Ok(Bootstrap::New { members }) = outcome else { panic!("{outcome:?}") };
    let mut members: Vec<_> =
        members.iter().map(|it| (it.peer_urls.join(","), it.name.clone())).collect();
    members.sort();
    members
}

fn owned(members: &[(&str, &str)]) -> Vec<(String, String)> {
    members.iter().map(|(url, name)| ((*url).to_owned(), (*name).to_owned())).collect()
}

#[tokio::test]
async fn srv_records_name_the_members_and_this_one_by_its_address() {
    // The advertised URL may have the record's host name or its address.
    for url in ["http://b.example.com:2380", "http://10.0.0.2:2380"] {
        let advertised = format!("--initial-advertise-peer-urls={url}");
        let (outcome, messages) = bootstrap_from_srv(THREE, &[&advertised]).await;
        let expected = owned(&[
            ("http://a.example.com:2380", "0"),
            ("http://b.example.com:2380", "me"),
            ("http://c.example.com:2381", "1"),
        ]);
        assert_eq!(members(outcome), expected);
        let actual = "got bootstrap from DNS for etcd-server";
        assert_eq!(messages.iter().filter(|text| *text == actual).count(), 3);
        // The missing `etcd-server-ssl` records are logged but no error.
        assert!(messages.contains(&"failed to resolve during SRV discovery".to_owned()));
    }
}

#[tokio::test]
async fn a_service_name_suffix_selects_the_cluster() {
    let records = &[
        ("_etcd-server._tcp.example.com", 2380, "a.example.com"),
        ("_etcd-server-x._tcp.example.com", 2380, "b.example.com"),
    ];
    let line = ["--discovery-srv-name=x", "--initial-advertise-peer-urls=http://10.0.0.2:2380"];
    let (outcome, _) = bootstrap_from_srv(records, &line).await;
    assert_eq!(members(outcome), owned(&[("http://b.example.com:2380", "me")]));
}

#[tokio::test]
async fn refuses_bad_srv_records_with_etcds_texts() {
    let me = "--initial-advertise-peer-urls=http://10.0.0.2:2380";
    let error =
        bootstrap_from_srv(THREE, &["--initial-advertise-peer-urls=http://10.0.0.9:2380"]).await.0;
    assert_eq!(
        error.expect_err("this member has no record"),
        "cannot find local etcd member \"me\" in SRV records"
    );
    let secure = &[("_etcd-server-ssl._tcp.example.com", 2380, "b.example.com")];
    let error =
        bootstrap_from_srv(secure, &[me]).await.0.expect_err("this member does not use TLS");
    let mismatch = "error querying DNS SRV records for _etcd-server-ssl bootstrap at \
                    https://b.example.com:2380 from DNS for etcd-server-ssl has scheme mismatch \
                    with expected peer http://10.0.0.2:2380\n\
                    error querying DNS SRV records for _etcd-server lookup \
                    _etcd-server._tcp.example.com on 127.0.0.1:";
    assert!(error.starts_with(mismatch), "{error}");
    assert!(error.ends_with(": no such host"), "{error}");
    let nowhere = &[("_etcd-server._tcp.example.com", 2380, "nowhere.example.com")];
    let error =
        bootstrap_from_srv(nowhere, &[me]).await.0.expect_err("the target cannot be resolved");
    assert!(error.ends_with("_etcd-server lookup nowhere.example.com: no such host"), "{error}");
    let error =
        bootstrap_from_srv(THREE, &["--initial-advertise-peer-urls=http://nowhere:1"]).await.0;
    let twice = "lookup nowhere: no such host\nlookup nowhere: no such host";
    assert_eq!(error.expect_err("this member's host cannot be resolved"), twice);
}
