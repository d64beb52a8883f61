//! The interface to the DNS, which tests replace.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use tokio::sync::oneshot;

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
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        // A lookup cannot be cancelled, and takes many seconds if the name server is silent. On a
        // blocking thread of the runtime, it would delay the stop of that runtime.
        let (host, (sender, receiver)) = (host.to_owned(), oneshot::channel());
        let look_up = move || drop(sender.send((host, port).to_socket_addrs()));
        std::thread::Builder::new().name("lookup".to_owned()).spawn(look_up)?;
        let found: Vec<_> = receiver.await.map_err(io::Error::other)??.collect();
        if found.is_empty() { Err(io::Error::other("no such host")) } else { Ok(found) }
    }

    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
        SrvResolver::system().lookup(name).await
    }
}
