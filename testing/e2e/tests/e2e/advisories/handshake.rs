//! CVE-2026-73500 (GHSA-6vch-q96h-7gc3): connections with an unfinished TLS handshake stayed open
//! for ever.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use super::tls_listeners::TlsServers;

/// Fewer than the connections that this test opens.
const OPEN_FILES: u64 = 256;
const CONNECTIONS_PER_LISTENER: usize = 120;
/// Less than the time limit of a handshake.
const LIMIT: Duration = Duration::from_secs(8);

/// CVE-2026-73500
#[test]
fn unfinished_handshakes_do_not_block_other_clients() {
    let servers = TlsServers::start(OPEN_FILES);
    let client = servers.client("client");
    let mut unfinished = Vec::new();
    for listener in &servers.listeners {
        for number in 0..CONNECTIONS_PER_LISTENER {
            let mut stream = TcpStream::connect(listener.address).unwrap();
            if number % 2 == 0 {
                // The start of a TLS record that never ends. The server may have closed the
                // connection.
                let _ = stream.write_all(&[0x16, 3, 1, 2, 0]);
            }
            unfinished.push(stream);
        }
    }
    for listener in &servers.listeners {
        let begun = pintle_e2e::now();
        // The server may still be busy with the unfinished connections. Those that it handles after
        // a client's connection can evict it, so clients try again.
        let is_served = || client.is_served(listener).then_some(());
        assert!(pintle_e2e::wait_until(LIMIT, is_served).is_some(), "{}", listener.name);
        let took = pintle_e2e::now() - begun;
        assert!(took < LIMIT, "{}: {took:?}", listener.name);
    }
}
