//! Cluster discovery (`--discovery-endpoints`): members of a new cluster register at an existing
//! etcd or pintle cluster, the discovery service, and learn each other's URLs there.

use std::time::Duration;

use pintle_client::{ClusterClient, Error, User, Watcher};
use pintle_goformat::GoDuration;
use pintle_net::{ClientTls, InitialCluster, Proxies, TlsInfo};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use pintle_proto::mvccpb::{Event, KeyValue, event::EventType};

use super::registry::{
    RegisteredMembers, member_key, members_prefix, parse_size, size_key, trimmed_text,
};

/// Number of failures after which the backoff stops doubling.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;

/// Logs an event that begins with the token and the endpoints, as all of etcd's discovery do.
macro_rules! log {
    ($level:ident, $client:expr, $($rest:tt)+) => {
        tracing::$level!(
            "discovery-token" = $client.config.token,
            "discovery-endpoints" = $client.config.endpoints.join(","),
            $($rest)+
        )
    };
}

/// The key of a request that has failed. Each kind has a field of its own in the log.
enum Key<'a> {
    Size(&'a str),
    Members(&'a str),
    Member(&'a str),
}

/// The cluster's size and members as stored in the discovery service.
pub(super) struct RegistryState {
    pub(super) size: usize,
    pub(super) registered: RegisteredMembers,
    /// Revision of the discovery service at which this was read.
    pub(super) revision: i64,
}

/// Pauses between attempts to reach the discovery service.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// Consecutive failed attempts.
    failures: u32,
}

impl Backoff {
    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Returns the pause after another failure: two seconds at first, then twice the last one.
    pub(super) fn next_pause(&mut self) -> Duration {
        self.failures = (self.failures + 1).min(MAX_BACKOFF_DOUBLINGS);
        Duration::from_secs(1 << self.failures)
    }
}

/// Result of a failed step of discovery.
#[derive(Debug)]
pub(super) enum DiscoveryError {
    /// No endpoint has answered; a later attempt may succeed.
    Retryable,
    /// Another attempt would fail in the same way.
    Permanent(String),
}

/// Builds the client's TLS settings. As in etcd, an endpoint without a scheme is dialled with TLS
/// if any TLS option is set, whatever `--discovery-insecure-transport` says.
pub(super) fn tls(
    config: &pintle_config::DiscoveryTls,
) -> Result<pintle_client::DialOptions, String> {
    let info = TlsInfo {
        cert_file: config.cert.clone(),
        key_file: config.key.clone(),
        trusted_ca_file: config.cacert.clone(),
        insecure_skip_verify: config.insecure_skip_verify,
        ..TlsInfo::default()
    };
    let by_default = !config.insecure_transport || info != TlsInfo::default();
    let client = ClientTls::new(&info, &["h2"]).map_err(|error| error.to_string())?;
    Ok(pintle_client::DialOptions {
        client: Some(client),
        by_default,
        proxies: Proxies::for_grpc(),
        remote_address: None,
    })
}

/// A client of the discovery service.
pub(super) struct DiscoveryClient<'a> {
    config: &'a pintle_config::DiscoveryConfig,
    client: ClusterClient,
    backoff: Backoff,
}

impl<'a> DiscoveryClient<'a> {
    pub(super) fn new(config: &'a pintle_config::DiscoveryConfig) -> Result<Self, String> {
        let options = pintle_client::Options {
            endpoints: config.endpoints.clone(),
            // As in etcd, zero means no timeout.
            dial_timeout: if config.dial_timeout.is_zero() {
                Duration::MAX
            } else {
                config.dial_timeout
            },
            request_timeout: config.request_timeout,
            keepalive_time: config.keepalive_time,
            keepalive_timeout: config.keepalive_timeout,
            user: user(&config.user, &config.password),
            tls: tls(&config.tls)?,
        };
        let client = ClusterClient::pick_first(options).map_err(|error| error.to_string())?;
        Ok(DiscoveryClient { config, client, backoff: Backoff::default() })
    }

    /// Registers this member, waits until the cluster has its full size, and returns all members.
    pub(super) async fn join(
        mut self,
        id: &str,
        local_member_urls: &InitialCluster,
    ) -> Result<InitialCluster, String> {
        let joined = self.try_join(id, local_member_urls).await;
        match &joined {
            Ok(cluster) => log!(info, self, %cluster, "discovery joined cluster successfully"),
            Err(error) => log!(
                error,
                self,
                cluster = "",
                %error,
                "discovery failed to join cluster"
            ),
        }
        joined
    }

    async fn try_join(
        &mut self,
        id: &str,
        local_member_urls: &InitialCluster,
    ) -> Result<InitialCluster, String> {
        let key = member_key(&self.config.token, id);
        self.check_cluster(&key).await?;
        self.register(&key, &local_member_urls.to_string()).await?;
        let mut state = self.check_cluster(&key).await?;
        while state.registered.len() < state.size {
            match self.wait_for_members(&mut state).await {
                Ok(()) => {}
                Err(problem) => {
                    self.back_off("wait for peers", problem).await?;
                    state = self.check_cluster(&key).await?;
                }
            }
        }
        let cluster = state.registered.cluster(state.size);
        cluster.map_err(|_| "discovery: invalid peer URL".to_owned())
    }

    /// Reads the registered members. Fails if the cluster is full without this member.
    async fn check_cluster(&mut self, key: &str) -> Result<RegistryState, String> {
        loop {
            match self.read_state().await {
                Ok(state) if state.registered.is_full_without(key, state.size) => {
                    return Err("discovery: cluster is full".to_owned());
                }
                Ok(state) => return Ok(state),
                Err(problem) => self.back_off("cluster status check", problem).await?,
            }
        }
    }

    async fn read_state(&mut self) -> Result<RegistryState, DiscoveryError> {
        let key = size_key(&self.config.token);
        let response = self.client.get(key.clone()).await;
        let message = "failed to get cluster size from discovery service";
        let response =
            response.map_err(|error| self.log_failure(message, Key::Size(&key), error))?;
        let Some(size) = response.kvs.first() else {
            return Err(DiscoveryError::Permanent("discovery: size key not found".to_owned()));
        };
        let size = parse_size(&String::from_utf8_lossy(&size.value))?;
        let prefix = members_prefix(&self.config.token);
        let (key, range_end) = pintle_proto::key_range::with_prefix(prefix.clone().into());
        let response =
            self.client.read(&RangeRequest { key, range_end, ..Default::default() }).await;
        let message = "failed to get cluster members from discovery service";
        let RangeResponse { header, kvs, .. } =
            response.map_err(|error| self.log_failure(message, Key::Members(&prefix), error))?;
        self.backoff.reset();
        let revision = header.map_or(0, |header| header.revision);
        let mut state = RegistryState { size, registered: RegisteredMembers::default(), revision };
        for kv in &kvs {
            self.add(&mut state.registered, kv);
        }
        Ok(state)
    }

    async fn register(&mut self, key: &str, urls: &str) -> Result<(), String> {
        let value = urls.to_owned().into();
        let put = PutRequest { key: key.to_owned().into(), value, ..Default::default() };
        loop {
            match self.client.write(&put).await {
                Ok(_) => break,
                Err(error) => {
                    let message = "failed to register members itself to the discovery service";
                    let problem = self.log_failure(message, Key::Member(key), error);
                    self.back_off("register member itself", problem).await?;
                }
            }
        }
        self.backoff.reset();
        log!(info, self, memberKey = key, memberInfo = urls, "register member itself successfully");
        Ok(())
    }

    /// Watches the registry until the cluster has its full size.
    async fn wait_for_members(&mut self, state: &mut RegistryState) -> Result<(), DiscoveryError> {
        let prefix = members_prefix(&self.config.token);
        self.log_found_members("waiting for peers from discovery service", state);
        let message = "failed to watch cluster members in discovery service";
        let mut watch = Watcher::of_prefix(self.client.clone(), prefix.clone(), state.revision + 1);
        while state.registered.len() < state.size {
            let events = watch.next_events().await;
            let events =
                events.map_err(|error| self.log_failure(message, Key::Members(&prefix), error))?;
            for Event { r#type, kv, .. } in events {
                // Deletions do not count: other members may already have counted the deleted one.
                if r#type == EventType::Put as i32
                    && let Some(kv) = kv
                {
                    self.add(&mut state.registered, &kv);
                }
            }
        }
        self.log_found_members("found all needed peers from discovery service", state);
        Ok(())
    }

    fn add(&self, registered: &mut RegisteredMembers, kv: &KeyValue) {
        let (key, info) = (trimmed_text(&kv.key), trimmed_text(&kv.value));
        match registered.add(&self.config.token, kv) {
            Ok(()) => log!(
                info,
                self,
                memberKey = &*key,
                memberInfo = &*info,
                "found peer from discovery service"
            ),
            Err(problem) => log!(warn, self, memberKey = &*key, memberInfo = &*info, "{problem}"),
        }
    }

    fn log_found_members(&self, message: &str, state: &RegistryState) {
        log!(
            info,
            self,
            clusterSize = state.size,
            "found-peers" = state.registered.len(),
            "{message}"
        );
    }

    fn log_failure(&self, message: &str, key: Key<'_>, error: Error) -> DiscoveryError {
        match key {
            Key::Size(key) => log!(warn, self, clusterSizeKey = key, %error, "{message}"),
            Key::Members(key) => log!(warn, self, membersKeyPrefix = key, %error, "{message}"),
            Key::Member(key) => log!(warn, self, memberKey = key, %error, "{message}"),
        }
        match error {
            Error::Authentication(_) => DiscoveryError::Permanent(error.to_string()),
            _ => DiscoveryError::Retryable,
        }
    }

    async fn back_off(&mut self, reason: &str, problem: DiscoveryError) -> Result<(), String> {
        if let DiscoveryError::Permanent(reason) = problem {
            return Err(reason);
        }
        let pause = self.backoff.next_pause();
        log!(
            warn,
            self,
            reason,
            backoff = %GoDuration::from_std(pause),
            "retry connecting to discovery service"
        );
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

/// Splits `name:password` if no separate password is given. Returns `None` without a password.
fn user(name: &str, password: &str) -> Option<User> {
    let (name, password) = match name.split_once(':') {
        Some((name, with_it)) if password.is_empty() => (name, with_it),
        _ => (name, password),
    };
    let known = !name.is_empty() && !password.is_empty();
    known.then(|| User { name: name.to_owned(), password: password.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::{tls, user};
    use pintle_config::DiscoveryTls;

    #[test]
    fn reads_the_password_behind_the_name_or_from_its_own_option() {
        let parsed = |name, password| user(name, password).map(|user| (user.name, user.password));
        let expected = |name: &str, password: &str| Some((name.to_owned(), password.to_owned()));
        assert_eq!(parsed("root:a:b", ""), expected("root", "a:b"));
        assert_eq!(parsed("root", "p"), expected("root", "p"));
        assert_eq!(parsed("ro:om", "p"), expected("ro:om", "p"));
        assert_eq!(parsed("root", ""), None);
        assert_eq!(parsed("", "p"), None);
    }

    #[test]
    fn any_tls_option_enables_tls() {
        let plain = DiscoveryTls { insecure_transport: true, ..DiscoveryTls::default() };
        assert!(!tls(&plain).expect("no file is configured").by_default);
        let secure = DiscoveryTls::default();
        assert!(tls(&secure).expect("no file is configured").by_default);
        let skip = DiscoveryTls { insecure_skip_verify: true, ..plain.clone() };
        assert!(tls(&skip).expect("no file is configured").by_default);
        // TLS files are read even if insecure transport is allowed, which is the default.
        let cacert = DiscoveryTls { cacert: "/nowhere/ca.crt".into(), ..plain };
        let refused = tls(&cacert).expect_err("there is no such file");
        assert!(refused.contains("/nowhere/ca.crt"), "{refused}");
    }
}
