//! The interface to the DNS, which tests replace.

use std::io;
use std::net::{IpAddr, SocketAddr};

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};

use super::lookup_threads::LookupThreads;
use super::{DnsError, SrvRecord, SrvResolver};

/// Enough threads to look up all members of a cluster with many learners at once.
static THREADS: LookupThreads = LookupThreads::new(24, look_up_host);

/// Lookups in the DNS.
#[expect(async_fn_in_trait, reason = "callers await the futures on their own thread")]
pub trait DnsLookup {
    /// Returns the addresses of a host, at least one. The kind of the error is `NotFound` if the
    /// name is known not to exist.
    async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>>;

    /// Returns the SRV records of a service, at least one.
    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError>;
}

/// The machine's resolver.
pub struct SystemDns;

impl DnsLookup for SystemDns {
    async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let mut found = THREADS.addresses(host).await?;
        found.iter_mut().for_each(|address| address.set_port(port));
        if found.is_empty() { Err(io::Error::other("no such host")) } else { Ok(found) }
    }

    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
        SrvResolver::system().lookup(name).await
    }
}

/// Asks the C library. The standard library would not tell an unknown name from a failed lookup.
fn look_up_host(host: &str) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = getaddrinfo(Some(host), None, Some(hints)).map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => {
            io::Error::new(io::ErrorKind::NotFound, error)
        }
        _ => io::Error::other(error),
    })?;
    Ok(found.flatten().map(|it| it.sockaddr).collect())
}
