//! Asks a proxy to connect to a server, and to pass on all further bytes.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_socks::tcp::Socks5Stream;

use super::proxy::Proxy;
use crate::Stream;

/// Upper limit of the response to CONNECT.
const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// Opens a tunnel to `host:port` by HTTP's method CONNECT. The tunnel of `hyper-util` would drop
/// the first bytes of a server that speaks first, as those of gRPC do.
pub(super) async fn open_by_connect(
    stream: &mut Stream,
    proxy: &Proxy,
    address: &str,
) -> io::Result<()> {
    let mut request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n").into_bytes();
    if let Some(authorization) = proxy.authorization() {
        request.extend([b"Proxy-Authorization: ", authorization.as_bytes(), b"\r\n"].concat());
    }
    request.extend(b"\r\n");
    stream.write_all(&request).await?;
    stream.flush().await?;
    // One byte at a time, because those after the headers belong to the tunnel.
    let mut response = Vec::new();
    while !response.ends_with(b"\n\r\n") && !response.ends_with(b"\n\n") {
        if response.len() == MAX_RESPONSE_BYTES {
            return Err(io::Error::other("its response to CONNECT is too long"));
        }
        response.push(stream.read_u8().await?);
    }
    let response = String::from_utf8_lossy(&response);
    let status_line = response.lines().next().unwrap_or_default();
    match status_line.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(io::Error::other(format!("it has refused the connection: {status_line:.100}"))),
    }
}

/// Opens a tunnel by SOCKS 5. The proxy resolves the host.
pub(super) async fn open_by_socks5(
    stream: &mut Stream,
    proxy: &Proxy,
    host: &str,
    port: u16,
) -> io::Result<()> {
    let server = (host, port);
    let opened = match &proxy.credentials {
        Some((name, password)) if !password.is_empty() => {
            let [name, password] = [name, password].map(|it| String::from_utf8_lossy(it));
            Socks5Stream::connect_with_password_and_socket(stream, server, &name, &password).await
        }
        _ => Socks5Stream::connect_with_socket(stream, server).await,
    };
    opened.map(drop).map_err(io::Error::other)
}
