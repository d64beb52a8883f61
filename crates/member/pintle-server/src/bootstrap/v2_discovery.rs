//! Cluster discovery with the v2 API (`--discovery`): as in [`discovery`](super::discovery), but
//! the service is any server of `/v2/keys`, and the cluster has a directory there.
//!
//! ```text
//!   URL/_config/size    size of the cluster in decimal
//!   URL/ID              name=url,name=url of a member
//! ```

use http::Method;
use pintle_client::{DialOptions, HttpClient, HttpOptions, V2Error, V2Event, V2Node, V2Response};
use pintle_config::V2DiscoveryConfig;
use pintle_goformat::GoDuration;
use pintle_net::{ClientTls, InitialCluster, Proxies, TlsInfo};

use super::DiscoveryFailure;
use super::discovery::{Backoff, DiscoveryError, RegistryState};
use super::registry::{RegisteredMembers, parse_size};

/// The directory entry that has the size of the cluster.
const CONFIG: &str = "_config";

const GET_FAILED: &str = "failed to get from discovery server";

/// Error codes of the v2 API.
const KEY_NOT_FOUND: u32 = 100;
const KEY_EXISTS: u32 = 105;
const HISTORY_CLEARED: u32 = 401;

/// A client of the discovery service.
pub(super) struct V2DiscoveryClient {
    client: HttpClient,
    /// The URL without its path.
    server: String,
    /// The path of the URL.
    directory: String,
    /// The key of this member.
    own_key: String,
    backoff: Backoff,
}

impl V2DiscoveryClient {
    pub(super) fn new(config: &V2DiscoveryConfig, id: &str) -> Result<Self, String> {
        let url = &config.url;
        let invalid = |reason: &str| format!("discovery: invalid URL {url:?}: {reason}");
        let (server, path) =
            split_url(url).ok_or_else(|| invalid("it must be http://HOST:PORT/PATH"))?;
        let tls = ClientTls::new(&TlsInfo::default(), &[]).map_err(|error| error.to_string())?;
        // As in etcd 3.5, the proxies of the environment do not apply.
        let mut proxies = Proxies::default();
        if !config.proxy.is_empty() {
            proxies = Proxies::only(&config.proxy)
                .map_err(|reason| format!("discovery: invalid --discovery-proxy: {reason}"))?;
            let url = pintle_net::loggable_proxy_url(&config.proxy);
            tracing::info!("proxy-url" = url, "running proxy with discovery");
        }
        let tls =
            DialOptions { client: Some(tls), by_default: false, proxies, remote_address: None };
        let client = HttpClient::new(vec![server.to_owned()], HttpOptions { tls, user: None });
        let client = client.map_err(|error| invalid(&error.to_string()))?;
        let directory = pintle_urltext::clean_path(&path).into_owned();
        let own_key = pintle_urltext::clean_path(&format!("{directory}/{id}")).into_owned();
        let server = server.to_owned();
        Ok(Self { client, server, directory, own_key, backoff: Backoff::default() })
    }

    /// Registers this member, waits until the cluster has its full size, and returns all members.
    pub(super) async fn join(
        mut self,
        local_member_urls: &InitialCluster,
    ) -> Result<InitialCluster, DiscoveryFailure> {
        let state = self.check_cluster().await?;
        if state.registered.contains(&self.own_key) {
            return Err(DiscoveryFailure::DuplicateId);
        }
        self.register(&local_member_urls.to_string()).await?;
        let mut state = self.check_cluster().await?;
        self.log_new_members(&state, &RegisteredMembers::default());
        while state.registered.len() < state.size {
            tracing::info!(
                "discovery-url" = self.server,
                "found-peers" = state.registered.len(),
                "needed-peers" = state.size - state.registered.len(),
                "found peers from discovery server; waiting for more"
            );
            if let Err(problem) = self.wait_for_change(state.revision).await {
                self.back_off("waiting for other nodes", problem).await?;
            }
            let known = state.registered;
            state = self.check_cluster().await?;
            self.log_new_members(&state, &known);
        }
        tracing::info!(
            "discovery-url" = self.server,
            "found-peers" = state.size,
            "found all needed peers from discovery server"
        );
        let cluster = state.registered.cluster(state.size);
        let cluster = cluster.map_err(|error| format!("discovery: invalid URL ({error})"))?;
        match cluster.members().len() == state.size {
            true => Ok(cluster),
            false => Err(DiscoveryFailure::DuplicateName),
        }
    }

    /// Reads the registered members. Fails if the cluster is full without this member.
    async fn check_cluster(&mut self) -> Result<RegistryState, DiscoveryFailure> {
        loop {
            match self.read_state().await {
                Ok(state) if state.registered.is_full_without(&self.own_key, state.size) => {
                    return Err("discovery: cluster is full".to_owned().into());
                }
                Ok(state) => return Ok(state),
                Err(problem) => self.back_off("cluster status check", problem).await?,
            }
        }
    }

    async fn read_state(&mut self) -> Result<RegistryState, DiscoveryError> {
        let size_key = format!("{}/{CONFIG}/size", self.directory);
        let size = match self.get(&size_key, &[]).await {
            Ok((size, _)) => parse_size(&size.node.value.unwrap_or_default())?,
            Err(V2Error::Api { code: KEY_NOT_FOUND, .. }) => {
                return Err(DiscoveryError::Permanent("discovery: size key not found".to_owned()));
            }
            Err(error) => return Err(self.log_failure(GET_FAILED, &size_key, error)),
        };
        let directory = self.get(&self.directory, &[]).await;
        let (directory, index) =
            directory.map_err(|error| self.log_failure(GET_FAILED, &self.directory, error))?;
        self.backoff.reset();
        let nodes = directory.node.nodes;
        // A proxy may have removed the header with the index.
        let index = nodes.iter().map(|node| node.modified_index).fold(index, u64::max);
        let mut registered = RegisteredMembers::default();
        for V2Node { key, value, created_index, .. } in nodes {
            let id = last_element(&key);
            if id != CONFIG {
                let key =
                    pintle_urltext::clean_path(&format!("{}/{id}", self.directory)).into_owned();
                registered.insert(key, value.unwrap_or_default(), to_revision(created_index));
            }
        }
        Ok(RegistryState { size, registered, revision: to_revision(index) })
    }

    /// Creates the key of this member.
    async fn register(&mut self, urls: &str) -> Result<(), DiscoveryFailure> {
        let parameters = [("value", urls), ("prevExist", "false")];
        let mut is_repeated = false;
        loop {
            let response = self.client.send(Method::PUT, &self.own_key, &parameters).await;
            let problem = match response.and_then(|response| checked_event(&response)) {
                Ok(_) => return Ok(()),
                // An attempt without a response may have created the key.
                Err(V2Error::Api { code: KEY_EXISTS, .. }) if is_repeated => return Ok(()),
                Err(V2Error::Api { code: KEY_EXISTS, .. }) => {
                    return Err(DiscoveryFailure::DuplicateId);
                }
                Err(error) => {
                    let message = "failed to register members itself to the discovery service";
                    self.log_failure(message, &self.own_key, error)
                }
            };
            self.back_off("register member itself", problem).await?;
            is_repeated = true;
        }
    }

    /// Waits until a member registers after this index of the service.
    async fn wait_for_change(&self, index: i64) -> Result<(), DiscoveryError> {
        let next = (index + 1).to_string();
        let parameters = [("wait", "true"), ("recursive", "true"), ("waitIndex", next.as_str())];
        match self.get(&self.directory, &parameters).await {
            // The caller reads the members again.
            Ok(_) | Err(V2Error::Api { code: HISTORY_CLEARED, .. }) => Ok(()),
            Err(error) => {
                Err(self.log_failure("error while waiting for peers", &self.directory, error))
            }
        }
    }

    /// Reads a key, and returns the index of the service too.
    async fn get(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> Result<(V2Event, u64), V2Error> {
        let response = self.client.send(Method::GET, path, parameters).await?;
        Ok((checked_event(&response)?, response.etcd_index))
    }

    fn log_new_members(&self, state: &RegistryState, known: &RegisteredMembers) {
        for key in state.registered.keys().filter(|key| !known.contains(key)) {
            let (url, id) = (&self.server, last_element(key));
            match key == self.own_key {
                true => tracing::info!(
                    "discovery-url" = url,
                    "self" = id,
                    "found self from discovery server"
                ),
                false => tracing::info!(
                    "discovery-url" = url,
                    peer = id,
                    "found peer from discovery server"
                ),
            }
        }
    }

    fn log_failure(&self, message: &str, path: &str, error: V2Error) -> DiscoveryError {
        match error {
            V2Error::Unreachable(_) => {
                tracing::warn!("discovery-url" = self.server, path, %error, "{message}");
                DiscoveryError::Retryable
            }
            V2Error::Malformed(reason) => {
                DiscoveryError::Permanent(format!("discovery: bad discovery endpoint ({reason})"))
            }
            V2Error::Api { .. } => DiscoveryError::Permanent(error.to_string()),
        }
    }

    async fn back_off(&mut self, reason: &str, problem: DiscoveryError) -> Result<(), String> {
        if let DiscoveryError::Permanent(reason) = problem {
            return Err(reason);
        }
        let pause = self.backoff.next_pause();
        tracing::info!(
            url = self.server,
            reason,
            backoff = %GoDuration::from_std(pause),
            "retry connecting to discovery service"
        );
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

/// Splits a URL into the server, with the scheme, and the unescaped path.
fn split_url(url: &str) -> Option<(&str, String)> {
    let url = url.split(['?', '#']).next()?;
    let (scheme, rest) = url.split_once("://")?;
    let host_len = rest.find('/').unwrap_or(rest.len());
    let (server, path) = url.split_at(url.len() - rest.len() + host_len);
    let is_valid = ["http", "https"].contains(&scheme) && host_len > 0;
    is_valid.then(|| {
        (server, String::from_utf8_lossy(&pintle_urltext::unescape_valid(path)).into_owned())
    })
}

/// Parses a response. A server that fails, for example because it has no leader, may recover. One
/// that stops ends the responses to waiting clients without an event.
fn checked_event(response: &V2Response) -> Result<V2Event, V2Error> {
    match response.status {
        200 if response.body.is_empty() => {
            Err(V2Error::Unreachable("the response is empty".to_owned()))
        }
        500.. => {
            let body = String::from_utf8_lossy(&response.body);
            let reason = format!("HTTP status {}: {:.200}", response.status, body.trim());
            Err(V2Error::Unreachable(reason))
        }
        _ => response.event(),
    }
}

fn last_element(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}

fn to_revision(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::split_url;

    #[test]
    fn splits_a_url_into_server_and_path() {
        let parts = |url| split_url(url).map(|(server, path)| (server.to_owned(), path));
        let expected = |server: &str, path: &str| Some((server.to_owned(), path.to_owned()));
        let url = "http://10.0.0.1:2379/v2/keys/a%20b?x=1";
        assert_eq!(parts(url), expected("http://10.0.0.1:2379", "/v2/keys/a b"));
        assert_eq!(
            parts("https://discovery.example/t"),
            expected("https://discovery.example", "/t")
        );
        assert_eq!(parts("http://a"), expected("http://a", ""));
        for url in ["", "a:1/x", "http:///x", "ftp://a/x"] {
            assert_eq!(parts(url), None, "{url}");
        }
    }
}
