use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::{ClientTls, Dialer, Proxies};
use proto::etcdserverpb::{
    AuthenticateRequest, AuthenticateResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
};
use proto::{Rpc, rpc};
use tokio::time::timeout;

use crate::connection::Connection;
use crate::endpoint::Endpoint;
use crate::{Error, Watch};

/// The number of times that a call is repeated with a new token.
const MAX_LOGIN_RETRIES: usize = 5;

/// Options of a [`Client`].
#[derive(Debug, Clone)]
pub struct Options {
    /// URLs or `host:port`; at least one.
    pub endpoints: Vec<String>,
    /// The time limit for connecting to one endpoint.
    pub dial_timeout: Duration,
    /// The time limit for a call, without connecting.
    pub request_timeout: Duration,
    /// The interval of keepalive pings during a watch: at least ten seconds, or 0 to disable them.
    pub keepalive_time: Duration,
    /// The time to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// The user to authenticate as; `None` for no authentication.
    pub user: Option<User>,
    /// TLS options.
    pub tls: Tls,
}

/// TLS options of a client, and the proxies that its connections pass.
#[derive(Debug, Clone, Default)]
pub struct Tls {
    /// The TLS configuration. Without it, endpoints that require TLS cannot be reached.
    pub client: Option<Arc<ClientTls>>,
    /// Use TLS for endpoints without a URL scheme.
    pub by_default: bool,
    /// The proxies. Requests for HTTP/1.1 may take those of gRPC too, but not the reverse.
    pub proxies: Proxies,
    /// The one address to which the client connects, among those of an endpoint's name.
    pub remote_address: Option<std::net::IpAddr>,
}

impl Tls {
    /// Returns the options for a client whose list of endpoints begins with this one.
    pub(crate) fn with_first_endpoint(mut self, first: Option<&Endpoint>) -> Tls {
        if let Some(first) = first {
            self.proxies = self.proxies.with_first_endpoint(first.url());
        }
        self
    }

    /// Returns the options with which one of these endpoints is reached like all of them together.
    pub fn for_one_of(self, endpoints: &[String]) -> Tls {
        let all = Endpoint::parse_all(endpoints, Endpoint::parse).unwrap_or_default();
        self.with_first_endpoint(all.first())
    }

    pub(crate) fn dialer(&self) -> Dialer {
        let Self { client: tls, proxies, remote_address, .. } = self.clone();
        Dialer { tls, local_address: None, proxies, remote_address }
    }
}

/// The credentials of an etcd user.
#[derive(Clone)]
pub struct User {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A client of a cluster. It connects when the first call is made.
#[derive(Debug)]
pub struct Client {
    options: Options,
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint to try first.
    next_endpoint: usize,
    connection: Option<ConnectionWithToken>,
}

#[derive(Debug)]
struct ConnectionWithToken {
    connection: Connection,
    token: Option<String>,
}

impl Client {
    /// Creates a client without connecting.
    pub fn new(mut options: Options) -> Result<Client, Error> {
        let endpoints = Endpoint::parse_all(&options.endpoints, Endpoint::parse)?;
        options.tls = options.tls.with_first_endpoint(endpoints.first());
        Ok(Client { options, endpoints, next_endpoint: 0, connection: None })
    }

    /// Reads a key with a linearizable read.
    pub async fn get(&mut self, key: impl Into<Bytes>) -> Result<RangeResponse, Error> {
        let request = RangeRequest { key: key.into(), ..RangeRequest::default() };
        self.unary(&request).await
    }

    /// Reads all keys with a prefix with a linearizable read.
    pub async fn get_prefix(&mut self, prefix: impl Into<Bytes>) -> Result<RangeResponse, Error> {
        let key = prefix.into();
        let range_end = proto::prefix_end(&key);
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        self.unary(&request).await
    }

    /// Writes a key.
    pub async fn put(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<PutResponse, Error> {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        self.unary(&request).await
    }

    /// Watches all keys with a prefix, starting at a revision. Each watch has its own connection.
    pub async fn watch_prefix(
        &mut self,
        prefix: impl Into<Bytes>,
        start_revision: i64,
    ) -> Result<Watch, Error> {
        let key = prefix.into();
        for _ in 1..self.endpoints.len() {
            match self.watch_once(key.clone(), start_revision).await {
                Err(error) if error.is_from_learner() => {}
                result => return result,
            }
        }
        self.watch_once(key, start_revision).await
    }

    async fn watch_once(&mut self, key: Bytes, start_revision: i64) -> Result<Watch, Error> {
        let range_end = proto::prefix_end(&key);
        let Options { keepalive_time, keepalive_timeout, request_timeout, .. } = self.options;
        let ConnectionWithToken { mut connection, token } = self.connect().await?;
        let created = async {
            let mut call = connection.call(rpc::WATCH.path, token.as_deref()).await?;
            Watch::create(&mut call, key, range_end, start_revision).await?;
            Ok(call)
        };
        let created = timeout(request_timeout, created).await.unwrap_or(Err(Error::Timeout));
        let call = created.inspect_err(|error| self.try_next_endpoint(error))?;
        let keepalive = connection.start_keepalive_until_drop(keepalive_time, keepalive_timeout);
        Ok(Watch::new(call, keepalive, connection))
    }

    /// Makes a unary call. It is repeated with a new token if the server asks for one, and at the
    /// next endpoint if a learner refuses it.
    pub async fn unary<R: Rpc>(&mut self, request: &R) -> Result<R::Reply, Error> {
        for _ in 1..MAX_LOGIN_RETRIES + self.endpoints.len() {
            match self.unary_once(request).await {
                Err(error) if self.options.user.is_some() && error.needs_new_token() => {
                    self.connection = None;
                }
                Err(error) if self.endpoints.len() > 1 && error.is_from_learner() => {}
                result => return result,
            }
        }
        self.unary_once(request).await
    }

    async fn unary_once<R: Rpc>(&mut self, request: &R) -> Result<R::Reply, Error> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let result = unary(&connection.connection, request, connection.token.as_deref());
        let result = timeout(self.options.request_timeout, result).await;
        let answer = result.unwrap_or(Err(Error::Timeout));
        match &answer {
            Err(error) if error.needs_new_connection() => self.try_next_endpoint(error),
            _ => self.connection = Some(connection),
        }
        answer
    }

    fn try_next_endpoint(&mut self, error: &Error) {
        if error.needs_new_connection() {
            self.next_endpoint = (self.next_endpoint + 1) % self.endpoints.len();
        }
    }

    /// Connects to the first reachable endpoint, beginning with `next_endpoint`, and authenticates.
    async fn connect(&mut self) -> Result<ConnectionWithToken, Error> {
        let mut last = Error::Timeout;
        for step in 0..self.endpoints.len() {
            let index = (self.next_endpoint + step) % self.endpoints.len();
            let Some(endpoint) = self.endpoints.get(index) else { continue };
            let connection = timeout(
                self.options.dial_timeout,
                Connection::connect(endpoint, &self.options.tls),
            )
            .await;
            let timed_out = || Error::Unreachable {
                endpoint: endpoint.to_string(),
                reason: Error::Timeout.to_string(),
            };
            match connection.unwrap_or_else(|_| Err(timed_out())) {
                Err(error) => last = error,
                Ok(connection) => {
                    self.next_endpoint = index;
                    let token = self.authenticate(&connection).await;
                    let token = token.inspect_err(|error| self.try_next_endpoint(error))?;
                    return Ok(ConnectionWithToken { connection, token });
                }
            }
        }
        Err(last)
    }

    async fn authenticate(&self, connection: &Connection) -> Result<Option<String>, Error> {
        let Some(User { name, password }) = self.options.user.clone() else { return Ok(None) };
        let request = AuthenticateRequest { name, password };
        let result = unary(connection, &request, None);
        let result = timeout(self.options.request_timeout, result).await;
        match result.unwrap_or(Err(Error::Timeout)) {
            Ok(AuthenticateResponse { token, .. }) => Ok(Some(token)),
            Err(Error::Status { message, .. }) if message == Error::AUTH_NOT_ENABLED => Ok(None),
            Err(error @ Error::Status { .. }) if !error.needs_new_connection() => {
                Err(Error::Authentication(Box::new(error)))
            }
            Err(error) => Err(error),
        }
    }
}

async fn unary<R: Rpc>(
    connection: &Connection,
    request: &R,
    token: Option<&str>,
) -> Result<R::Reply, Error> {
    let mut call = connection.call(R::PATH, token).await?;
    call.send(request, true)?;
    call.single_message().await
}
