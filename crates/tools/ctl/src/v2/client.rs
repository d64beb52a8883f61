//! The client of a command, with the settings of its flags and variables.

use std::ffi::OsString;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use pintle_client::{DialOptions, HttpClient, HttpOptions, User, V2Error, V2Event, V2Response};
use pintle_net::{ClientTls, Proxies, TlsInfo};
use pintle_urltext::canonical_path;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::member::MemberList;
use super::{failed, refused};
use crate::environment::variable_name;
use crate::{Context, Error, srv_endpoints};

const DEFAULT_ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";
/// Time before an interrupted watch is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A client for all members of a cluster.
#[derive(Debug)]
pub(super) struct Client {
    api: HttpClient,
    /// The endpoints for `--debug`.
    endpoints: Vec<String>,
    settings: Settings,
}

#[derive(Debug, Clone)]
struct Settings {
    options: HttpOptions,
    response_timeout: Duration,
    total_timeout: Duration,
    is_debug: bool,
}

/// The body of an error reply about members, users or roles.
#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// The reply to a request about a key, in which bytes that are not UTF-8 are escaped.
#[derive(Debug)]
pub(super) struct KeysReply {
    pub(super) event: V2Event,
    /// The index of the store.
    pub(super) index: u64,
}

impl Client {
    /// Creates a client. Unless `--no-sync` is given, it also uses the endpoints that the members
    /// have published.
    pub(super) async fn new(context: &mut Context) -> Result<Client, Error> {
        let mut client = Self::without_sync(context).await?;
        if !context.flags().bool("no-sync") {
            client.add_published_endpoints(context).await?;
        }
        if client.settings.is_debug {
            let endpoints = client.endpoints.join(", ");
            context.write_error_line(format_args!("Cluster-Endpoints: {endpoints}"))?;
        }
        Ok(client)
    }

    /// Creates a client for the given endpoints.
    pub(super) async fn without_sync(context: &mut Context) -> Result<Client, Error> {
        let endpoints = read_endpoints(context).await?;
        let tls = read_tls(context)?;
        let options = HttpOptions { tls, user: read_user(context).await? };
        let flags = context.flags();
        let total_timeout = flags.duration("total-timeout").to_std();
        let response_timeout = match flags.duration("timeout").to_std() {
            Duration::ZERO => total_timeout,
            limit => limit,
        };
        let is_debug = flags.bool("debug");
        let settings = Settings { options, response_timeout, total_timeout, is_debug };
        Self::with_settings(endpoints, settings)
    }

    fn with_settings(endpoints: Vec<String>, settings: Settings) -> Result<Client, Error> {
        let api = HttpClient::new(endpoints.clone(), settings.options.clone());
        let api = api.map_err(|error| refused(explain(&error)))?;
        let api = api.with_response_timeout(settings.response_timeout).with_path_prefixes();
        Ok(Client { api, endpoints, settings })
    }

    /// Returns a client with the same settings for one endpoint.
    pub(super) fn for_endpoint(&self, endpoint: &str) -> Result<Client, Error> {
        Self::with_settings(vec![endpoint.to_owned()], self.settings.clone())
    }

    async fn add_published_endpoints(&mut self, context: &mut Context) -> Result<(), Error> {
        if self.settings.is_debug {
            let endpoints = self.endpoints.join(",");
            let line = format!("start to sync cluster using endpoints({endpoints})");
            context.write_error_line(line)?;
        }
        let members = match self.send(context, Method::GET, "/v2/members", &[]).await? {
            Ok(response) => serde_json::from_slice::<MemberList>(&response.body),
            Err(error @ V2Error::Unreachable(_)) => return Err(failed(2, explain(&error))),
            // The command itself will show what is wrong.
            Err(_) => return Ok(()),
        };
        let Ok(MemberList { members }) = members else { return Ok(()) };
        let published: Vec<_> = members.into_iter().flat_map(|member| member.client_urls).collect();
        if published.is_empty() {
            return Err(failed(
                4,
                format_args!(
                    "client: no endpoints available: the members have not published their client \
                     URLs; try --no-sync to use only {}",
                    self.endpoints.join(",")
                ),
            ));
        }
        self.api.add_endpoints(&published);
        let is_new = |url: &String| !self.endpoints.contains(url);
        let new: Vec<_> = published.into_iter().filter(is_new).collect();
        self.endpoints.extend(new);
        if self.settings.is_debug {
            let endpoints = self.endpoints.join(",");
            context.write_error_line(format_args!("got endpoints({endpoints}) after sync"))?;
        }
        Ok(())
    }

    /// Sends a request with parameters. Only one that waits for a change may take longer than
    /// `--total-timeout`.
    pub(super) async fn send(
        &self,
        context: &mut Context,
        method: Method,
        path: &(impl AsRef<[u8]> + ?Sized),
        parameters: &[(&str, &str)],
    ) -> Result<Result<V2Response, V2Error>, Error> {
        self.show(context, &method, path.as_ref(), parameters, "")?;
        let sending = self.api.send(method, path, parameters);
        if parameters.contains(&("wait", "true")) {
            return Ok(sending.await);
        }
        Ok(self.limit(sending).await)
    }

    /// Sends a request about one of the `users` or `roles`, and returns the reply.
    pub(super) async fn send_auth(
        &self,
        context: &mut Context,
        kind: &str,
        method: Method,
        name: &str,
        body: Option<Value>,
    ) -> Result<Value, Error> {
        let path = format!("/v2/auth/{kind}/{name}");
        let reply = self.send_json(context, method, &path, body).await?;
        Ok(serde_json::from_slice(&reply).unwrap_or_default())
    }

    /// Sends a request about members, users or roles with an optional JSON body. Returns the body
    /// of the reply.
    pub(super) async fn send_json(
        &self,
        context: &mut Context,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Bytes, Error> {
        let path = canonical_path(path);
        let response = match body {
            None => self.send(context, method, path.as_bytes(), &[]).await?,
            Some(body) => {
                let body = body.to_string();
                let options = format!(" -H 'Content-Type: application/json' -d '{body}'");
                self.show(context, &method, path.as_bytes(), &[], &options)?;
                self.limit(self.api.send_json(method, &path, body)).await
            }
        };
        let response = response.map_err(|error| refused(explain(&error)))?;
        if (200..300).contains(&response.status) {
            return Ok(response.body);
        }
        let message = serde_json::from_slice(&response.body).map(|Refusal { message }| message);
        let status = || format!("unexpected status code {}", response.status);
        Err(refused(message.unwrap_or_else(|_| status())))
    }

    /// Sends a request about keys.
    pub(super) async fn keys(
        &self,
        context: &mut Context,
        method: Method,
        key: &str,
        parameters: &[(&str, &str)],
    ) -> Result<KeysReply, Error> {
        let path = canonical_path(&format!("/v2/keys/{key}")).into_owned();
        let path = pintle_proto::byte_text::unescape(&path);
        let is_watch = parameters.contains(&("wait", "true"));
        loop {
            let reply = match self.send(context, method.clone(), &path, parameters).await? {
                // The server has ended the watch without an event.
                Ok(response) if is_watch && response.status == 200 && response.body.is_empty() => {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Ok(response) => {
                    let index = response.etcd_index;
                    response.event().map(|event| KeysReply { event, index })
                }
                Err(error) => Err(error),
            };
            return reply.map_err(|error| failed(4, explain(&error)));
        }
    }

    /// Writes the value of a key.
    pub(super) async fn put(&self, key: &str, parameters: &[(&str, &str)]) -> Result<(), V2Error> {
        let path = canonical_path(&format!("/v2/keys/{key}")).into_owned();
        let response = self.limit(self.api.send(Method::PUT, &path, parameters)).await?;
        response.event().map(drop)
    }

    /// With `--debug`, shows a command that makes the same request.
    fn show(
        &self,
        context: &mut Context,
        method: &Method,
        path: &[u8],
        parameters: &[(&str, &str)],
        options: &str,
    ) -> Result<(), Error> {
        let Some(endpoint) = self.endpoints.first().filter(|_| self.settings.is_debug) else {
            return Ok(());
        };
        let curl = HttpClient::curl_command(endpoint, method, path, parameters);
        context.write_error_line(format_args!("cURL Command: {curl}{options}"))
    }

    async fn limit(
        &self,
        sending: impl Future<Output = Result<V2Response, V2Error>>,
    ) -> Result<V2Response, V2Error> {
        let limit = self.settings.total_timeout;
        timeout(limit, sending).await.unwrap_or_else(|_| {
            let reason = format!("no response within --total-timeout ({limit:?})");
            Err(V2Error::Unreachable(reason))
        })
    }
}

/// Returns the text for an error, with a remedy.
pub(super) fn explain(error: &V2Error) -> String {
    match error {
        V2Error::Api { .. } => error.to_string(),
        V2Error::Unreachable(reason) => format!(
            "client: etcd cluster is unavailable or misconfigured: {reason}; check --endpoints and \
             the TLS flags"
        ),
        V2Error::Malformed(_) => {
            format!("client: {error}; the servers need the option --enable-v2")
        }
    }
}

/// Returns the value of a flag or, if that is empty, of its variable.
fn setting(context: &Context, flag: &str) -> String {
    match context.flags().text(flag) {
        "" => variable(context, flag).to_string_lossy().into_owned(),
        value => value.to_owned(),
    }
}

fn variable(context: &Context, flag: &str) -> OsString {
    context.variable(&variable_name(flag)).unwrap_or_default().to_owned()
}

async fn read_endpoints(context: &mut Context) -> Result<Vec<String>, Error> {
    let domain = setting(context, "discovery-srv");
    let service = variable(context, "discovery-srv-name").to_string_lossy().into_owned();
    let accepts_insecure = accepts_insecure_discovery(context);
    let given = ["endpoints", "endpoint", "peers"].map(|flag| setting(context, flag));
    let given = given.iter().find(|list| !list.is_empty());
    crate::contexts::check_none_selected(context, given.is_some() || !domain.is_empty())?;
    let found = srv_endpoints::find(context, &domain, &service, accepts_insecure).await?;
    if !found.is_empty() {
        return Ok(found);
    }
    let list = given.map_or(DEFAULT_ENDPOINTS, String::as_str);
    let url = |endpoint: String| match endpoint.split_once(':') {
        Some(("unix" | "unixs", _)) => endpoint,
        _ if endpoint.contains("://") => endpoint.trim_end_matches('/').to_owned(),
        _ => format!("http://{}", endpoint.trim_end_matches('/')),
    };
    Ok(pintle_client::split_endpoints(&[list]).into_iter().map(url).collect())
}

fn accepts_insecure_discovery(context: &Context) -> bool {
    let flag = "insecure-discovery";
    context.flags().bool(flag) || !variable(context, flag).is_empty()
}

fn read_tls(context: &Context) -> Result<DialOptions, Error> {
    let path = |flag| match context.flags().path(flag) {
        path if path.is_empty() => variable(context, flag),
        path => path.to_owned(),
    };
    // Secure discovery trusts the domain, so the servers must have a certificate for it.
    let server_name = match accepts_insecure_discovery(context) {
        true => String::new(),
        false => setting(context, "discovery-srv"),
    };
    let info = TlsInfo {
        cert_file: path("cert-file"),
        key_file: path("key-file"),
        trusted_ca_file: path("ca-file"),
        server_name,
        ..TlsInfo::default()
    };
    let client = ClientTls::new(&info, &[]).map_err(|error| refused(error.to_string()))?;
    Ok(DialOptions {
        client: Some(client),
        by_default: false,
        proxies: Proxies::for_http(),
        remote_address: None,
    })
}

/// Returns the user of `--username`, and asks for the password if it is missing.
async fn read_user(context: &mut Context) -> Result<Option<User>, Error> {
    let user = setting(context, "username");
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = split_user(context, &user, "Password: ").await?;
    Ok(Some(User { name, password }))
}

/// Splits `name:password`, and asks for the password if it is missing.
async fn split_user(
    context: &mut Context,
    user: &str,
    prompt: &str,
) -> Result<(String, String), Error> {
    match user.split_once(':') {
        Some((name, password)) => Ok((name.to_owned(), password.to_owned())),
        None => Ok((user.to_owned(), context.read_password(prompt).await?)),
    }
}
