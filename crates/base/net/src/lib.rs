//! URLs, listeners, the dialer with its HTTP client, TLS, connection limits and SRV lookups.
//!
//! Listen and advertise addresses are configured as URLs. This crate parses them with the rules and
//! error texts of etcd, and turns listen URLs into sockets.
//!
//! ```text
//!  "http://127.0.0.1:2379,unix://sock" --parse_urls--> [Url]
//!
//!  Url, SocketOptions --BoundSocket::bind--> BoundSocket
//!  BoundSocket, ConnectionLimit --listen--> Listener --accept_loop--> Connection
//!
//!  Url --Dialer::connect--> Stream
//! ```
//!
//! Invariants: a list of URLs is sorted by text; a `Url` has a known scheme and, for http and
//! https, a `host:port` and no path; a connection holds its permit until it is dropped; the file of
//! a unix socket is removed with its listener.
//!
//! This crate does not depend on members or option names. Of HTTP, it has only a client.
//!
//! Files in reading order: `url`, `percent_encoding`, `address_check`, `initial_cluster`,
//! `advertised_urls`, `connection_limit`, `listener`, `accept_loop`, `stream`, `tls/`, `dialer`,
//! `http1_connection`, `default_host`, `dns/`.

mod accept_loop;
mod address_check;
mod advertised_urls;
mod connection_limit;
mod default_host;
mod dialer;
mod dns;
mod http1_connection;
mod initial_cluster;
mod listener;
mod local_dialer;
mod percent_encoding;
mod stream;
mod tls;
mod url;

pub use accept_loop::accept_loop;
pub use address_check::{AddressError, check_advertised, check_bindable};
pub use advertised_urls::{
    explain_url_difference, find_url_difference, have_common_url, without_common_urls,
};
pub use connection_limit::{
    ConnectionLimit, DescriptorLimitTooLow, RESERVED_DESCRIPTORS, check_descriptor_limit,
    descriptor_limit, raise_descriptor_limit,
};
pub use default_host::default_host;
pub use dialer::{Dialer, Proxies, connect_tcp, loggable_proxy_url, machine_answers};
pub use dns::{DnsError, DnsLookup, SrvRecord, SrvResolver, SystemDns};
pub use http1_connection::Http1Connection;
pub use initial_cluster::InitialCluster;
pub use listener::{
    BindError, BoundSocket, Connection, Listener, LocalAddress, SocketOptions, set_tcp_options,
};
pub use local_dialer::LocalDialer;
pub use stream::Stream;
pub use tls::{
    AcceptedStream, CertificateFiles, CertificateInfo, CertificateProblem, CipherSuiteError,
    ClientTls, Endpoint, KeyError, Offer, OutdatedReason, PROBE_PROTOCOL, Security,
    SelfSignedCertificate, ServerTls, TlsError, TlsInfo, Validity, certificate_problems,
    needs_renewal, offer, presented_certificate_problems, read_private_key, read_public_key,
    self_signed_certificate, unsupported_cipher_suites,
};
pub use url::{Scheme, Url, UrlError, host_port, parse_urls};

/// The value of HTTP/2's `SETTINGS_MAX_HEADER_LIST_SIZE` by which a client asks to be served even
/// by a member that sends its clients away. Other servers take it for an ordinary limit.
pub const INSISTING_HEADER_LIST_SIZE: u32 = 0x0070_696e;
