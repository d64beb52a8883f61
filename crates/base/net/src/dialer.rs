//! The dialer, which opens every outgoing connection of the program.
//!
//! ```text
//!  Url --Proxies--> server or proxy --lookup--> addresses --race--> socket --tunnel, TLS--> Stream
//! ```
//!
//! The guarantee: a server that one of its addresses reaches is reached, also if the others are
//! silent. `cargo xtask tidy` refuses other code that connects a socket.
//!
//! Files in reading order: `race`, `handshake`, `proxy`, `no_proxy`, `proxies`, `tunnel`.

mod handshake;
mod no_proxy;
mod proxies;
mod proxy;
mod race;
#[cfg(test)]
mod tests;
mod tunnel;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request};
use tokio::net::UnixStream;

pub use handshake::machine_answers;
pub use proxies::Proxies;
pub use proxy::loggable_proxy_url;
use proxy::{Protocol, Proxy};
pub use race::connect_tcp;

use crate::tls::presented_chain;
use crate::{CertificateInfo, ClientTls, Stream, Url};

/// Settings for outgoing connections. The default has neither TLS nor a proxy.
#[derive(Debug, Clone, Default)]
pub struct Dialer {
    /// TLS settings. Without them, https URLs cannot be used.
    pub tls: Option<Arc<ClientTls>>,
    /// The local address of TCP connections; chosen by the system if `None`.
    pub local_address: Option<IpAddr>,
    /// The proxies, and the servers that are reached without them.
    pub proxies: Proxies,
    /// The one address to which it connects, whatever the host of a URL is. TLS still checks that
    /// host.
    pub remote_address: Option<IpAddr>,
}

impl Dialer {
    /// Connects to a URL, with TLS if its scheme asks for that. The caller sets the time limit.
    ///
    /// For plain HTTP/1.1, the other side may be a proxy that forwards requests. So pass each
    /// request to [`Dialer::address_request`].
    pub async fn connect(&self, url: &Url) -> io::Result<Stream> {
        let stream = self.connect_without_tls(url).await?;
        match url.scheme().is_secure() {
            true => self.secure(stream, url.hostname()).await,
            false => Ok(stream),
        }
    }

    /// Returns the certificate of the server at a secure URL, whether it is valid or not.
    pub async fn presented_certificate(&self, url: &Url) -> Option<CertificateInfo> {
        let name = self.tls.as_ref().filter(|_| url.scheme().is_secure())?.name_of(url.hostname());
        let stream = self.connect_without_tls(url).await.ok()?;
        CertificateInfo::parse(presented_chain(stream, name).await?.first()?)
    }

    async fn connect_without_tls(&self, url: &Url) -> io::Result<Stream> {
        Ok(match (self.proxies.find(url), self.remote_address) {
            (None, None) => connect_directly(self.local_address, url).await?,
            (None, Some(to)) => {
                Stream::Tcp(connect_tcp(self.local_address, &to.to_string(), tcp_port(url)?).await?)
            }
            // The kind of the error is not passed on: it says nothing about the server.
            (Some(proxy), _) => self
                .connect_through(proxy, url)
                .await
                .map_err(|error| io::Error::other(format!("proxy {}: {error}", proxy.address())))?,
        })
    }

    /// Completes an HTTP/1.1 request, which has only a path and a query, for a connection to this
    /// URL. It gets a `Host` header unless it has one. For a proxy that forwards it, it also gets
    /// the whole URL and the credentials of the proxy.
    pub fn address_request<B>(&self, url: &Url, request: &mut Request<B>) {
        let host = (!url.scheme().is_unix())
            .then(|| HeaderValue::from_bytes(url.address().as_bytes()).ok());
        let host = host.flatten().unwrap_or(HeaderValue::from_static("localhost"));
        let host = request.headers_mut().entry(HOST).or_insert(host).clone();
        let Some(proxy) = self.proxies.find(url).filter(|proxy| proxy.forwards(url)) else {
            return;
        };
        // A proxy replaces the header by the host in the URL, and signatures cover the header.
        let whole_url = format!("http://{}{}", host.to_str().unwrap_or_default(), request.uri());
        // The proxy refuses a request whose host cannot be written in a URL.
        if let Ok(whole_url) = whole_url.parse() {
            *request.uri_mut() = whole_url;
        }
        if let Some(authorization) = proxy.authorization() {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }
    }

    async fn connect_through(&self, proxy: &Proxy, url: &Url) -> io::Result<Stream> {
        let socket = connect_tcp(self.local_address, &proxy.host, proxy.port).await?;
        let mut stream = Stream::Tcp(socket);
        if proxy.protocol == (Protocol::Http { uses_tls: true }) {
            stream = self.secure(stream, &proxy.host).await?;
        }
        match proxy.protocol {
            _ if proxy.forwards(url) => {}
            Protocol::Socks5 => {
                tunnel::open_by_socks5(&mut stream, proxy, url.hostname(), tcp_port(url)?).await?;
            }
            Protocol::Http { .. } | Protocol::Connect => {
                tunnel::open_by_connect(&mut stream, proxy, &url.address()).await?;
            }
        }
        Ok(stream)
    }

    async fn secure(&self, stream: Stream, host: &str) -> io::Result<Stream> {
        let tls = self.tls.as_ref().ok_or_else(|| io::Error::other("TLS is not configured"))?;
        tls.secure(stream, host).await
    }
}

/// Connects to a URL without a proxy and without TLS.
pub(crate) async fn connect_directly(from: Option<IpAddr>, url: &Url) -> io::Result<Stream> {
    match url.scheme().is_unix() {
        true => UnixStream::connect(url.address()).await.map(Stream::Unix),
        false => connect_tcp(from, url.hostname(), tcp_port(url)?).await.map(Stream::Tcp),
    }
}

fn tcp_port(url: &Url) -> io::Result<u16> {
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, "invalid port value");
    url.port().parse().map_err(invalid)
}
