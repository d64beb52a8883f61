//! The clients with which one call reaches the cluster as the browser's user.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use pintle_client::{
    Channel, ChannelOptions, ClusterClient, Connector, HttpClient, HttpOptions, User,
};
use pintle_env::Unpoisoned as _;
use pintle_net::LocalDialer;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::error::{Error, Kind};
use crate::logins::{Logins, Ticket};
use crate::rights::RootCache;

/// The time limit of each request to the cluster.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(8);
/// The largest reply of the cluster that is read.
const MAX_REPLY_BYTES: usize = 32 << 20;
const MAX_TOKEN_BYTES: usize = 8 << 10;
/// The number of searches and exports that run at once. Others wait.
const SEARCHES: usize = 2;
/// The name of the member in which the console runs.
const THIS_MEMBER: &str = "http://localhost:2379";
/// Stands for the user of `ctl` until the page has logged in. Without any token, the cluster would
/// grant the rights of the certificate. It refuses this one, unless auth is off.
const NOT_LOGGED_IN: &str = "not-logged-in";
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// A browser that is connected to a member.
#[derive(Debug, Clone)]
pub struct Visitor {
    pub is_tls: bool,
    /// The common name of its certificate.
    pub common_name: Option<Arc<str>>,
    /// Connects to the member with the address and the certificate of the browser.
    pub dialer: LocalDialer,
}

/// The state that all calls share.
#[derive(Debug)]
pub(crate) struct Cluster {
    connector: Connector,
    channel: Channel,
    pub(crate) allows_writes: bool,
    pub(crate) searches: Semaphore,
    pub(crate) name: Option<String>,
    pub(crate) root_cache: RootCache,
    logins: Mutex<Logins>,
    /// Lets the calls of a page wait for the renewal that one of them has begun.
    renewing: tokio::sync::Mutex<()>,
}

/// The user of a call.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Login {
    /// Only tells whose roles to read. The cluster knows the user by the token.
    name: Option<String>,
    /// A session id of [`Logins`]. Any other text goes to the cluster as a token.
    token: Option<String>,
    /// The mask of the session's password.
    mask: Vec<u8>,
    v2: Option<Password>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Password {
    name: String,
    password: String,
}

/// The arguments of the call `login`.
#[derive(Debug, Deserialize)]
pub(crate) struct LoginArguments {
    /// `None` for the user of `ctl`.
    user: Option<Password>,
    /// Whether the browser gets the token itself, which all members accept, and no logout ends.
    #[serde(default)]
    shared: bool,
}

pub(crate) struct Session<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) client: ClusterClient,
    /// Reaches single members, with the token of the browser. In a member, it may have the
    /// member's certificate: check the rights of the browser with `client` first.
    pub(crate) connector: Connector,
    pub(crate) user_name: String,
    channel: Channel,
    v2_user: Option<User>,
    dialer: Option<LocalDialer>,
    pub(crate) certificate_name: String,
    id: Option<String>,
    mask: Vec<u8>,
    /// Set if a single member has not known the token.
    is_token_forgotten: AtomicBool,
}

impl Cluster {
    pub(crate) fn new(
        mut connector: Connector,
        allows_writes: bool,
        name: Option<String>,
    ) -> Result<Self, pintle_client::Error> {
        connector.options.max_receive_bytes = MAX_REPLY_BYTES;
        let channel = Channel::new(connector.options.clone())?;
        Ok(Self {
            connector,
            channel,
            allows_writes,
            searches: Semaphore::new(SEARCHES),
            name,
            root_cache: RootCache::default(),
            logins: Mutex::default(),
            renewing: tokio::sync::Mutex::default(),
        })
    }

    fn logins(&self) -> MutexGuard<'_, Logins> {
        self.logins.lock().unpoisoned()
    }

    fn has_own_user(&self) -> bool {
        self.connector.user.is_some() || self.connector.token.is_some()
    }

    fn token_of(&self, login: &Login) -> Option<String> {
        match login.token.as_deref().map(str::trim).filter(|id| !id.is_empty()) {
            Some(id) => self.logins().token(id).or_else(|| Some(id.to_owned())),
            None => self.has_own_user().then(|| NOT_LOGGED_IN.to_owned()),
        }
    }

    /// Returns the user for the v2 API, which also takes the certificate if there is none.
    fn v2_user_of(&self, given: Option<Password>) -> Option<User> {
        let given = given.filter(|user| !user.name.is_empty());
        let given = given.map(|Password { name, password }| User { name, password });
        let nobody = || User { name: NOT_LOGGED_IN.to_owned(), password: String::new() };
        given.or_else(|| self.connector.user.clone()).or_else(|| self.has_own_user().then(nobody))
    }

    pub(crate) fn session(
        &self,
        visitor: Option<Visitor>,
        login: Login,
    ) -> Result<Session<'_>, Error> {
        let (channel, certificate_name) = match &visitor {
            Some(Visitor { dialer, common_name, .. }) => {
                let endpoints = vec![THIS_MEMBER.to_owned()];
                let options = ChannelOptions { endpoints, ..self.connector.options.clone() };
                let channel = Channel::with_dialer(options, Some(dialer.clone()))?;
                (channel, common_name.as_deref().map(str::to_owned))
            }
            None => {
                let tls = self.connector.options.tls.client.as_ref();
                (self.channel.clone(), tls.map(|tls| tls.common_name()))
            }
        };
        let token = self.token_of(&login);
        if token.as_ref().is_some_and(|token| token.len() > MAX_TOKEN_BYTES) {
            return Err(Error::new(Kind::Login, "the token is too long"));
        }
        let client = ClusterClient::new(channel.clone(), None, token.as_deref());
        let client = client.map_err(|_| Error::new(Kind::Login, "the token is not valid"))?;
        let certificate_name = certificate_name.unwrap_or_default();
        Ok(Session {
            cluster: self,
            channel,
            client: client.with_call_timeout(Some(TIMEOUT)),
            connector: Connector { user: None, token, ..self.connector.clone() },
            user_name: login.name.unwrap_or_else(|| certificate_name.clone()),
            v2_user: self.v2_user_of(login.v2),
            id: login.token,
            mask: login.mask,
            is_token_forgotten: AtomicBool::new(false),
            dialer: visitor.map(|visitor| visitor.dialer),
            certificate_name,
        })
    }
}

impl Session<'_> {
    pub(crate) fn is_in_member(&self) -> bool {
        self.dialer.is_some()
    }

    /// Returns a client for plain HTTP: of the cluster, or of the member that serves the console.
    pub(crate) fn http_client(&self) -> Result<HttpClient, Error> {
        let endpoints = match self.is_in_member() {
            true => vec![THIS_MEMBER.to_owned()],
            false => self.connector.options.endpoints.clone(),
        };
        let (tls, user) = (self.connector.http_tls.clone(), self.v2_user.clone());
        let client = HttpClient::new(endpoints, HttpOptions { tls, user })?;
        Ok(client.with_dialer(self.dialer.clone()).with_response_timeout(TIMEOUT))
    }

    /// The call `settings`: what the pages can offer.
    pub(crate) async fn settings(&self) -> Result<Value, Error> {
        let http = self.http_client()?.with_response_timeout(TIMEOUT / 4);
        let v2 = http.send(Method::GET, "/v2/machines", &[]).await;
        Ok(json!({
            "allows_writes": self.cluster.allows_writes,
            "in_member": self.is_in_member(),
            "endpoint": self.connector.options.endpoints.first(),
            "has_v2": v2.is_ok_and(|response| response.status == 200),
            "has_own_user": self.cluster.has_own_user(),
            "certificate_name": self.certificate_name,
        }))
    }

    /// The call `login`: returns a session id.
    pub(crate) async fn log_in(&self, arguments: LoginArguments) -> Result<Value, Error> {
        let is_own_user = arguments.user.is_none();
        let (name, password) = match (arguments.user, &self.cluster.connector) {
            (Some(Password { name, password }), _) => (name, password),
            (None, Connector { token: Some(token), .. }) => {
                let nobody = User { name: String::new(), password: String::new() };
                let ticket = self.cluster.logins().add(nobody, token.clone(), false)?;
                return Ok(json!({ "name": "", "token": ticket.id }));
            }
            (None, Connector { user: Some(user), .. }) => {
                (user.name.clone(), user.password.clone())
            }
            (None, _) => return Err(Error::new(Kind::Refused, "name and password are missing")),
        };
        let user = User { name: name.clone(), password };
        let token = match self.authenticate(user.clone()).await {
            // Auth is off. etcd 3.4 refuses an invalid token even then.
            Err(pintle_client::Error::Status { code: Code::FailedPrecondition, message })
                if is_own_user && message == AUTH_NOT_ENABLED =>
            {
                // Once auth is on, the certificate would count for a session without a token.
                if !self.certificate_name.is_empty() {
                    return Err(Error::new(Kind::Refused, "auth is off, so leave out --user"));
                }
                String::new()
            }
            reply => reply?,
        };
        let is_shared = arguments.shared && self.is_in_member();
        let Ticket { id, mask } = self.cluster.logins().add(user, token, is_shared)?;
        Ok(json!({ "name": name, "token": id, "mask": mask }))
    }

    /// Returns a new token.
    async fn authenticate(&self, user: User) -> Result<String, pintle_client::Error> {
        // etcd refuses a login that comes with an invalid token.
        let client = ClusterClient::new(self.channel.clone(), None, None)?;
        let request = AuthenticateRequest { name: user.name, password: user.password };
        Ok(client.with_call_timeout(Some(TIMEOUT)).read(&request).await?.token)
    }

    /// Notes that a member has refused the token, although the call goes on.
    pub(crate) fn note_forgotten_token(&self) {
        self.is_token_forgotten.store(true, Relaxed);
    }

    /// Gets a new token if a member has refused the old one in a call with this result. Returns
    /// whether there is one. A token that no endpoint accepts has expired, and stays so.
    pub(crate) async fn renew_token(&self, result: &Result<Value, Error>) -> bool {
        let needs_login = result.as_ref().is_err_and(|error| error.kind == Kind::Login);
        let is_refused = needs_login || self.is_token_forgotten.load(Relaxed);
        let Some(id) = self.id.as_deref().filter(|_| is_refused) else { return false };
        let _turn = self.cluster.renewing.lock().await;
        let current = self.cluster.logins().token(id);
        if current.is_some() && current != self.connector.token {
            return true;
        }
        let Some(user) = self.cluster.logins().begin_renewal(id, &self.mask) else { return false };
        if !self.is_token_valid_somewhere().await {
            return false;
        }
        let Ok(token) = self.authenticate(user).await else { return false };
        self.cluster.logins().end_renewal(id, token);
        true
    }

    async fn is_token_valid_somewhere(&self) -> bool {
        let endpoints = self.connector.options.endpoints.iter();
        let clients = match self.is_in_member() {
            true => vec![self.client.clone()],
            false => endpoints.flat_map(|it| self.connector.client_at(it)).collect(),
        };
        let accepts = async |client: ClusterClient| {
            let read = RangeRequest { key: "\0".into(), serializable: true, ..Default::default() };
            let reply = client.with_call_timeout(Some(TIMEOUT / 4)).read(&read).await;
            reply.err().is_none_or(|error| Error::from(error).kind == Kind::Denied)
        };
        join_all(clients.into_iter().map(accepts)).await.contains(&true)
    }

    /// The call `logout`.
    pub(crate) fn log_out(&self) -> Value {
        self.cluster.logins().remove(self.id.as_deref().unwrap_or_default());
        json!({})
    }
}
