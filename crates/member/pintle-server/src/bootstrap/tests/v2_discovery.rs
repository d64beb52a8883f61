//! Discovery with the v2 API, at a service that loses connections and events.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use pintle_config::V2DiscoveryConfig;
use pintle_net::InitialCluster;

use crate::bootstrap::v2_discovery::V2DiscoveryClient;

const SIZE: &str = r#"200 {"action":"get","node":{"key":"/t/_config/size","value":"2"}}"#;
const EMPTY: &str = r#"200 {"action":"get","node":{"key":"/t","dir":true}}"#;
const FIRST: &str = r#"{"key":"/t/a1","value":"a=http://a:1","createdIndex":6}"#;
const SECOND: &str = r#"{"key":"/t/b2","value":"b=http://b:1","createdIndex":7}"#;

/// Answers each request with the next of these replies, and returns the first lines of all
/// requests. An empty reply closes the connection.
fn serve(listener: &TcpListener, replies: &[String]) -> Vec<String> {
    let mut requests = Vec::new();
    for reply in replies {
        let (stream, _) = listener.accept().expect("a client connects");
        let mut stream = BufReader::new(stream);
        let mut request = String::new();
        stream.read_line(&mut request).expect("the client sends a request");
        requests.push(request.trim_end_matches(" HTTP/1.1\r\n").to_owned());
        let mut line = String::new();
        while stream.read_line(&mut line).expect("the request has headers") > 2 {
            line.clear();
        }
        if let Some((status, body)) = reply.split_once(' ') {
            let head = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nX-Etcd-Index: 6");
            let len = body.len();
            write!(stream.get_mut(), "{head}\r\nContent-Length: {len}\r\n\r\n{body}")
                .expect("the client reads");
        }
    }
    requests
}

#[tokio::test]
async fn a_lost_reply_and_lost_events_do_not_stop_discovery() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}/t", listener.local_addr().expect("it is bound"));
    let directory =
        |nodes: &str| format!(r#"200 {{"action":"get","node":{{"key":"/t","nodes":[{nodes}]}}}}"#);
    let replies = [
        SIZE.to_owned(),
        EMPTY.to_owned(),
        // The service has stored the key, but its reply is lost.
        String::new(),
        r#"412 {"errorCode":105,"message":"Key already exists","cause":"/t/a1","index":6}"#.into(),
        SIZE.to_owned(),
        directory(FIRST),
        r#"400 {"errorCode":401,"message":"cleared","cause":"[9/7]","index":2000}"#.into(),
        SIZE.to_owned(),
        directory(&format!("{SECOND},{FIRST}")),
    ];
    let service = std::thread::spawn(move || serve(&listener, &replies));
    let config = V2DiscoveryConfig { url, proxy: String::new() };
    let client = V2DiscoveryClient::new(&config, "a1").expect("the URL is valid");
    let own = InitialCluster::parse("a=http://a:1").expect("the text is valid");
    let cluster = client.join(&own).await.expect("the cluster is complete");
    assert_eq!(cluster.to_string(), "a=http://a:1,b=http://b:1");
    let (size, put) = ("GET /t/_config/size", "PUT /t/a1");
    let wait = "GET /t?wait=true&recursive=true&waitIndex=7";
    let requests = service.join().expect("the service has sent all replies");
    assert_eq!(requests, [size, "GET /t", put, put, size, "GET /t", wait, size, "GET /t"]);
}
