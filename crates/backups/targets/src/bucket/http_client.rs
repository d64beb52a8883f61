//! HTTP/1.1 for `object_store`, on the connections of `net`. It owns the timeouts.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use http::header::{CONTENT_LENGTH, HOST};
use http::uri::{Authority, Scheme, Uri};
use http::{HeaderValue, Method};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use pintle_env::Unpoisoned as _;
use pintle_net::{ClientTls, Dialer, Http1Connection, Proxies, TlsInfo, Url};
use tokio::time::{Instant, timeout};

use super::xml::{check_listing, without_stray_names};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for the head of a response, beside that for sending the request, and for each
/// part of its body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The rate below which an upload times out.
const MIN_BYTES_PER_SECOND: u64 = 100_000;
/// The age up to which a connection is used again. Servers close an idle one after 20 s or more,
/// and a busy one would stay at the old server after the store's name has moved.
const MAX_AGE: Duration = Duration::from_secs(10);

/// An unused connection.
#[derive(Debug)]
struct Idle {
    /// The URL of the server, and whether the connection has a proxy.
    way: (Url, bool),
    connection: Http1Connection<HttpRequestBody>,
    opened_at: Instant,
}

/// A client with its unused connections. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    dialer: Dialer,
    idle: Arc<Mutex<Vec<Idle>>>,
}

impl Connector {
    /// Trusts the authorities in `cacert`, and those of the system: the service that issues tokens
    /// often has another one than the store.
    pub(crate) fn new(cacert: Option<&str>) -> Result<Self, String> {
        let trusted_ca_file = cacert.unwrap_or_default().into();
        let info = TlsInfo { trusted_ca_file, adds_system_cas: true, ..TlsInfo::default() };
        let tls = Some(ClientTls::new(&info, &[]).map_err(|error| format!("cacert: {error}"))?);
        let dialer = Dialer { tls, proxies: Proxies::for_http(), ..Dialer::default() };
        Ok(Self { dialer, idle: Arc::default() })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unpoisoned()
    }

    /// Returns an unused connection to the server, or else a new one.
    async fn connection_to(&self, server: Url, dialer: Dialer) -> Result<Idle, HttpError> {
        let way = (server.clone(), dialer.proxies.apply_to(&server));
        {
            let mut idle = self.idle();
            idle.retain(|it| !it.connection.is_closed() && it.opened_at.elapsed() < MAX_AGE);
            if let Some(at) = idle.iter().rposition(|it| it.way == way) {
                return Ok(idle.remove(at));
            }
        }
        let Ok(opened) = timeout(CONNECT_TIMEOUT, Http1Connection::open(dialer, server)).await
        else {
            let text = format!("the server has not answered within {CONNECT_TIMEOUT:?}");
            return Err(HttpError::new_boxed(HttpErrorKind::Timeout, text.into()));
        };
        let connection = opened.map_err(|error| HttpError::new(HttpErrorKind::Connect, error))?;
        Ok(Idle { way, connection, opened_at: Instant::now() })
    }

    /// Returns the dialer for a request. A proxy must not see the credentials from a metadata
    /// service, and would get those of its own machine.
    fn dialer_for(&self, server: &Url, request: &HttpRequest) -> Dialer {
        match is_for_metadata_service(server, request) {
            true => Dialer { proxies: Proxies::default(), ..self.dialer.clone() },
            false => self.dialer.clone(),
        }
    }
}

/// Returns whether a request is for the metadata service of a cloud. Those of Azure and Google
/// require a header, and those of AWS have link-local addresses or are in `fd00:ec2::/32`.
fn is_for_metadata_service(server: &Url, request: &HttpRequest) -> bool {
    let has_header = |name: &str| request.headers().contains_key(name);
    let has_address = match server.ip_address() {
        Some(IpAddr::V4(address)) => address.is_link_local(),
        Some(IpAddr::V6(address)) => address.segments().starts_with(&[0xfd00, 0xec2]),
        None => false,
    };
    has_address || has_header("metadata") || has_header("metadata-flavor")
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let server = address_request(&mut request)?;
        let dialer = self.dialer_for(&server, &request);
        let mut idle = self.connection_to(server, dialer).await?;
        let is_listing = is_listing(&request);
        let sending = request.body().content_length() as u64 / MIN_BYTES_PER_SECOND;
        let limit = RESPONSE_TIMEOUT + Duration::from_secs(sending);
        let sent = idle.connection.send(request, limit, RESPONSE_TIMEOUT).await;
        // `object_store` retries by the kind of an error.
        let mut response = sent.map_err(|error| match error.kind() {
            ErrorKind::TimedOut => HttpError::new(HttpErrorKind::Timeout, error),
            _ => HttpError::new(HttpErrorKind::Request, error),
        })?;
        self.idle().push(idle);
        if is_listing && response.status().is_success() {
            let page = String::from_utf8_lossy(response.body());
            check_listing(&page)
                .map_err(|text| HttpError::new_boxed(HttpErrorKind::Request, text.into()))?;
            *response.body_mut() = without_stray_names(&page).into();
        }
        Ok(response.map(Into::into))
    }
}

fn is_listing(request: &HttpRequest) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    parameters.any(|parameter| matches!(parameter, "list-type=2" | "comp=list"))
}

/// Moves the host of a request from its URL to its header, and returns the URL of the server.
fn address_request(request: &mut HttpRequest) -> Result<Url, HttpError> {
    let uri = request.uri().clone();
    let no_host = || HttpError::new_boxed(HttpErrorKind::Unknown, "the URL has no host".into());
    let host: &Authority = uri.authority().ok_or_else(no_host)?;
    let (scheme, port) =
        if uri.scheme() == Some(&Scheme::HTTP) { ("http", 80) } else { ("https", 443) };
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let value = HeaderValue::from_str(host.as_str()).map_err(|_| no_host())?;
    request.headers_mut().entry(HOST).or_insert(value);
    if [Method::PUT, Method::POST].contains(request.method()) {
        let length = request.body().content_length();
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
    let server = format!("{scheme}://{}:{}", host.host(), host.port_u16().unwrap_or(port));
    Url::parse(&server).map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_does_not_make_its_connection_younger() {
        use std::io::{BufRead as _, BufReader, Write as _};

        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            for _ in BufReader::new(&stream).lines().map_while(Result::ok).filter(String::is_empty)
            {
                (&stream).write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
            }
        });
        let connector = Connector { dialer: Dialer::default(), idle: Arc::default() };
        let mut times = Vec::new();
        for _ in 0..2 {
            let request = http::Request::get(&url).body(HttpRequestBody::empty()).unwrap();
            connector.call(request).await.unwrap();
            times.push(connector.idle()[0].opened_at);
        }
        assert_eq!(times[0], times[1]);
    }

    /// Only chooses the way, and opens no socket.
    #[test]
    fn requests_for_metadata_services_pass_no_proxy() {
        let proxies = Proxies::only("127.0.0.1:1").unwrap();
        let connector =
            Connector { dialer: Dialer { proxies, ..Dialer::default() }, idle: Arc::default() };
        for (url, header, uses_proxy) in [
            ("https://bucket.test/a", "x-amz-meta-data", true),
            ("http://10.0.0.1:9000/a", "accept", true),
            ("http://[fd00::1]/a", "accept", true),
            ("http://169.254.1.1/a", "accept", false),
            ("http://[fd00:ec2::1]/a", "accept", false),
            ("http://identity.test/a", "Metadata", false),
            ("http://identity.test/a", "Metadata-Flavor", false),
        ] {
            let request = http::Request::get(url).header(header, "x");
            let mut request = request.body(HttpRequestBody::empty()).unwrap();
            let server = address_request(&mut request).unwrap();
            let dialer = connector.dialer_for(&server, &request);
            assert_eq!(dialer.proxies.apply_to(&server), uses_proxy, "{url} with {header}");
        }
    }
}
