//! A resolver for SRV records.
//!
//! The system's resolver finds only addresses, so SRV queries are sent from here: by UDP, and by
//! TCP if a response is truncated. Addresses are resolved by the system, which also reads
//! `/etc/hosts`.
//!
//! Files in reading order: `settings`, `message`, `lookup`.

mod lookup;
mod lookup_threads;
mod message;
mod settings;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

pub use lookup::{DnsLookup, SystemDns};
use message::{Query, Response};
use settings::Settings;

/// Largest UDP response, which is also announced to servers.
const UDP_BYTES: u16 = 1232;

/// An SRV record: an endpoint of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SrvRecord {
    /// Endpoints with the lowest value are used first.
    pub priority: u16,
    /// Share of the load among records of the same priority.
    pub weight: u16,
    /// The port.
    pub port: u16,
    /// The host, without a trailing dot.
    pub target: String,
}

/// The reason why a lookup has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DnsError {
    /// The name is not a valid domain name.
    #[error("lookup {0}: not a domain name")]
    Name(String),
    /// The name has no such records.
    #[error("lookup {name} on {server}: no such host")]
    NotFound {
        /// The name that was looked up.
        name: String,
        /// The server that responded.
        server: SocketAddr,
    },
    /// No server has given a valid response.
    #[error("lookup {name} on {server}: {reason}")]
    Server {
        /// The name that was looked up.
        name: String,
        /// The last server that was asked.
        server: SocketAddr,
        /// Its error.
        reason: String,
    },
}

/// Looks up SRV records.
#[derive(Debug, Clone)]
pub struct SrvResolver {
    config: Settings,
}

impl SrvResolver {
    /// Returns a resolver with the servers of `/etc/resolv.conf`, or localhost if it has none.
    pub fn system() -> SrvResolver {
        let file = std::fs::read(Path::new("/etc/resolv.conf")).unwrap_or_default();
        SrvResolver { config: Settings::read(&file) }
    }

    /// Returns a resolver that asks each of these servers once, with this timeout.
    pub fn with_servers(servers: Vec<SocketAddr>, timeout: Duration) -> SrvResolver {
        SrvResolver { config: Settings { servers, timeout, attempts: 1, ..Settings::read(b"") } }
    }

    /// Looks up a name such as `_etcd-server._tcp.example.com`. Returns at least one record; they
    /// are sorted by priority and otherwise in the server's order.
    pub async fn lookup(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
        let mut failure = None;
        for fqdn in self.config.candidate_names(name) {
            match self.lookup_fqdn(name, &fqdn).await {
                // A server that fails for one search domain may succeed for the next. If none
                // succeeds, its failure is a better error than "no such host".
                Err(error) => {
                    if matches!(failure, None | Some(DnsError::NotFound { .. })) {
                        failure = Some(error);
                    }
                }
                Ok(mut records) => {
                    records.sort_by_key(|record| record.priority);
                    return Ok(records);
                }
            }
        }
        Err(failure.unwrap_or_else(|| DnsError::Name(name.to_owned())))
    }

    /// Returns the names of an address in the DNS. `None` if the lookup fails.
    pub(crate) async fn names_of(&self, address: IpAddr) -> Option<Vec<String>> {
        for &server in &self.config.servers {
            let query = Query::new(address.into(), RecordType::PTR);
            match timeout(self.config.timeout, query_server(server, &query)).await {
                Ok(Ok(Response::Records(records))) => {
                    return Some(records.iter().filter_map(pointer).collect());
                }
                Ok(Ok(Response::NotFound)) => return None,
                _ => {}
            }
        }
        None
    }

    async fn lookup_fqdn(&self, name: &str, fqdn: &str) -> Result<Vec<SrvRecord>, DnsError> {
        let mut last = DnsError::Name(name.to_owned());
        for _ in 0..self.config.attempts {
            for &server in &self.config.servers {
                let fqdn = Name::from_ascii(fqdn).map_err(|_| DnsError::Name(name.to_owned()))?;
                let query = Query::new(fqdn, RecordType::SRV);
                let name = name.to_owned();
                let result = timeout(self.config.timeout, query_server(server, &query)).await;
                let reason = match result.unwrap_or_else(|_| Err("i/o timeout".to_owned())) {
                    Ok(Response::Records(records)) => {
                        return Ok(records.iter().filter_map(srv_record).collect());
                    }
                    Ok(Response::NotFound) => return Err(DnsError::NotFound { name, server }),
                    Ok(Response::ServerFailure | Response::Truncated) => {
                        "server misbehaving".to_owned()
                    }
                    Err(reason) => reason,
                };
                last = DnsError::Server { name, server, reason };
            }
        }
        Err(last)
    }
}

/// Returns the names of an address in `/etc/hosts`.
pub(crate) fn names_in_hosts_file(address: IpAddr) -> Vec<String> {
    let hosts = std::fs::read(Path::new("/etc/hosts")).unwrap_or_default();
    settings::names_in_hosts(&String::from_utf8_lossy(&hosts), address)
}

fn srv_record(record: &RData) -> Option<SrvRecord> {
    let RData::SRV(SRV { priority, weight, port, target, .. }) = record else { return None };
    let target = settings::domain(&target.to_ascii());
    Some(SrvRecord { priority: *priority, weight: *weight, port: *port, target })
}

fn pointer(record: &RData) -> Option<String> {
    let RData::PTR(name) = record else { return None };
    Some(settings::domain(&name.to_ascii()))
}

async fn query_server(server: SocketAddr, query: &Query) -> Result<Response, String> {
    let response = query_udp(server, query).await.map_err(|error| error.to_string())?;
    if response != Response::Truncated {
        return Ok(response);
    }
    query_tcp(server, query).await.map_err(|error| error.to_string())
}

async fn query_udp(server: SocketAddr, query: &Query) -> io::Result<Response> {
    let any: SocketAddr = match server {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(server).await?;
    socket.send(&query.bytes()).await?;
    let mut buffer = [0; UDP_BYTES as usize];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // Ignores messages that do not match the query: they may be forged.
        if let Some(response) = buffer.get(..length).and_then(|bytes| query.parse_response(bytes)) {
            return Ok(response);
        }
    }
}

async fn query_tcp(server: SocketAddr, query: &Query) -> io::Result<Response> {
    let mut stream = TcpStream::connect(server).await?;
    let message = query.bytes();
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &message[..]].concat()).await?;
    let length = stream.read_u16().await?;
    let mut bytes = vec![0; usize::from(length)];
    stream.read_exact(&mut bytes).await?;
    query.parse_response(&bytes).ok_or_else(|| io::Error::other("cannot unmarshal DNS message"))
}
