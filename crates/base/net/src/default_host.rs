//! Detection of the host's own address, for members that listen on all addresses.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// Returns the local address of the default route, IPv4 before IPv6. Reads the routing table only;
/// no packet is sent.
pub fn default_host() -> io::Result<IpAddr> {
    // Addresses reserved for documentation, which are always reached by the default route.
    let documentation_addresses = [
        (IpAddr::from(Ipv4Addr::UNSPECIFIED), IpAddr::from(Ipv4Addr::new(192, 0, 2, 1))),
        (
            IpAddr::from(Ipv6Addr::UNSPECIFIED),
            IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
        ),
    ];
    let mut error = io::Error::other("no default route");
    for (unspecified, destination) in documentation_addresses {
        match source_address(unspecified, destination) {
            Ok(address) if !address.is_unspecified() => return Ok(address),
            Ok(_) => {}
            Err(failure) => error = failure,
        }
    }
    Err(error)
}

fn source_address(unspecified: IpAddr, destination: IpAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind((unspecified, 0))?;
    socket.connect((destination, 9))?;
    Ok(socket.local_addr()?.ip())
}
