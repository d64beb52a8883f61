//! Transports between etcdctl and members: plain, through a proxy, or TLS.

use pintle_e2e::{CertificateAuthority, TempDir};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Plain,
    /// Plain, through the gRPC proxy of the same program.
    Proxied,
    /// Members have certificates.
    Tls,
    /// Clients have certificates too, with the common name `alice`, which may be a user.
    MutualTls,
}

impl Transport {
    pub(crate) const ALL: [Self; 4] = [Self::Plain, Self::Proxied, Self::Tls, Self::MutualTls];

    fn is_plain(self) -> bool {
        matches!(self, Self::Plain | Self::Proxied)
    }
}

/// A transport with its certificates.
pub(crate) struct ClientTransport {
    pub(crate) kind: Transport,
    authority: CertificateAuthority,
    /// Directory of the certificates.
    _temp_dir: TempDir,
}

impl ClientTransport {
    pub(crate) fn new(kind: Transport) -> Self {
        let temp_dir = TempDir::new("certificates");
        let authority = CertificateAuthority::new(temp_dir.path()).unwrap();
        authority.issue("server", 10).unwrap();
        authority.issue("alice", 11).unwrap();
        Self { kind, authority, _temp_dir: temp_dir }
    }

    /// Returns the TLS flags of members.
    pub(crate) fn server_flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if !self.kind.is_plain() {
            flags.push(format!("--cert-file={}", self.file("server.crt")));
            flags.push(format!("--key-file={}", self.file("server.key")));
        }
        if self.kind == Transport::MutualTls {
            flags.push(format!("--trusted-ca-file={}", self.file("ca.crt")));
            flags.push("--client-cert-auth".to_owned());
        }
        flags
    }

    /// Returns the TLS flags of etcdctl.
    pub(crate) fn etcdctl_flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if !self.kind.is_plain() {
            flags.push(format!("--cacert={}", self.file("ca.crt")));
        }
        if self.kind == Transport::MutualTls {
            flags.push(format!("--cert={}", self.file("alice.crt")));
            flags.push(format!("--key={}", self.file("alice.key")));
        }
        flags
    }

    /// Returns the endpoint of a member for etcdctl.
    pub(crate) fn endpoint(&self, address: &str) -> String {
        match self.kind {
            Transport::Plain | Transport::Proxied => address.to_owned(),
            Transport::Tls | Transport::MutualTls => format!("https://{address}"),
        }
    }

    fn file(&self, name: &str) -> String {
        self.authority.file(name).display().to_string()
    }
}
