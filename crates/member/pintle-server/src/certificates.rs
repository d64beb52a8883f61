//! TLS settings of the member's listeners, with certificates generated for `--auto-tls` and
//! `--peer-auto-tls`, and the log lines about them.

use std::time::Duration;

use pintle_config::MemberConfig;
use pintle_goformat::json_list;
use pintle_net::{
    CertificateFiles, CertificateProblem, Endpoint, SelfSignedCertificate, TlsInfo, Url,
};

/// The time between two looks at the TLS files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The clients of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsSide {
    Peer,
    Client,
}

impl TlsSide {
    /// Returns the configured settings, and whether auto TLS is on.
    fn options(self, config: &MemberConfig) -> (&TlsInfo, bool) {
        match self {
            TlsSide::Peer => (&config.tls.peer, config.tls.peer_auto),
            TlsSide::Client => (&config.tls.client, config.tls.client_auto),
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            TlsSide::Peer => "peer",
            TlsSide::Client => "client",
        }
    }
}

/// Returns the TLS settings of the listeners for one side. Generates a certificate if auto TLS is
/// on and none is configured.
pub(crate) fn listener_tls_info(
    config: &MemberConfig,
    side: TlsSide,
) -> Result<TlsInfo, anyhow::Error> {
    let listen = &config.listen;
    let (configured, auto_tls) = side.options(config);
    let mut info = configured.clone();
    if auto_tls && !configured.is_empty() {
        tracing::warn!("ignoring {} auto TLS since certs given", side.as_str());
    } else if auto_tls {
        let hosts: Vec<String> = match side {
            TlsSide::Peer => listen.peer.iter().map(hostname).collect(),
            TlsSide::Client => {
                listen.client.iter().chain(&listen.client_http).map(hostname).collect()
            }
        };
        info = generate(config, side, &hosts)?;
    }
    if side == TlsSide::Peer && !info.is_empty() {
        log_tls_info("starting with peer TLS", &info);
    }
    if side == TlsSide::Client {
        for url in listen.client.iter().chain(&listen.client_http) {
            warn_of_unused_tls_options(url, &info, side);
        }
    }
    Ok(info)
}

/// Returns the files of [`listener_tls_info`], or `None` if that would generate them.
pub(crate) fn existing_tls_info(
    config: &MemberConfig,
    side: TlsSide,
) -> Result<Option<TlsInfo>, pintle_net::TlsError> {
    let (configured, auto_tls) = side.options(config);
    if !auto_tls || !configured.is_empty() {
        return Ok(Some(configured.clone()));
    }
    let directory = pintle_datadir::certificate_dir(&config.data_dir, side.as_str());
    if !SelfSignedCertificate::exists_in(&directory) {
        return Ok(None);
    }
    Ok(Some(
        pintle_net::self_signed_certificate(&directory, &[], config.tls.self_signed_years)?.info,
    ))
}

/// Returns what is wrong with the configured certificates, although a member starts with them.
pub fn certificate_problems(config: &MemberConfig) -> Vec<CertificateProblem> {
    let (tls, listen, advertise) = (&config.tls, &config.listen, &config.advertise);
    let uses_tls = |urls: &[Url]| urls.iter().any(|url| url.scheme().is_secure());
    let mut problems = Vec::new();
    if uses_tls(&listen.peer) {
        problems.extend(pintle_net::certificate_problems(
            &tls.peer,
            Endpoint::Peer,
            &advertise.peer,
        ));
    }
    if uses_tls(&listen.client) || uses_tls(&listen.client_http) || uses_tls(&listen.metrics) {
        let found =
            pintle_net::certificate_problems(&tls.client, Endpoint::Client, &advertise.client);
        problems.extend(found);
    }
    // Both sides often use the same files.
    problems.sort();
    problems.dedup();
    problems
}

/// Reads changed files also while nobody connects, so that each change counts and is logged.
pub(crate) async fn watch(files: CertificateFiles) -> ! {
    while !files.is_empty() {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let files = files.clone();
        // The panic hook has reported any panic.
        let _ = pintle_node::spawn_blocking(move || files.reload()).await;
    }
    std::future::pending().await
}

fn hostname(url: &Url) -> String {
    url.hostname().to_owned()
}

/// Generates a certificate, or loads the one generated earlier. As in etcd, only cipher suites and
/// TLS versions of the configured settings apply to it.
fn generate(
    config: &MemberConfig,
    side: TlsSide,
    hosts: &[String],
) -> Result<TlsInfo, anyhow::Error> {
    let directory = pintle_datadir::certificate_dir(&config.data_dir, side.as_str());
    let generated =
        pintle_net::self_signed_certificate(&directory, hosts, config.tls.self_signed_years);
    let generated = generated.inspect_err(|error| {
        tracing::error!(fatal = true, %error, "failed to get {} self-signed certs", side.as_str());
    })?;
    let (configured, _) = side.options(config);
    log_generated(&generated)?;
    if configured.client_cert_auth || !configured.trusted_ca_file.is_empty() {
        tracing::warn!(side = side.as_str(), "client certificates are not verified with auto TLS");
    }
    Ok(TlsInfo {
        cipher_suites: configured.cipher_suites.clone(),
        without_tls12: configured.without_tls12,
        without_tls13: configured.without_tls13,
        files: configured.files.clone(),
        ..generated.info
    })
}

/// Logs a certificate that has just been generated.
pub fn log_generated(generated: &SelfSignedCertificate) -> Result<(), anyhow::Error> {
    let Some(until) = generated.expires_if_generated else { return Ok(()) };
    let until = jiff::Timestamp::try_from(until)?.to_string();
    tracing::warn!(
        "certificate-validity-bound-not-after" = until,
        "automatically generate certificates"
    );
    tracing::info!(path = generated.info.cert_file.display().to_string(), "created cert file");
    tracing::info!(path = generated.info.key_file.display().to_string(), "created key file");
    Ok(())
}

/// Logs the TLS files in one line.
pub(crate) fn log_tls_info(message: &str, info: &TlsInfo) {
    tracing::info!(
        "tls-info" = %info,
        "cipher-suites" = %json_list(&info.cipher_suites),
        "{message}"
    );
}

/// Warns of a URL without TLS although certificates or client authentication are configured.
pub(crate) fn warn_of_unused_tls_options(url: &Url, info: &TlsInfo, side: TlsSide) {
    let unused = match side {
        TlsSide::Peer => url.scheme() == pintle_net::Scheme::Http,
        TlsSide::Client => !url.scheme().is_secure(),
    };
    let (scheme, flag) = match side {
        TlsSide::Peer => ("HTTP", "--peer-client-cert-auth"),
        TlsSide::Client => ("http or unix", "--client-cert-auth"),
    };
    let warn = |message: String| match side {
        TlsSide::Peer => tracing::warn!("peer-url" = url.as_str(), "{message}"),
        TlsSide::Client => tracing::warn!("client-url" = url.as_str(), "{message}"),
    };
    if unused && !info.is_empty() {
        warn(format!(
            "scheme is {scheme} while key and cert files are present; ignoring key and cert files"
        ));
    }
    if unused && info.client_cert_auth {
        warn(format!(
            "scheme is {scheme} while {flag} is enabled; ignoring client cert auth for this URL"
        ));
    }
}
