//! Connects to the first address of a host that answers ("Happy Eyeballs", RFC 8305).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::dns::{DnsLookup as _, SystemDns};
use crate::listener::set_tcp_options;

/// The time that an address has to itself before the next one is tried too. Go waits as long.
const HEAD_START: Duration = Duration::from_millis(300);

/// Connects to a host without a proxy, from the given local address if there is one. If all of its
/// addresses fail, the error is that of the first one. The caller sets the time limit.
pub async fn connect_tcp(from: Option<IpAddr>, host: &str, port: u16) -> io::Result<TcpStream> {
    let mut addresses = SystemDns.addresses(host, port).await?;
    if let Some(from) = from {
        addresses.retain(|to| to.is_ipv4() == from.is_ipv4());
        if addresses.is_empty() {
            let text = format!("no address of {host} can be reached from {from}");
            return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, text));
        }
    }
    let stream = match addresses[..] {
        [only] => connect_address(from, only).await?,
        _ => race(addresses, |to| connect_address(from, to)).await?,
    };
    set_tcp_options(&stream);
    Ok(stream)
}

async fn connect_address(from: Option<IpAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(from) = from {
        socket.bind((from, 0).into())?;
    }
    socket.connect(to).await
}

/// Starts one attempt after the other, each after a failure or a head start of the previous one.
/// Earlier attempts go on, because a distant server takes longer than that.
async fn race<T, Attempt>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> Attempt,
) -> io::Result<T>
where
    T: Send + 'static,
    Attempt: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut waiting = alternate_families(addresses).into_iter().enumerate();
    let (mut attempts, mut errors) = (JoinSet::new(), Vec::new());
    loop {
        if let Some((position, address)) = waiting.next() {
            let attempt = connect(address);
            attempts.spawn(async move { (position, attempt.await) });
        }
        let Ok(ended) = timeout(HEAD_START, attempts.join_next()).await else { continue };
        match ended.transpose()? {
            Some((_, Ok(connection))) => return Ok(connection),
            Some((position, Err(error))) => errors.push((position, error)),
            None => break,
        }
    }
    let first = errors.into_iter().min_by_key(|(position, _)| *position);
    Err(first.map_or_else(|| io::Error::other("no such host"), |(_, error)| error))
}

/// Returns IPv6 and IPv4 addresses in turn, beginning with the one that the system prefers.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv4() == prefers_ipv4);
    let (mut ordered, mut others) = (Vec::new(), others.into_iter());
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Races addresses whose port is the time of their answer in milliseconds. An odd port refuses
    /// the connection. Returns the winner or the error, and the time that the race has taken.
    async fn run(addresses: &str) -> (Result<String, String>, u128) {
        let addresses = addresses.split(' ').map(|text| text.parse().expect(text)).collect();
        let start = Instant::now();
        let result = race(addresses, |address| async move {
            sleep(Duration::from_millis(address.port().into())).await;
            match address.port() % 2 {
                0 => Ok(address.ip().to_string()),
                _ => Err(io::Error::other(address.ip().to_string())),
            }
        });
        (result.await.map_err(|error| error.to_string()), start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_address_that_answers_wins() {
        for (addresses, winner, time_ms) in [
            ("[::1]:10 10.0.0.1:2", "::1", 10),
            ("[::1]:60000 10.0.0.1:10", "10.0.0.1", 310),
            ("[::1]:60000 [::2]:60000 [::3]:60000 10.0.0.1:10", "10.0.0.1", 310),
            ("10.0.0.1:60000 10.0.0.2:60000 10.0.0.3:10", "10.0.0.3", 610),
            // A refusal ends the head start.
            ("[::1]:5 10.0.0.1:10", "10.0.0.1", 15),
            // A slow address is not given up.
            ("[::1]:2000 10.0.0.1:5 10.0.0.2:60000", "::1", 2000),
        ] {
            assert_eq!(run(addresses).await, (Ok(winner.to_owned()), time_ms), "{addresses}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_is_that_of_the_first_address() {
        assert_eq!(run("[::1]:401 10.0.0.1:5 10.0.0.2:501").await, (Err("::1".to_owned()), 806));
    }
}
