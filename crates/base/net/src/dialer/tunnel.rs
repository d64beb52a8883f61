//! Asks a proxy to connect to a server, and to pass on all further bytes.

use std::io;
use std::net::IpAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::proxy::Proxy;
use crate::Stream;

/// Upper limit of the response to CONNECT.
const MAX_RESPONSE_BYTES: usize = 16 << 10;

// Numbers of SOCKS 5 (RFC 1928) and of its passwords (RFC 1929).
const SOCKS_VERSION: u8 = 5;
const WITHOUT_PASSWORD: u8 = 0;
const WITH_PASSWORD: u8 = 2;
const PASSWORD_VERSION: u8 = 1;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const NAME: u8 = 3;
const IPV6: u8 = 4;
const SUCCESS: u8 = 0;

/// Opens a tunnel to `host:port` by HTTP's method CONNECT.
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
    send(stream, &request).await?;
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
    log_in_by_socks5(stream, proxy).await?;
    let address = match host.parse() {
        Ok(IpAddr::V4(ip)) => [&[IPV4][..], &ip.octets()].concat(),
        Ok(IpAddr::V6(ip)) => [&[IPV6][..], &ip.octets()].concat(),
        Err(_) => [vec![NAME], with_length(host.as_bytes())?].concat(),
    };
    let request = [&[SOCKS_VERSION, CONNECT, 0][..], &address, &port.to_be_bytes()].concat();
    send(stream, &request).await?;
    let [_, reply, _, address_type] = stream.read_u32().await?.to_be_bytes();
    if reply != SUCCESS {
        return Err(io::Error::other(format!("it has refused the connection: SOCKS code {reply}")));
    }
    // The reply ends with the address and the port from which the proxy has connected.
    let address_bytes: usize = match address_type {
        IPV4 => 4,
        IPV6 => 16,
        NAME => stream.read_u8().await?.into(),
        _ => return Err(io::Error::other("its reply is not one of SOCKS 5")),
    };
    stream.read_exact(&mut vec![0; address_bytes + 2]).await.map(drop)
}

async fn log_in_by_socks5(stream: &mut Stream, proxy: &Proxy) -> io::Result<()> {
    let methods: &[u8] = match proxy.credentials {
        Some(_) => &[WITHOUT_PASSWORD, WITH_PASSWORD],
        None => &[WITHOUT_PASSWORD],
    };
    send(stream, &[vec![SOCKS_VERSION], with_length(methods)?].concat()).await?;
    let (name, password) = match (stream.read_u16().await?.to_be_bytes(), &proxy.credentials) {
        ([SOCKS_VERSION, WITHOUT_PASSWORD], _) => return Ok(()),
        ([SOCKS_VERSION, WITH_PASSWORD], Some(credentials)) => credentials,
        ([SOCKS_VERSION, _], _) => return Err(io::Error::other("it needs other credentials")),
        _ => return Err(io::Error::other("its reply is not one of SOCKS 5")),
    };
    let request = [vec![PASSWORD_VERSION], with_length(name)?, with_length(password)?].concat();
    send(stream, &request).await?;
    match stream.read_u16().await?.to_be_bytes() {
        [_, SUCCESS] => Ok(()),
        _ => Err(io::Error::other("it has refused the user name or the password")),
    }
}

/// Returns the bytes after one byte with their number.
fn with_length(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let too_long = |_| io::Error::other("SOCKS 5 allows 255 bytes for a name or a password");
    let length = u8::try_from(bytes.len()).map_err(too_long)?;
    Ok([&[length], bytes].concat())
}

async fn send(stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}
