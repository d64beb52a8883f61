//! Notifies systemd that the member is ready (`sd_notify`).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use logging::{Level, Logger};

/// Environment variable with the address of systemd's notification socket.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// Notifies systemd if it has set [`VARIABLE`].
pub(crate) fn notify_ready(logger: &Logger) {
    logger.info("notifying init daemon").send();
    // An empty value is the same as none.
    let result = match std::env::var_os(VARIABLE).filter(|socket| !socket.is_empty()) {
        Some(socket) => send_ready(&socket),
        // Not started by systemd, or not as a service of type `notify`.
        None => Ok(()),
    };
    match result {
        Ok(()) => logger.info("successfully notified init daemon").send(),
        Err(error) => {
            let message = "failed to notify systemd for readiness";
            logger.line(Level::Error, message).error(error).send();
        }
    }
}

fn send_ready(socket: &OsStr) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    let address = match socket.as_bytes() {
        // An address in the abstract namespace.
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address).map(|_| ())
}
