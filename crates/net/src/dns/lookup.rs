//! The interface to the DNS, which tests replace.

use std::io;
use std::net::SocketAddr;

use super::{DnsError, SrvRecord, SrvResolver};

/// Lookups in the DNS.
#[expect(async_fn_in_trait, reason = "callers await the futures on their own thread")]
pub trait DnsLookup {
    /// Returns the addresses of a host, at least one.
    async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>>;

    /// Returns the SRV records of a service, at least one.
    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError>;
}

/// The machine's resolver.
pub struct SystemDns;

impl DnsLookup for SystemDns {
    async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found: Vec<_> = tokio::net::lookup_host((host, port)).await?.collect();
        if found.is_empty() { Err(io::Error::other("no such host")) } else { Ok(found) }
    }

    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
        SrvResolver::system().lookup(name).await
    }
}
