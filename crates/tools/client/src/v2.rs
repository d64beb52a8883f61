//! A client for etcd's v2 API: a key tree over plain HTTP/1.1.
//!
//! Files in reading order: `v2`, `v2/response`, `v2/connection`.

mod connection;
mod response;
#[cfg(test)]
mod tests;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method};
use pintle_env::Unpoisoned as _;
use pintle_net::LocalDialer;
use pintle_proto::json::encode_base64;

pub use response::{V2Error, V2Event, V2Node, V2Response};

use crate::endpoint::Endpoint;
use crate::options::{DialOptions, User};
use connection::{Connection, SendError};

/// Upper limit of idle connections.
const MAX_IDLE_CONNECTIONS: usize = 8;
/// Upper limit of redirects of a request.
const MAX_REDIRECTS: usize = 5;
/// Time limit for connecting, with the TLS handshake.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for the response headers, and then for each part of the body. Servers give up after
/// five seconds and two election timeouts, which is 7 seconds by default.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Options of a [`HttpClient`].
#[derive(Debug, Clone, Default)]
pub struct HttpOptions {
    /// TLS options.
    pub tls: DialOptions,
    /// The user whose name and password are sent with each request.
    pub user: Option<User>,
}

/// A client of the v2 API. It makes any number of concurrent requests.
#[derive(Debug)]
pub struct HttpClient {
    endpoints: Vec<Endpoint>,
    tls: DialOptions,
    dialer: Option<LocalDialer>,
    authorization: Option<HeaderValue>,
    response_timeout: Duration,
    uses_path_prefixes: bool,
    /// The index of the endpoint to try first.
    next_endpoint: AtomicUsize,
    /// Unused connections, with the indexes of their endpoints.
    idle: Mutex<Vec<(usize, Connection)>>,
}

/// A request in the form in which it is sent.
#[derive(Debug, Clone)]
struct Request {
    method: Method,
    /// The encoded path and query.
    target: String,
    /// The content type and the body of a PUT or POST.
    body: Option<(&'static str, Bytes)>,
    /// The response may take any time.
    waits: bool,
}

impl HttpClient {
    /// Creates a client without connecting. Endpoints are URLs or `host:port`; the port of a URL
    /// may be omitted.
    pub fn new(endpoints: Vec<String>, options: HttpOptions) -> Result<HttpClient, V2Error> {
        let endpoints = Endpoint::parse_all(&endpoints, Endpoint::parse_http)
            .map_err(|error| V2Error::Unreachable(error.to_string()))?;
        Ok(HttpClient {
            tls: options.tls.with_first_endpoint(endpoints.first()),
            endpoints,
            dialer: None,
            authorization: options.user.map(|user| basic(&user.name, &user.password)),
            response_timeout: RESPONSE_TIMEOUT,
            uses_path_prefixes: false,
            next_endpoint: AtomicUsize::new(0),
            idle: Mutex::default(),
        })
    }

    /// Changes the time limit for a response, which is also one for connecting.
    pub fn with_response_timeout(self, response_timeout: Duration) -> HttpClient {
        HttpClient { response_timeout, ..self }
    }

    /// Connects to a server in this process, if there is a dialer. The endpoints only name it then.
    pub fn with_dialer(self, dialer: Option<LocalDialer>) -> HttpClient {
        HttpClient { dialer, ..self }
    }

    /// Puts the path of an endpoint before that of each request, for a server behind a reverse
    /// proxy. Otherwise it is ignored, as with gRPC.
    pub fn with_path_prefixes(self) -> HttpClient {
        HttpClient { uses_path_prefixes: true, ..self }
    }

    /// Returns a client for each of the endpoints.
    pub fn per_endpoint(&self) -> Vec<HttpClient> {
        let client = |endpoint: &Endpoint| HttpClient {
            endpoints: vec![endpoint.clone()],
            tls: self.tls.clone(),
            dialer: self.dialer.clone(),
            authorization: self.authorization.clone(),
            response_timeout: self.response_timeout,
            uses_path_prefixes: self.uses_path_prefixes,
            next_endpoint: AtomicUsize::new(0),
            idle: Mutex::default(),
        };
        self.endpoints.iter().map(client).collect()
    }

    /// Returns the index of the endpoint that has answered last.
    pub fn current_endpoint(&self) -> usize {
        self.next_endpoint.load(Ordering::Relaxed)
    }

    /// Adds endpoints that are used when none of the others can be reached. Invalid ones, and those
    /// that the client already has, are ignored.
    pub fn add_endpoints(&mut self, endpoints: &[String]) {
        for endpoint in endpoints.iter().filter_map(|url| Endpoint::parse_http(url).ok()) {
            if !self.endpoints.iter().any(|known| known.url() == endpoint.url()) {
                self.endpoints.push(endpoint);
            }
        }
    }

    /// Sends a request with a JSON body, as `/v2/members` and `/v2/auth` need it. Otherwise like
    /// [`HttpClient::send`].
    pub async fn send_json(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<V2Response, V2Error> {
        let body = Some(("application/json", body.into()));
        self.send_request(Request { body, ..Request::new(method, path.as_bytes(), &[]) }).await
    }

    /// Returns a command line that makes the request of [`HttpClient::send`] with curl.
    pub fn curl_command(
        endpoint: &str,
        method: &Method,
        path: impl AsRef<[u8]>,
        parameters: &[(&str, &str)],
    ) -> String {
        let Request { target, body, .. } = Request::new(method.clone(), path.as_ref(), parameters);
        let mut command = format!("curl -X {method} '{endpoint}{target}'");
        if let Some((_, form)) = body.filter(|(_, form)| !form.is_empty()) {
            command.push_str(&format!(" -d '{}'", String::from_utf8_lossy(&form)));
        }
        command
    }

    /// Sends a request and returns the response, which may be that of an error.
    ///
    /// `path` is the whole path of the URL, such as `/v2/keys/a b`; it is encoded here. The
    /// parameters are sent in a form with PUT and POST, and in the query with other methods.
    ///
    /// A request with `wait=true` has no time limit, but fails when the connection is lost.
    ///
    /// If an endpoint cannot be reached, the next one is used. Reads are also repeated if the
    /// connection is lost or the server fails (status 500 and above); writes may have taken effect
    /// then and are not.
    pub async fn send(
        &self,
        method: Method,
        path: &(impl AsRef<[u8]> + ?Sized),
        parameters: &[(&str, &str)],
    ) -> Result<V2Response, V2Error> {
        self.send_request(Request::new(method, path.as_ref(), parameters)).await
    }

    async fn send_request(&self, request: Request) -> Result<V2Response, V2Error> {
        let is_read = matches!(request.method, Method::GET | Method::HEAD);
        let first = self.next_endpoint.load(Ordering::Relaxed);
        let mut last = Err(V2Error::Unreachable("there are no endpoints".to_owned()));
        for index in (first..first + self.endpoints.len()).map(|at| at % self.endpoints.len()) {
            last = match self.send_to(index, request.clone(), is_read).await {
                Ok(response) if is_read && response.status >= 500 => Ok(response),
                Ok(response) => {
                    self.next_endpoint.store(index, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(SendError::Invalid(reason)) => return Err(V2Error::Malformed(reason)),
                Err(SendError::Lost(reason)) if !is_read => {
                    let reason = format!("{reason}; the request may have taken effect");
                    return Err(V2Error::Unreachable(reason));
                }
                Err(SendError::Lost(reason) | SendError::NotSent(reason)) => {
                    Err(V2Error::Unreachable(reason))
                }
            };
        }
        last
    }

    /// Sends a request to one endpoint, and follows redirects to the canonical form of the path.
    async fn send_to(
        &self,
        index: usize,
        mut request: Request,
        is_read: bool,
    ) -> Result<V2Response, SendError> {
        if let Some(endpoint) = self.endpoints.get(index).filter(|_| self.uses_path_prefixes) {
            request.target.insert_str(0, endpoint.path());
        }
        for _ in 0..=MAX_REDIRECTS {
            let response = match self.take_idle(index).filter(|_| is_read) {
                // The server may have closed the idle connection at the same time.
                Some(idle) => match self.send_on(index, idle, &request).await {
                    Err(SendError::Lost(_)) => {
                        let connection = self.connect(index).await?;
                        self.send_on(index, connection, &request).await?
                    }
                    result => result?,
                },
                None => self.send_on(index, self.connect(index).await?, &request).await?,
            };
            match response.redirect {
                None => return Ok(response.content),
                Some(location) => request.target = self.redirect_target(index, &location)?,
            }
        }
        Err(SendError::Invalid(format!("more than {MAX_REDIRECTS} redirects")))
    }

    async fn connect(&self, index: usize) -> Result<Connection, SendError> {
        let endpoint = self.endpoints.get(index).expect("the index is that of an endpoint");
        let limit = self.response_timeout.min(DIAL_TIMEOUT);
        Connection::connect(endpoint, &self.tls, self.dialer.as_ref(), limit).await
    }

    async fn send_on(
        &self,
        index: usize,
        mut connection: Connection,
        request: &Request,
    ) -> Result<connection::Response, SendError> {
        let limit = if request.waits { Duration::MAX } else { self.response_timeout };
        let response = connection.send(request, self.authorization.as_ref(), limit).await?;
        let mut idle = self.idle.lock().unpoisoned();
        if idle.len() < MAX_IDLE_CONNECTIONS && !connection.is_closed() {
            idle.push((index, connection));
        }
        Ok(response)
    }

    fn take_idle(&self, index: usize) -> Option<Connection> {
        let mut idle = self.idle.lock().unpoisoned();
        idle.retain(|(_, connection)| !connection.is_closed());
        let at = idle.iter().position(|(other, _)| *other == index)?;
        Some(idle.swap_remove(at).1)
    }

    /// Returns path and query of a redirect. Other servers would get the password.
    fn redirect_target(&self, index: usize, location: &str) -> Result<String, SendError> {
        let endpoint = self.endpoints.get(index).map(Endpoint::authority).unwrap_or_default();
        let target = match location.split_once("://") {
            None => location,
            Some((_, rest)) => rest.strip_prefix(&endpoint).unwrap_or_default(),
        };
        match target.starts_with('/') && !target.starts_with("//") {
            true => Ok(target.to_owned()),
            false => Err(SendError::Invalid(format!("redirect to another server: {location}"))),
        }
    }
}

impl Request {
    fn new(method: Method, path: &[u8], parameters: &[(&str, &str)]) -> Request {
        let mut target = String::new();
        for chunk in path.utf8_chunks() {
            target.push_str(&encode(chunk.valid(), b"/"));
            target.extend(chunk.invalid().iter().map(|byte| format!("%{byte:02X}")));
        }
        let pairs =
            parameters.iter().map(|(name, value)| encode(name, b"") + "=" + &encode(value, b""));
        let encoded = pairs.collect::<Vec<_>>().join("&");
        let has_form = matches!(method, Method::PUT | Method::POST);
        if !has_form && !encoded.is_empty() {
            target = format!("{target}?{encoded}");
        }
        let body = has_form.then(|| ("application/x-www-form-urlencoded", encoded.into()));
        Request { method, target, body, waits: parameters.contains(&("wait", "true")) }
    }
}

/// Percent-encodes all characters that mean something in a part of a URL, except those in `kept`.
fn encode(text: &str, kept: &[u8]) -> String {
    pintle_urltext::percent_encode(text, |byte| {
        byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || kept.contains(&byte)
    })
}

/// Returns the header value for a name and a password.
fn basic(name: &str, password: &str) -> HeaderValue {
    let mut text = b"Basic ".to_vec();
    encode_base64(format!("{name}:{password}").as_bytes(), &mut text);
    let mut value = HeaderValue::from_bytes(&text).expect("base64 is valid in a header");
    value.set_sensitive(true);
    value
}
