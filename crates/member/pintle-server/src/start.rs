//! The steps before a member opens its files: binding its addresses, and finding its cluster.

use pintle_config::options::Settings;
use pintle_config::{MemberConfig, SrvConfig};
use pintle_goformat::json_list;
use pintle_net::{BindError, ClientTls, InitialCluster, Proxies, TlsInfo};
use pintle_node::Bootstrap;

use crate::bootstrap::{self, BootstrapError, ClusterSpec};
use crate::error::StopReason;
use crate::error::as_kind;
use crate::failure_log::{bootstrap_error, log_discovery_failure, log_start_failure};
use crate::healing::Healer;
use crate::listeners::MemberListeners;
use crate::quota_file::QuotaFile;
use crate::{Error, data_dir, mlock, startup_log};

/// Requests larger than this are known to cause problems.
const RECOMMENDED_REQUEST_BYTES: u64 = 10 * 1024 * 1024;

/// A member that has bound its addresses, and serves none yet.
pub(crate) struct BoundMember {
    pub(crate) config: MemberConfig,
    pub(crate) listeners: MemberListeners,
    /// The random number by which other members tell this one from others with the same options.
    pub(crate) process_id: u64,
    pub(crate) quota_file: Option<QuotaFile>,
    /// The program `pintle`, if the member runs in that and not in another one.
    pub(crate) program: Option<std::path::PathBuf>,
    /// The config file of that program. Another one may have changed the options of its file.
    pub(crate) config_file: Option<std::ffi::OsString>,
}

impl BoundMember {
    /// Looks at the data directory, and binds the addresses of checked settings. Logs its error.
    pub(crate) fn new(settings: &Settings) -> Result<Self, Error> {
        let config = prepare(settings)?;
        check_storage(&config).inspect_err(log_start_failure)?;
        let quota_file = open_quota_file(&config).inspect_err(log_start_failure)?;
        let listeners = bind(&config).inspect_err(log_start_failure)?;
        let process_id = pintle_env::Random::from_os().next_u64();
        Ok(Self { config, listeners, process_id, quota_file, program: None, config_file: None })
    }

    /// Finds the cluster to form or join, and the way to dial its members. Logs its error.
    pub(crate) async fn find_cluster(
        &self,
        healer: Option<&mut Healer>,
    ) -> Result<(pintle_peer::Dialer, Option<Bootstrap>), StopReason> {
        let Self { config, .. } = self;
        find_cluster(self, healer).await.map_err(|cause| {
            if matches!(cause.downcast_ref(), Some(pintle_node::Fatal::Removed)) {
                return StopReason::Removed;
            }
            let error = bootstrap_error(&cause);
            match cause.downcast_ref() {
                Some(BootstrapError::Discovery(failure)) => log_discovery_failure(config, failure),
                _ => log_start_failure(&error),
            }
            StopReason::Failed(error)
        })
    }
}

/// Converts the settings, and checks the data directory, with etcd's log lines in etcd's order.
fn prepare(settings: &Settings) -> Result<MemberConfig, Error> {
    let directory = pintle_config::data_dir(settings);
    let shown = directory.display().to_string();
    let host = pintle_net::default_host();
    let config = MemberConfig::new(settings, host.as_ref().ok().copied());
    match (host, &config) {
        (Ok(host), Ok(config)) if config.advertise.uses_detected_host => {
            let host = host.to_string();
            tracing::info!(host, "detected default host for advertise");
        }
        (Ok(_), _) => {}
        (Err(error), _) => tracing::info!(%error, "failed to detect default host"),
    }
    if settings.path("data-dir").is_empty() {
        tracing::warn!("data-dir" = shown, "'data-dir' was empty; using default");
    }
    let kind = data_dir::identify(&directory)?;
    let message = match kind {
        data_dir::DataDirKind::Member => "server has already been initialized",
        data_dir::DataDirKind::Empty => "Initialize and start etcd server",
    };
    tracing::info!("data-dir" = shown, "dir-type" = kind.as_str(), "{message}");
    let config = config.map_err(as_kind(Error::Config)).inspect_err(log_start_failure)?;
    startup_log::log_memory_budget(&config.memory);
    Ok(config)
}

pub(crate) fn open_quota_file(config: &MemberConfig) -> Result<Option<QuotaFile>, Error> {
    config.quota_file.as_deref().map(QuotaFile::open).transpose().map_err(Error::Config)
}

pub(crate) fn check_storage(config: &MemberConfig) -> Result<(), Error> {
    crate::backups::open_stores(config).map_err(Error::Config)?;
    refuse_dangling_link(&config.wal_path())?;
    match config.healing.initial_snapshot.is_some() || config.healing.initial_backup.is_some() {
        // The member repeats its own restore.
        true => Ok(()),
        false => data_dir::refuse_unfinished_restore(&config.data_dir),
    }
}

/// Fails if the path of the log leads through a link without a target, such as a missing volume.
fn refuse_dangling_link(wal_dir: &std::path::Path) -> Result<(), Error> {
    for link in wal_dir.components().as_path().ancestors() {
        if let (Ok(target), Ok(false)) = (link.read_link(), link.try_exists()) {
            return Err(Error::Config(format!(
                "{} is a link to {}, which does not exist: mount or create that directory",
                link.display(),
                target.display()
            )));
        }
    }
    Ok(())
}

fn bind(config: &MemberConfig) -> Result<MemberListeners, Error> {
    config.listen.check(&config.tls).map_err(as_kind(Error::Config))?;
    if config.memory_mlock {
        mlock::lock_memory().map_err(as_kind(Error::Internal))?;
    }
    MemberListeners::bind(config).map_err(|error| {
        // The other errors are those of certificates.
        as_kind(if error.is::<BindError>() { Error::Listen } else { Error::Config })(error)
    })
}

async fn find_cluster(
    member: &BoundMember,
    healer: Option<&mut Healer>,
) -> anyhow::Result<(pintle_peer::Dialer, Option<Bootstrap>)> {
    let BoundMember { config, listeners, .. } = member;
    log_local_address(config);
    let mut healer = healer.filter(|_| config.healing.asks_others);
    let is_restart = match &mut healer {
        Some(healer) => {
            let can_restart = healer.can_restart()?;
            if can_restart {
                let dialer = peer_dialer(config, None, &listeners.peer_tls)?;
                healer.ask_before_restart(config, dialer).await?;
            }
            can_restart
        }
        None => has_wal(config),
    };
    let cluster = match is_restart || !config.healing.join.is_empty() {
        true => None,
        // It also knows the members that it has seen while it ran.
        false if healer.as_deref().is_some_and(Healer::is_removed) => {
            bootstrap::resolve_cluster(config).await.ok()
        }
        false => Some(bootstrap::resolve_cluster(config).await?),
    };
    let dialer = peer_dialer(config, cluster.as_ref(), &listeners.peer_tls)?;
    startup_log::log_settings(config, cluster.as_ref());
    warn_of_large_request_limit(config);
    let bootstrap = match (healer, &cluster) {
        (Some(healer), _) if !is_restart => {
            healer.find_place(member, cluster.as_ref(), dialer.clone()).await?
        }
        (Some(healer), _) if healer.is_joining() => None,
        (_, None) => bootstrap::with_wal(config),
        (_, Some(cluster)) => Some(bootstrap::without_wal(config, &dialer, cluster).await?),
    };
    Ok((dialer, bootstrap))
}

/// Returns the settings for connections to other members.
pub(crate) fn peer_dialer(
    config: &MemberConfig,
    cluster: Option<&ClusterSpec>,
    info: &TlsInfo,
) -> anyhow::Result<pintle_peer::Dialer> {
    let members = cluster.map(|cluster| &cluster.members);
    let info = with_srv_server_name(config.bootstrap.srv.as_ref(), members, info.clone());
    let tls = Some(ClientTls::new(&info, &[])?);
    let local_address = config.member_local_address();
    Ok(pintle_peer::Dialer {
        tls,
        local_address,
        proxies: Proxies::for_http(),
        remote_address: None,
    })
}

/// Sets the domain as the expected server name of members found by SRV discovery, if no CA is
/// configured for peers.
fn with_srv_server_name(
    srv: Option<&SrvConfig>,
    members: Option<&InitialCluster>,
    mut info: TlsInfo,
) -> TlsInfo {
    if let (Some(srv), Some(members)) = (srv, members)
        && info.trusted_ca_file.is_empty()
        && members.to_string().contains("https://")
    {
        info.server_name = srv.domain.clone();
    }
    info
}

/// Logs the address from which other members are dialled, if the feature gate is on.
fn log_local_address(config: &MemberConfig) {
    if !config.feature_gates.enabled(pintle_config::SET_MEMBER_LOCAL_ADDRESS) {
        return;
    }
    let urls = json_list(&config.advertise.peer);
    tracing::info!(
        "advertise-peer-urls" = %urls,
        "searching for a suitable member local address in AdvertisePeerURLs"
    );
    match config.member_local_address() {
        Some(address) => tracing::info!(LocalAddr = %address, "setting member local address"),
        None => tracing::warn!(
            "advertise-peer-urls" = %urls,
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
}

fn warn_of_large_request_limit(config: &MemberConfig) {
    let bytes = config.limits.max_request_bytes;
    if bytes > RECOMMENDED_REQUEST_BYTES {
        tracing::warn!(
            "max-request-bytes" = bytes,
            "max-request-size" = pintle_goformat::human_bytes(bytes),
            "recommended-request-bytes" = RECOMMENDED_REQUEST_BYTES,
            "recommended-request-size" = pintle_goformat::human_bytes(RECOMMENDED_REQUEST_BYTES),
            "exceeded recommended request limit"
        );
    }
}

/// Returns whether the member has a WAL, which makes its start a restart.
pub(crate) fn has_wal(config: &MemberConfig) -> bool {
    pintle_wal::Wal::exists(&pintle_env::RealDisk, &config.wal_path()).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srv_members_are_verified_by_domain_where_there_is_no_ca() {
        let srv = SrvConfig { domain: "example.com".to_owned(), name: String::new() };
        let members = |text| InitialCluster::parse(text).expect("the cluster is valid");
        let secure = members("a=http://10.0.0.1:2380,b=https://10.0.0.2:2380");
        let plain = members("a=http://10.0.0.1:2380");
        let with_ca = TlsInfo { trusted_ca_file: "ca.crt".into(), ..TlsInfo::default() };
        let without_ca = TlsInfo::default();
        for (srv, members, info, name) in [
            (Some(&srv), Some(&secure), &without_ca, "example.com"),
            (Some(&srv), Some(&plain), &without_ca, ""),
            (Some(&srv), Some(&secure), &with_ca, ""),
            // A member with a WAL does not use SRV discovery.
            (Some(&srv), None, &without_ca, ""),
            (None, Some(&secure), &without_ca, ""),
        ] {
            let actual = with_srv_server_name(srv, members, info.clone());
            assert_eq!(actual, TlsInfo { server_name: name.to_owned(), ..info.clone() });
        }
    }
}
