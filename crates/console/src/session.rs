//! The clients with which one call reaches the cluster as the browser's user.

use std::sync::Arc;
use std::time::Duration;

use client::{Channel, ChannelOptions, ClusterClient, Connector, User, V2Client, V2Options};
use http::Method;
use net::LocalDialer;
use proto::etcdserverpb::AuthenticateRequest;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::error::{Error, Kind};

/// The time limit of each request to the cluster.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(8);
/// The largest reply of the cluster that is read.
const MAX_REPLY_BYTES: usize = 32 << 20;
/// The number of searches that run at once. Others wait.
const SEARCHES: usize = 2;
/// The name of the member in which the console runs.
const THIS_MEMBER: &str = "http://localhost:2379";

/// A browser that is connected to a member.
#[derive(Debug)]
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
}

/// The user of a call.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Login {
    /// Only tells whose roles to read. The cluster knows the user by the token.
    name: Option<String>,
    token: Option<String>,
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
}

pub(crate) struct Session<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) client: ClusterClient,
    /// Reaches single members, with the token of the browser.
    pub(crate) connector: Connector,
    pub(crate) user_name: String,
    v2_user: Option<User>,
    dialer: Option<LocalDialer>,
    certificate_name: String,
}

impl Cluster {
    pub(crate) fn new(
        mut connector: Connector,
        allows_writes: bool,
    ) -> Result<Self, client::Error> {
        connector.options.max_receive_bytes = MAX_REPLY_BYTES;
        let channel = Channel::new(connector.options.clone())?;
        Ok(Self { connector, channel, allows_writes, searches: Semaphore::new(SEARCHES) })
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
        let client = ClusterClient::new(channel, None, login.token.as_deref());
        let client = client.map_err(|_| Error::new(Kind::Login, "the token is not valid"))?;
        let certificate_name = certificate_name.unwrap_or_default();
        let v2_user = login.v2.map(|Password { name, password }| User { name, password });
        Ok(Session {
            cluster: self,
            client: client.with_call_timeout(Some(TIMEOUT)),
            connector: Connector { user: None, token: login.token, ..self.connector.clone() },
            user_name: login.name.unwrap_or_else(|| certificate_name.clone()),
            v2_user,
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
    pub(crate) fn http_client(&self) -> Result<V2Client, Error> {
        let endpoints = match self.is_in_member() {
            true => vec![THIS_MEMBER.to_owned()],
            false => self.connector.options.endpoints.clone(),
        };
        let (tls, user) = (self.connector.http_tls.clone(), self.v2_user.clone());
        let client = V2Client::new(endpoints, V2Options { tls, user })?;
        Ok(client.with_dialer(self.dialer.clone()).with_response_timeout(TIMEOUT))
    }

    /// The call `settings`: what the pages can offer.
    pub(crate) async fn settings(&self) -> Result<Value, Error> {
        let http = self.http_client()?.with_response_timeout(TIMEOUT / 4);
        let v2 = http.send(Method::GET, "/v2/machines", &[]).await;
        let Connector { user, token, options, .. } = &self.cluster.connector;
        Ok(json!({
            "allows_writes": self.cluster.allows_writes,
            "in_member": self.is_in_member(),
            "endpoint": options.endpoints.first(),
            "has_v2": v2.is_ok_and(|response| response.status == 200),
            "has_own_user": user.is_some() || token.is_some(),
            "certificate_name": self.certificate_name,
        }))
    }

    /// The call `login`: returns a token.
    pub(crate) async fn log_in(&self, arguments: LoginArguments) -> Result<Value, Error> {
        let (name, password) = match (arguments.user, &self.cluster.connector) {
            (Some(Password { name, password }), _) => (name, password),
            (None, Connector { token: Some(token), .. }) => return Ok(json!({ "token": token })),
            (None, Connector { user: Some(user), .. }) => {
                (user.name.clone(), user.password.clone())
            }
            (None, _) => return Err(Error::new(Kind::Refused, "name and password are missing")),
        };
        let reply = self.client.read(&AuthenticateRequest { name: name.clone(), password }).await?;
        Ok(json!({ "name": name, "token": reply.token }))
    }
}
