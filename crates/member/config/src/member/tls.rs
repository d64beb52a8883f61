//! TLS options.

use std::ffi::OsString;

use pintle_net::{CertificateFiles, TlsInfo};

use crate::options::Settings;

/// TLS options for clients and members.
#[derive(Debug, Clone, Default)]
pub struct Tls {
    pub client: TlsInfo,
    pub peer: TlsInfo,
    /// Generate a certificate for clients if none is configured.
    pub client_auto: bool,
    /// Generate a certificate for peers if none is configured.
    pub peer_auto: bool,
    /// Validity of generated certificates in years.
    pub self_signed_years: u64,
}

impl Tls {
    /// Returns the files that have been loaded for clients and for members.
    pub fn files(&self) -> &CertificateFiles {
        &self.client.files
    }
}

/// TLS options for connections to the discovery service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiscoveryTls {
    pub insecure_transport: bool,
    pub insecure_skip_verify: bool,
    pub cert: OsString,
    pub key: OsString,
    pub cacert: OsString,
}

pub(super) fn tls(settings: &Settings) -> Tls {
    let mut client = info(settings, "");
    client.allowed_hostnames = settings.list("client-cert-allowed-hostname");
    client.allowed_cns = settings.client_cert_settings.allowed_cns.clone();
    client.skip_client_san_verify = settings.client_cert_settings.skip_san;
    client.crl_file = settings.path("client-crl-file");
    let mut peer = info(settings, "peer-");
    peer.allowed_hostnames = settings.list("peer-cert-allowed-hostname");
    peer.allowed_cns = settings.list("peer-cert-allowed-cn");
    peer.skip_client_san_verify = settings.flag("peer-skip-client-san-verification");
    peer.is_for_peers = true;
    peer.files = client.files.clone();
    Tls {
        client,
        peer,
        client_auto: settings.flag("auto-tls"),
        peer_auto: settings.flag("peer-auto-tls"),
        self_signed_years: settings.uint("self-signed-cert-validity"),
    }
}

fn info(settings: &Settings, prefix: &str) -> TlsInfo {
    let path = |name: &str| settings.path(&format!("{prefix}{name}"));
    let crl_file = if prefix.is_empty() { OsString::new() } else { path("crl-file") };
    TlsInfo {
        cert_file: path("cert-file"),
        key_file: path("key-file"),
        client_cert_file: path("client-cert-file"),
        client_key_file: path("client-key-file"),
        trusted_ca_file: path("trusted-ca-file"),
        client_cert_auth: settings.flag(&format!("{prefix}client-cert-auth")),
        crl_file,
        cipher_suites: settings.list("cipher-suites"),
        without_tls12: settings.text("tls-min-version") == "TLS1.3",
        without_tls13: settings.text("tls-max-version") == "TLS1.2",
        ..TlsInfo::default()
    }
}

pub(super) fn discovery(settings: &Settings) -> DiscoveryTls {
    DiscoveryTls {
        insecure_transport: settings.flag("discovery-insecure-transport"),
        insecure_skip_verify: settings.flag("discovery-insecure-skip-tls-verify"),
        cert: settings.path("discovery-cert"),
        key: settings.path("discovery-key"),
        cacert: settings.path("discovery-cacert"),
    }
}
