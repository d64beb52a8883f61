use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::rr::{Name, RecordType};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, UdpSocket};

use super::message::{Query, Response};
use super::{DnsError, SrvRecord, SrvResolver};

/// Returns the response to a query.
type Responder = fn(&[u8]) -> Vec<u8>;

const NAME: &str = "_etcd-server._tcp.example.com";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Builds a response with flags and records.
fn response(query: &[u8], flags: u16, records: &[(u16, u16, u16, &str)]) -> Vec<u8> {
    // Without the query's OPT record of eleven bytes at the end.
    let mut bytes = query[..query.len() - 11].to_vec();
    bytes[2..4].copy_from_slice(&(0x8180 | flags).to_be_bytes());
    bytes[6..8].copy_from_slice(&(records.len() as u16).to_be_bytes());
    bytes[10..12].copy_from_slice(&[0, 0]);
    for (priority, weight, port, target) in records {
        // A compression pointer to the question's name.
        bytes.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60]);
        let mut data: Vec<u8> =
            [*priority, *weight, *port].iter().flat_map(|number| number.to_be_bytes()).collect();
        for label in target.split('.') {
            data.push(label.len() as u8);
            data.extend(label.as_bytes());
        }
        data.push(0);
        bytes.extend((data.len() as u16).to_be_bytes());
        bytes.extend(data);
    }
    bytes
}

fn record(priority: u16, port: u16, target: &str) -> SrvRecord {
    SrvRecord { priority, weight: 5, port, target: target.to_owned() }
}

fn free_address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], pintle_testkit::free_port()))
}

/// Answers one UDP query with each of these, in order, and a TCP query with the last one.
async fn serve(answers: Vec<Responder>) -> SocketAddr {
    let address = free_address();
    let udp = UdpSocket::bind(address).await.expect("a free port");
    let by_tcp = *answers.last().expect("the server responds");
    let tcp = TcpListener::bind(address).await.expect("a free port");
    tokio::spawn(async move {
        for response in answers {
            let mut query = [0; 512];
            let Ok((length, from)) = udp.recv_from(&mut query).await else { return };
            let _ = udp.send_to(&response(&query[..length]), from).await;
        }
    });
    tokio::spawn(async move {
        let Ok((mut stream, _)) = tcp.accept().await else { return };
        let length = stream.read_u16().await.unwrap_or_default();
        let mut query = vec![0; usize::from(length)];
        let _ = stream.read_exact(&mut query).await;
        let response = by_tcp(&query);
        let _ = stream.write_u16(response.len() as u16).await;
        let _ = stream.write_all(&response).await;
    });
    address
}

async fn lookup(answers: Vec<Responder>) -> Result<Vec<SrvRecord>, DnsError> {
    let server = serve(answers).await;
    SrvResolver::with_servers(vec![server], TIMEOUT).lookup(NAME).await
}

fn two(query: &[u8]) -> Vec<u8> {
    response(query, 0, &[(2, 5, 2380, "b.example.com"), (1, 5, 2381, "a.example.com")])
}

#[tokio::test]
async fn sorts_records_by_priority() {
    let found = lookup(vec![two]).await.expect("the server responds");
    assert_eq!(found, [record(1, 2381, "a.example.com"), record(2, 2380, "b.example.com")]);
}

#[tokio::test]
async fn ignores_responses_that_do_not_match_the_query() {
    let other_id: Responder = |query| {
        let mut bytes = response(query, 0, &[(1, 5, 1, "evil.example.com")]);
        bytes[0] ^= 1;
        bytes
    };
    let server = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let address = server.local_addr().expect("the socket is bound");
    tokio::spawn(async move {
        let mut query = [0; 512];
        let (length, from) = server.recv_from(&mut query).await.expect("a query is received");
        for response in [other_id, |_| b"nonsense".to_vec(), two] {
            server.send_to(&response(&query[..length]), from).await.expect("the message is sent");
        }
    });
    let resolver = SrvResolver::with_servers(vec![address], TIMEOUT);
    assert_eq!(resolver.lookup(NAME).await.expect("the server responds").len(), 2);
}

#[tokio::test]
async fn ignores_the_sections_after_the_answers() {
    let with_missing_additional_record: Responder = |query| {
        let mut bytes = two(query);
        bytes[11] = 1;
        bytes
    };
    assert_eq!(lookup(vec![with_missing_additional_record]).await.map(|it| it.len()), Ok(2));
}

#[tokio::test]
async fn repeats_a_truncated_query_over_tcp() {
    let found = lookup(vec![|query| response(query, 0x0200, &[]), two]).await;
    assert_eq!(found.expect("the server responds over TCP").len(), 2);
}

#[tokio::test]
async fn errors_have_gos_texts() {
    let error =
        lookup(vec![|query| response(query, 3, &[])]).await.expect_err("the name does not exist");
    assert!(error.to_string().starts_with(&format!("lookup {NAME} on 127.0.0.1:")), "{error}");
    assert!(error.to_string().ends_with(": no such host"), "{error}");
    let error =
        lookup(vec![|query| response(query, 0, &[])]).await.expect_err("the name has no records");
    assert!(matches!(error, DnsError::NotFound { .. }), "{error}");
    let error = lookup(vec![|query| response(query, 2, &[])]).await.expect_err("the server fails");
    assert!(error.to_string().ends_with(": server misbehaving"), "{error}");
    let resolver = SrvResolver::with_servers(Vec::new(), Duration::from_secs(1));
    let error = resolver.lookup("a..b").await.expect_err("not a domain name");
    assert_eq!(error.to_string(), "lookup a..b: not a domain name");
}

#[tokio::test]
async fn asks_the_next_server_if_one_fails() {
    let failing = serve(vec![|query| response(query, 2, &[])]).await;
    let good = serve(vec![two]).await;
    let servers = vec![free_address(), failing, good];
    let resolver = SrvResolver::with_servers(servers, TIMEOUT);
    assert_eq!(resolver.lookup(NAME).await.expect("the server responds").len(), 2);
}

#[tokio::test]
async fn tries_the_next_search_domain_if_the_server_fails() {
    let server = serve(vec![|query| response(query, 2, &[]), two]).await;
    let mut resolver = SrvResolver::with_servers(vec![server], TIMEOUT);
    resolver.config.search = vec!["broken.example".to_owned()];
    resolver.config.ndots = 15;
    assert_eq!(resolver.lookup(NAME).await.expect("the server responds").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_times_out() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let at = silent.local_addr().expect("the socket is bound");
    let resolver = SrvResolver::with_servers(vec![at], TIMEOUT);
    let error = resolver.lookup(NAME).await.expect_err("the server does not respond");
    assert_eq!(error.to_string(), format!("lookup {NAME} on {at}: i/o timeout"));
}

fn query() -> Query {
    Query::new(Name::from_ascii("a.example.").expect("a valid name"), RecordType::SRV)
}

#[test]
fn a_response_may_have_another_letter_case_and_be_truncated_within_a_record() {
    let query = query();
    let mut bytes = response(&query.bytes(), 0x0200, &[(1, 2, 3, "b.example")]);
    bytes[13] = b'A';
    bytes.pop();
    assert_eq!(query.parse_response(&bytes), Some(Response::Truncated));
    bytes[13] = b'b';
    assert_eq!(query.parse_response(&bytes), None);
}

#[test]
fn refuses_names_with_pointer_loops_or_past_the_end() {
    let query = query();
    let good = response(&query.bytes(), 0, &[(1, 2, 3, "b.example")]);
    assert!(matches!(query.parse_response(&good), Some(Response::Records(_))));
    let target = good.len() - "b.example".len() - 2;
    for pointer in [target as u16, 0x3fff] {
        let mut bad = good[..target].to_vec();
        bad.extend((0xc000 | pointer).to_be_bytes());
        let length = target - 8;
        bad[length..length + 2].copy_from_slice(&8_u16.to_be_bytes());
        assert_eq!(query.parse_response(&bad), None, "{pointer}");
    }
    for end in 0..good.len() {
        assert_eq!(query.parse_response(&good[..end]), None, "{end}");
    }
}

proptest! {
    #[test]
    fn never_panics_on_any_message(at in 0_usize..80, with: [u8; 4], tail: Vec<u8>) {
        let query = query();
        let mut bytes = response(&query.bytes(), 0, &[(1, 2, 3, "b.example"), (1, 2, 3, "c")]);
        for (to, from) in bytes.iter_mut().skip(at).zip(with) {
            *to = from;
        }
        bytes.extend(&tail);
        let _ = query.parse_response(&bytes);
        let _ = query.parse_response(&tail);
    }
}
