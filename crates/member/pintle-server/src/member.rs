//! The handle of a member, which runs on threads of its own.

use std::collections::BTreeSet;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use pintle_config::{Listen, MemberConfig};
use pintle_net::Url;
use tokio::sync::watch;

use crate::block_on::block_on;
use crate::error::as_kind;
use crate::free_ports::with_bound_ports;
use crate::run::{Owner, Phase, run};
use crate::start::{BoundMember, has_wal};
use crate::{Config, Error, StopReason};

/// The usual stack of a main thread. Loading nested v2 directories is recursive.
const STACK_BYTES: usize = 8 << 20;

/// A running member. Dropping it is like [`Member::blocking_stop`], but waits only 0.2 seconds
/// for clients. A stop waits up to five seconds and two election timeouts for calls in progress,
/// and half a second for a silent client. Both wait while the member reads its files at the start,
/// and for a disk that hangs.
///
/// The `async` methods work with any executor. The `blocking_` ones need none, and may be called
/// inside one too.
#[derive(Debug)]
#[must_use = "the member stops when it is dropped"]
pub struct Member {
    config: Config,
    urls: Listen,
    phase: watch::Receiver<Phase>,
    /// See [`Owner::stop`].
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Member {
    /// Checks the options and binds the addresses. The member then opens its data and joins its
    /// cluster in the background; [`Member::ready`] returns the errors of that.
    pub fn start(config: Config) -> Result<Self, Error> {
        let (config, bound) = bind(config)?;
        Self::spawn(config, bound)
    }

    /// Starts all members of a new cluster, and sets their `initial-cluster`. So their peer URLs
    /// may have port 0. They need different names and unused data directories.
    pub fn start_cluster(configs: impl IntoIterator<Item = Config>) -> Result<Vec<Self>, Error> {
        let members = configs.into_iter().map(bind).collect::<Result<Vec<_>, _>>()?;
        let (mut names, mut directories) = (BTreeSet::new(), BTreeSet::new());
        let mut cluster = Vec::new();
        for (_, BoundMember { config, .. }) in &members {
            let (name, directory) = (&config.name, config.data_dir.display());
            if !names.insert(name) {
                return Err(Error::Config(format!("two members have the name {name:?}")));
            }
            if !directories.insert(&config.data_dir) {
                return Err(Error::Config(format!("two members have the directory {directory}")));
            }
            if has_wal(config) {
                return Err(Error::Bootstrap(format!(
                    "{directory} has the data of a member: restart that with Member::start"
                )));
            }
            cluster.extend(config.advertise.peer.iter().map(|url| (name.clone(), url.to_string())));
        }
        let spawn = |(config, mut bound): (Config, BoundMember)| {
            let config = config.initial_cluster(cluster.iter().cloned());
            bound.config = typed(&config)?;
            bound.config.bootstrap.others_are_empty = true;
            Self::spawn(config, bound)
        };
        members.into_iter().map(spawn).collect()
    }

    pub(crate) fn spawn(config: Config, bound: BoundMember) -> Result<Self, Error> {
        let urls = bound.listeners.urls.clone();
        let (phase_sender, phase) = watch::channel(Phase::Opening);
        let (stop_sender, stop) = watch::channel(false);
        let thread = thread::Builder::new().name("member".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn(move || run(bound, Owner { phase: phase_sender, stop }));
        let thread = thread.map_err(|cause| pintle_env::ThreadError::wrap("member", cause));
        let thread = Some(thread.map_err(as_kind(Error::Internal))?);
        Ok(Self { config, urls, phase, stop: stop_sender, thread })
    }

    /// Returns the options with the bound ports. They start this member again after its stop.
    pub fn config(&self) -> Config {
        self.config.clone()
    }

    /// Returns the bound URLs for clients.
    pub fn client_urls(&self) -> Vec<String> {
        texts(&self.urls.client)
    }

    /// Returns the bound URLs of the option `listen-client-http-urls`.
    pub fn client_http_urls(&self) -> Vec<String> {
        texts(&self.urls.client_http)
    }

    /// Returns the bound URLs for other members.
    pub fn peer_urls(&self) -> Vec<String> {
        texts(&self.urls.peer)
    }

    /// Returns the bound URLs of the option `listen-metrics-urls`.
    pub fn metrics_urls(&self) -> Vec<String> {
        texts(&self.urls.metrics)
    }

    /// Waits until the member has begun to serve clients, which needs a quorum. Fails if it has
    /// stopped. Cancel safe.
    pub async fn ready(&self) -> Result<(), Error> {
        match self.wait_for(|phase| *phase == Phase::Ready).await {
            Phase::Stopped(StopReason::Failed(error)) => Err(error),
            Phase::Stopped(_) => Err(Error::Removed),
            _ => Ok(()),
        }
    }

    /// Like [`Member::ready`], but blocks the thread, for at most `timeout`.
    pub fn blocking_ready(&self, timeout: Duration) -> Result<(), Error> {
        block_on(self.ready(), timeout).unwrap_or(Err(Error::Timeout))
    }

    /// Waits until the member stops by itself: it has failed, or was removed. Cancel safe.
    pub async fn stopped(&self) -> StopReason {
        self.wait_for(|_| false).await.stop_reason()
    }

    /// Like [`Member::stopped`], but blocks the thread. Returns `None` after `timeout`.
    pub fn blocking_stopped(&self, timeout: Duration) -> Option<StopReason> {
        block_on(self.stopped(), timeout)
    }

    /// Hands over the leadership, lets calls finish, and closes all sockets and files. Returns the
    /// earlier reason if the member has stopped by itself.
    pub async fn stop(self) -> StopReason {
        self.stop.send_replace(true);
        self.stopped().await
    }

    /// Like [`Member::stop`], but blocks the thread.
    pub fn blocking_stop(self) -> StopReason {
        let phase = self.phase.clone();
        self.stop.send_replace(true);
        drop(self);
        phase.borrow().stop_reason()
    }

    pub(crate) fn is_opening(&self) -> bool {
        *self.phase.borrow() == Phase::Opening
    }

    /// Waits for such a phase, or for the stop.
    async fn wait_for(&self, is_wanted: fn(&Phase) -> bool) -> Phase {
        let mut phases = self.phase.clone();
        match phases.wait_for(|phase| is_wanted(phase) || matches!(phase, Phase::Stopped(_))).await
        {
            Ok(phase) => phase.clone(),
            Err(_) => Phase::Stopped(StopReason::Failed(Error::panicked())),
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Clients that run on the blocked thread could not finish their calls.
        self.stop.send_modify(|_| {});
        // A panic of the thread is reported as the reason of the stop.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Binds the addresses of a member, and puts the chosen ports into its options.
fn bind(config: Config) -> Result<(Config, BoundMember), Error> {
    config.check()?;
    let mut bound = BoundMember::new(&config.settings)?;
    let config = with_bound_ports(config, &bound.config, &bound.listeners.urls);
    bound.config = typed(&config)?;
    Ok((config, bound))
}

fn typed(config: &Config) -> Result<MemberConfig, Error> {
    MemberConfig::new(&config.settings, None).map_err(as_kind(Error::Config))
}

fn texts(urls: &[Url]) -> Vec<String> {
    urls.iter().map(Url::to_string).collect()
}
