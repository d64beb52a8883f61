use http::Request;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::{Dialer, Proxies};
use crate::Url;

fn url(text: &str) -> Url {
    Url::parse(text).expect(text)
}

/// Returns the variables of a text such as `A=1 B=2`.
fn variables(text: &str) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let mut pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|pair| pair.0 == name).map(|pair| pair.1.to_owned())
    }
}

/// Returns the addresses of the proxies for an http and an https URL; empty for none.
fn chosen(proxies: &Proxies) -> [String; 2] {
    let find = |text| proxies.find(&url(text)).map(|proxy| proxy.address()).unwrap_or_default();
    ["http://far.test:1", "https://far.test:1"].map(find)
}

#[test]
fn http_takes_the_variable_of_the_scheme_and_grpc_always_that_of_https() {
    for (text, for_http, for_grpc) in [
        ("", ["", ""], ""),
        ("HTTP_PROXY=a:1 ALL_PROXY=b:2", ["a:1", ""], ""),
        ("https_proxy=http://b/", ["", "b:80"], "b:80"),
        ("HTTP_PROXY=a:1 http_proxy=x HTTPS_PROXY= https_proxy=b:2", ["a:1", "b:2"], "b:2"),
        ("http_proxy=https://[::1] https_proxy=socks5://b", ["[::1]:443", "b:1080"], "b:1080"),
        ("HTTP_PROXY=a:1 HTTPS_PROXY=b:2 no_proxy=test", ["", ""], ""),
        ("HTTP_PROXY=a:1 HTTPS_PROXY=b:2 NO_PROXY=x no_proxy=test", ["a:1", "b:2"], "b:2"),
        ("HTTP_PROXY=a:1 HTTPS_PROXY=b:2 REQUEST_METHOD=GET", ["", "b:2"], "b:2"),
        ("HTTP_PROXY=a:x HTTPS_PROXY=http://", ["", ""], ""),
    ] {
        let variables = variables(text);
        let (http, grpc) = (Proxies::read_for_http(&variables), Proxies::read_for_grpc(&variables));
        assert_eq!(chosen(&http), for_http, "{text}");
        assert_eq!(chosen(&grpc), [for_grpc; 2], "{text}");
        for local in ["http://localhost:1", "https://127.0.0.1:1", "unix://far.test:1"] {
            assert!(!http.apply_to(&url(local)) && !grpc.apply_to(&url(local)), "{local}");
        }
    }
}

#[test]
fn an_exception_for_the_first_endpoint_of_grpc_applies_to_the_others() {
    let variables = variables("HTTPS_PROXY=b:2 NO_PROXY=near.test");
    for (first, expected) in [
        ("https://near.test:1", ""),
        ("http://127.0.0.1:1", ""),
        ("https://other.test:1", "b:2"),
        ("unix:///run/etcd", "b:2"),
    ] {
        let grpc = Proxies::read_for_grpc(&variables).with_first_endpoint(&url(first));
        assert_eq!(chosen(&grpc)[1], expected, "{first}");
        let http = Proxies::read_for_http(&variables).with_first_endpoint(&url(first));
        assert_eq!(chosen(&http)[1], "b:2", "{first}");
    }
}

#[test]
fn only_a_request_that_the_proxy_reads_has_the_whole_url_and_its_credentials() {
    let proxies = Proxies::only("me:p%40ss@proxy:1").expect("the URL is valid");
    let dialer = Dialer { proxies, ..Dialer::default() };
    for (server, host, expected) in [
        ("http://far.test:80", None, ("http://far.test:80/a?b", "far.test:80")),
        ("http://far.test:80", Some("far.test"), ("http://far.test/a?b", "far.test")),
        ("https://far.test:1", None, ("/a?b", "far.test:1")),
        ("unix:///run/etcd", None, ("/a?b", "localhost")),
    ] {
        let request = host.into_iter().fold(Request::get("/a?b"), |it, to| it.header("host", to));
        let mut request = request.body(()).expect("the request is valid");
        dialer.address_request(&url(server), &mut request);
        let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
        assert_eq!((&*request.uri().to_string(), header("host").unwrap_or_default()), expected);
        let authorization = server.starts_with("http:").then_some("Basic bWU6cEBzcw==");
        assert_eq!(header("proxy-authorization"), authorization, "{server}");
    }
}

/// Connects to `far.test:2379` through a proxy that expects these requests, and gives these
/// replies. Returns what the connection then reads, or its error.
async fn through(scheme: &str, exchanges: &[(&[u8], &[u8])]) -> Result<String, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    let variable = format!("HTTPS_PROXY={scheme}://me:secret@{address}");
    let proxies = Proxies::read_for_grpc(&variables(&variable));
    let dialer = Dialer { proxies, ..Dialer::default() };
    assert!(!format!("{dialer:?}").contains("secret"));
    let serve = async {
        let (mut client, _) = listener.accept().await.expect("the dialer connects");
        for (expected, reply) in exchanges {
            let mut request = vec![0; expected.len()];
            client.read_exact(&mut request).await.expect("the dialer sends a request");
            assert_eq!(request.escape_ascii().to_string(), expected.escape_ascii().to_string());
            client.write_all(reply).await.expect("the dialer waits for the reply");
        }
    };
    let read = async {
        let mut text = String::new();
        dialer.connect(&url("http://far.test:2379")).await?.read_to_string(&mut text).await?;
        std::io::Result::Ok(text)
    };
    let ((), read) = tokio::join!(serve, read);
    read.map_err(|error| error.to_string().replace(&address.to_string(), "ADDRESS"))
}

#[tokio::test]
async fn opens_a_tunnel_by_connect() {
    let request = b"CONNECT far.test:2379 HTTP/1.1\r\nHost: far.test:2379\r\n\
                    Proxy-Authorization: Basic bWU6c2VjcmV0\r\n\r\n";
    let long = "x".repeat(20_000);
    for (reply, expected) in [
        ("HTTP/1.1 200 OK\r\nVia: x\r\n\r\nhello", Ok("hello")),
        ("HTTP/1.0 200\n\nhello", Ok("hello")),
        ("HTTP/1.1 407 No\r\n\r\n", Err("it has refused the connection: HTTP/1.1 407 No")),
        (long.as_str(), Err("its response to CONNECT is too long")),
    ] {
        let expected = expected.map(str::to_owned).map_err(|it| format!("proxy ADDRESS: {it}"));
        for scheme in ["http", "https"] {
            assert_eq!(through(scheme, &[(request, reply.as_bytes())]).await, expected);
        }
    }
}

#[tokio::test]
async fn opens_a_tunnel_by_socks5() {
    let (greeting, login) = (b"\x05\x02\x00\x02", b"\x01\x02me\x06secret");
    let request = b"\x05\x01\x00\x03\x08far.test\x09\x4b";
    let opened = b"\x05\x00\x00\x01\x7f\x00\x00\x01\x00\x09hello";
    let read = through("socks5", &[(greeting, b"\x05\x00"), (request, opened)]).await;
    assert_eq!(read.as_deref(), Ok("hello"));
    let exchanges: [(&[u8], &[u8]); 3] =
        [(greeting, b"\x05\x02"), (login, b"\x01\x00"), (request, b"\x05\x00\x00\x03\x01a\0\0hi")];
    assert_eq!(through("socks5h", &exchanges).await.as_deref(), Ok("hi"));
    let read = through("socks5", &[(greeting, b"\x05\x02"), (login, b"\x01\x01")]).await;
    assert_eq!(read, Err("proxy ADDRESS: Password auth failure, code: 1".into()));
    let read = through("socks5", &[(greeting, b"\x05\x00"), (request, b"\x05\x05\x00\x01")]).await;
    assert_eq!(read, Err("proxy ADDRESS: Connection refused".into()));
}

#[tokio::test]
async fn a_proxy_that_is_down_does_not_look_like_a_server_that_is_down() {
    let address = format!("127.0.0.1:{}", pintle_testkit::free_port());
    let proxies = Proxies::only(&format!("me:secret@{address}")).expect("the URL is valid");
    let dialer = Dialer { proxies, ..Dialer::default() };
    let error = dialer.connect(&url("http://far.test:1")).await.expect_err("nothing listens");
    assert_eq!(error.kind(), std::io::ErrorKind::Other);
    assert!(error.to_string().starts_with(&format!("proxy {address}: ")), "{error}");
}

#[test]
fn the_error_for_an_invalid_proxy_has_no_part_of_its_url() {
    for text in ["me:secret", "secret://a:1", "http://me:secret@", "me:secret:1", "me@a:secret"] {
        assert!(!Proxies::only(text).expect_err(text).contains("secret"));
    }
}
