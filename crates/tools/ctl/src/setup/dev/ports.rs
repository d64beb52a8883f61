//! The ports of the members.

use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

use crate::Error;

/// Ports that the kernel gives to no other program that asks for a free one. Their sockets do not
/// listen, so the members can.
pub(super) struct Ports {
    /// The address of `--address`.
    pub(super) given: SocketAddr,
    /// The client and peer address of each member.
    pub(super) addresses: Vec<[SocketAddr; 2]>,
    _sockets: Vec<Socket>,
}

impl Ports {
    /// Reserves two ports for each member: from that of the address on, or free ones if it is 0.
    pub(super) fn reserve(text: &str, members: u16) -> Result<Self, Error> {
        let bad = || {
            Error::bad_arguments(format!(
                "--address {text:?} is no loopback address like 127.0.0.1:3379"
            ))
        };
        let given = text.replace("localhost", "127.0.0.1").parse::<SocketAddr>().ok();
        let given = given.filter(|given| given.ip().is_loopback()).ok_or_else(bad)?;
        let (mut sockets, mut addresses) = (Vec::new(), Vec::new());
        for offset in 0..2 * members {
            let port = match given.port() {
                0 => 0,
                first => first.checked_add(offset).ok_or_else(bad)?,
            };
            let socket = bind(SocketAddr::new(given.ip(), port))?;
            addresses.push(socket.local_addr()?.as_socket().expect("it has an IP address"));
            sockets.push(socket);
        }
        Ok(Self { given, addresses: addresses.as_chunks().0.to_vec(), _sockets: sockets })
    }
}

fn bind(address: SocketAddr) -> Result<Socket, Error> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into()).map_err(|error| {
        let cause = pintle_goformat::os_error_text(&error);
        let remedy = "Stop the program that has the port, or choose another one with --address";
        Error::failed(format!("cannot listen on {address}: {cause}. {remedy}"))
    })?;
    Ok(socket)
}
