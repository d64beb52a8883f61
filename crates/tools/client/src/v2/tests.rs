//! Tests against servers with predefined responses.

use std::sync::{Arc, Mutex};

use http::Method;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{HttpClient, HttpOptions, V2Error};
use crate::User;
use crate::endpoint::Endpoint;

const FILE: &str =
    r#"{"action":"get","node":{"key":"/a","value":"1","modifiedIndex":7,"createdIndex":6}}"#;

/// Starts a server that sends these responses, and closes connections when it has no more. Returns
/// its address and the received requests: the first line, the headers and the body.
async fn serve(responses: Vec<String>) -> (String, UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("the listener is bound").to_string();
    let (sender, requests) = unbounded_channel();
    let responses = Arc::new(Mutex::new(responses.into_iter()));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (sender, responses) = (sender.clone(), Arc::clone(&responses));
            tokio::spawn(async move {
                let mut socket = BufReader::new(socket);
                while let Some(request) = read_request(&mut socket).await {
                    sender.send(request).expect("the test runs");
                    let response = responses.lock().expect("no test panics").next();
                    let Some(response) = response else { return };
                    socket.write_all(response.as_bytes()).await.expect("the client reads");
                }
            });
        }
    });
    (address, requests)
}

async fn read_request(socket: &mut BufReader<tokio::net::TcpStream>) -> Option<String> {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        if socket.read_line(&mut request).await.ok()? == 0 {
            return None;
        }
    }
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
    socket.read_exact(&mut body).await.ok()?;
    Some(request + &String::from_utf8(body).expect("valid UTF-8"))
}

fn response(status: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n{headers}\r\n{body}")
}

fn ok() -> String {
    response("200 OK", "X-Etcd-Index: 9\r\nX-Etcd-Cluster-Id: cdf8\r\n", FILE)
}

fn client(endpoints: &[&str], options: HttpOptions) -> HttpClient {
    let endpoints = endpoints.iter().map(|&endpoint| endpoint.to_owned()).collect();
    HttpClient::new(endpoints, options).expect("the options are valid")
}

#[tokio::test]
async fn encodes_keys_and_parameters() {
    let (address, mut requests) = serve(vec![ok(), ok()]).await;
    let user = Some(User { name: "root".to_owned(), password: "pass".to_owned() });
    let client = client(&[&address], HttpOptions { user, ..HttpOptions::default() });
    let parameters = [("value", "a+b&c=ä %"), ("ttl", "5")];
    let response = client.send(Method::GET, "/v2/keys/a b%2F/ü?", &parameters).await;
    let response = response.expect("the server responds");
    assert_eq!((response.etcd_index, response.cluster_id.as_str()), (9, "cdf8"));
    let event = response.event().expect("the response is valid");
    assert_eq!((event.node.key.as_str(), event.node.value.as_deref()), ("/a", Some("1")));
    assert_eq!((event.node.modified_index, event.node.created_index), (7, 6));
    let request = requests.recv().await.expect("a request was sent");
    let target = "/v2/keys/a%20b%252F/%C3%BC%3F?value=a%2Bb%26c%3D%C3%A4%20%25&ttl=5";
    assert!(request.starts_with(&format!("GET {target} HTTP/1.1\r\n")), "{request}");
    assert!(request.contains("\r\nauthorization: Basic cm9vdDpwYXNz\r\n"), "{request}");

    client.send(Method::PUT, "/v2/keys/a", &parameters).await.expect("the server responds");
    let request = requests.recv().await.expect("a request was sent");
    assert!(request.starts_with("PUT /v2/keys/a HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("content-type: application/x-www-form-urlencoded\r\n"), "{request}");
    assert!(request.ends_with("\r\n\r\nvalue=a%2Bb%26c%3D%C3%A4%20%25&ttl=5"), "{request}");
}

#[tokio::test]
async fn returns_the_errors_of_the_server() {
    let missing = r#"{"errorCode":100,"message":"Key not found","cause":"/a","index":4}"#;
    let responses = vec![
        response("404 Not Found", "", missing),
        response("404 Not Found", "", "no page\n"),
        response("503 Service Unavailable", "", "no server\n"),
    ];
    let (address, _requests) = serve(responses).await;
    let client = client(&[&address], HttpOptions::default());
    let mut errors = Vec::new();
    for _ in 0..3 {
        let response = client.send(Method::GET, "/v2/keys/a", &[]).await;
        errors.push(response.expect("the server responds").event().expect_err("it is an error"));
    }
    assert_eq!(errors[0].to_string(), "100: Key not found (/a) [4]");
    assert_eq!(errors[1], V2Error::Malformed("HTTP status 404: no page".to_owned()));
    assert_eq!(errors[2], V2Error::Unreachable("HTTP status 503: no server".to_owned()));
}

#[tokio::test]
async fn follows_redirects_only_on_the_same_server() {
    let moved = |to: &str| response("301 Moved Permanently", &format!("Location: {to}\r\n"), "");
    let responses = vec![moved("/v2/keys/a?x=1"), ok(), moved("http://192.0.2.1:1/v2/keys/a")];
    let (address, mut requests) = serve(responses).await;
    let client = client(&[&address], HttpOptions::default());
    client.send(Method::PUT, "/v2/keys//a", &[("value", "1")]).await.expect("it is followed");
    requests.recv().await.expect("a request was sent");
    let second = requests.recv().await.expect("the redirect is followed");
    assert!(second.starts_with("PUT /v2/keys/a?x=1 "), "{second}");
    assert!(second.ends_with("value=1"), "{second}");
    let error = client.send(Method::GET, "/v2/keys//a", &[]).await.expect_err("it is refused");
    assert!(
        error.to_string().ends_with("redirect to another server: http://192.0.2.1:1/v2/keys/a")
    );
}

#[tokio::test]
async fn only_reads_are_repeated_on_the_next_endpoint() {
    let (broken, mut received) = serve(Vec::new()).await;
    let (working, _requests) = serve(vec![ok()]).await;
    let client = client(&[&broken, &working], HttpOptions::default());
    let error = client.send(Method::PUT, "/v2/keys/a", &[]).await.expect_err("it is lost");
    assert!(error.to_string().ends_with("the request may have taken effect"), "{error}");
    client.send(Method::GET, "/v2/keys/a", &[]).await.expect("the second endpoint responds");
    assert!(received.recv().await.expect("a request was sent").starts_with("PUT"));
    assert!(received.recv().await.expect("a request was sent").starts_with("GET"));
}

#[tokio::test]
async fn sends_whole_urls_to_a_proxy() {
    let (proxy, mut requests) = serve(vec![ok()]).await;
    let proxies =
        pintle_net::Proxies::only(&format!("http://me:p%40ss@{proxy}")).expect("it is valid");
    let tls = crate::DialOptions { proxies, ..crate::DialOptions::default() };
    let client = client(&["http://example.invalid"], HttpOptions { tls, user: None });
    client.send(Method::GET, "/v2/keys/a", &[]).await.expect("the proxy responds");
    let request = requests.recv().await.expect("a request was sent");
    assert!(
        request.starts_with("GET http://example.invalid:80/v2/keys/a HTTP/1.1\r\n"),
        "{request}"
    );
    assert!(request.contains("proxy-authorization: Basic bWU6cEBzcw==\r\n"), "{request}");
}

#[test]
fn adds_default_ports() {
    for (url, expected) in [
        ("http://a", "http://a:80"),
        ("https://a/", "https://a:443"),
        ("https://[::1]", "https://[::1]:443"),
        ("http://[::1]:2379", "http://[::1]:2379"),
        ("a:1", "http://a:1"),
        ("unix:///run/x", "unix:///run/x"),
    ] {
        assert_eq!(Endpoint::parse_http(url).expect(url).url().as_str(), expected);
    }
}

#[tokio::test]
async fn sends_json_and_uses_added_endpoints() {
    let (broken, _requests) = serve(Vec::new()).await;
    let (working, mut requests) = serve(vec![ok(), ok()]).await;
    let mut client = client(&[&broken], HttpOptions::default());
    client.add_endpoints(&["not an address".to_owned(), format!("http://{broken}"), working]);
    client.send(Method::GET, "/v2/members", &[]).await.expect("the added endpoint responds");
    let body = r#"{"user":"ann"}"#;
    let sent = client.send_json(Method::PUT, "/v2/auth/users/ann", body.to_owned()).await;
    sent.expect("it responds again");
    requests.recv().await.expect("a request was sent");
    let request = requests.recv().await.expect("a request was sent");
    assert!(request.starts_with("PUT /v2/auth/users/ann HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("content-type: application/json\r\n"), "{request}");
    assert!(request.ends_with(body), "{request}");
}

#[test]
fn shows_requests_as_commands_for_curl() {
    for (method, expected) in [
        (Method::GET, "curl -X GET 'http://a:1/v2/keys/it%27s?value=x%20y'"),
        (Method::PUT, "curl -X PUT 'http://a:1/v2/keys/it%27s' -d 'value=x%20y'"),
    ] {
        let parameters = [("value", "x y")];
        let command = HttpClient::curl_command("http://a:1", &method, "/v2/keys/it's", &parameters);
        assert_eq!(command, expected);
    }
}

#[tokio::test]
async fn the_path_of_an_endpoint_is_a_prefix_on_request() {
    let (address, mut requests) = serve(vec![ok(), ok()]).await;
    let new = || client(&[&format!("http://{address}/etcd/")], HttpOptions::default());
    for (client, start) in [(new(), "GET /v2 "), (new().with_path_prefixes(), "GET /etcd/v2 ")] {
        client.send(Method::GET, "/v2", &[]).await.expect("the server responds");
        let request = requests.recv().await.expect("a request was sent");
        assert!(request.starts_with(start), "{request}");
    }
}
