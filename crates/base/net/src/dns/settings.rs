//! `/etc/resolv.conf`: the settings that SRV lookups use.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use resolv_conf::ScopedIp;

const PORT: u16 = 53;
/// The limit of the C library's resolver.
const MAX_SERVERS: usize = 3;

/// Servers and options of lookups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) servers: Vec<SocketAddr>,
    /// Domains that are appended to names.
    pub(super) search: Vec<String>,
    /// A name with at least this many dots is first looked up without a search domain.
    pub(super) ndots: usize,
    /// Timeout of a query to one server.
    pub(super) timeout: Duration,
    /// Number of times that all servers are asked.
    pub(super) attempts: u32,
}

impl Settings {
    /// Parses the file. Unknown lines and options are ignored, and so is a server on an interface
    /// whose name has other characters than letters and digits.
    pub(super) fn read(file: &[u8]) -> Settings {
        let (mut config, _) = resolv_conf::Config::parse_with_errors(file);
        config.nameservers.retain(|address| server(address.clone()).is_some());
        let servers = config.get_nameservers_or_local().into_iter().filter_map(server);
        Settings {
            servers: servers.take(MAX_SERVERS).collect(),
            search: config.get_last_search_or_domain().map(|it| domain(it)).collect(),
            ndots: config.ndots.min(15) as usize,
            timeout: Duration::from_secs(config.timeout.clamp(1, 30).into()),
            attempts: config.attempts.clamp(1, 5),
        }
    }

    /// Returns the fully qualified names to look up, in order.
    pub(super) fn candidate_names(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let mut names: Vec<String> = self
            .search
            .iter()
            .filter(|domain| !domain.is_empty())
            .map(|domain| format!("{name}.{domain}."))
            .collect();
        let many_dots = name.matches('.').count() >= self.ndots;
        names.insert(if many_dots { 0 } else { names.len() }, format!("{name}."));
        names
    }
}

/// Returns a name without its final dot.
pub(super) fn domain(name: &str) -> String {
    name.trim_end_matches('.').to_owned()
}

fn server(address: ScopedIp) -> Option<SocketAddr> {
    let ScopedIp::V6(ip, Some(zone)) = address else {
        return Some(SocketAddr::new(address.into(), PORT));
    };
    // The zone is the number or the name of a network interface.
    let index = std::fs::read_to_string(format!("/sys/class/net/{zone}/ifindex")).unwrap_or(zone);
    Some(SocketAddrV6::new(ip, PORT, 0, index.trim().parse().ok()?).into())
}

/// Returns the names of an address in a hosts file.
pub(super) fn names_in_hosts(text: &str, address: IpAddr) -> Vec<String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let mut names = Vec::new();
    for mut words in lines.map(str::split_whitespace) {
        let line_address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
        if line_address.is_some_and(|it| it.to_canonical() == address) {
            names.extend(words.map(domain));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_known_settings() {
        let config = Settings::read(
            b"# comment\nnameserver 10.0.0.1\nnameserver nowhere\nnameserver fe80::1%7\n\
             search a.example. b.example\noptions ndots:5 timeout:2 attempts:9 rotate x:y\n\
             nameserver 10.0.0.2\nnameserver 10.0.0.3\n",
        );
        let servers: Vec<String> = config.servers.iter().map(SocketAddr::to_string).collect();
        assert_eq!(servers, ["10.0.0.1:53", "[fe80::1%7]:53", "10.0.0.2:53"]);
        assert_eq!(config.search, ["a.example", "b.example"]);
        assert_eq!((config.ndots, config.attempts), (5, 5));
        assert_eq!(config.timeout, Duration::from_secs(2));
    }

    #[test]
    fn the_hosts_file_has_names_on_several_lines() {
        let text = "10.0.0.1 a b.test. # c\n10.0.0.2 d\n# 10.0.0.1 e\n::ffff:10.0.0.1\tf";
        assert_eq!(names_in_hosts(text, IpAddr::from([10, 0, 0, 1])), ["a", "b.test", "f"]);
    }

    #[test]
    fn a_zone_may_be_an_interface_name() {
        let servers = |ip| Settings::read(format!("nameserver {ip}").as_bytes()).servers;
        assert_eq!(servers("fe80::1%lo"), ["[fe80::1%1]:53".parse().expect("an address")]);
        for bad in ["fe80::1%nowhere", "fe80::1%", "fe80::1%../lo", "10.0.0.1%lo"] {
            assert_eq!(servers(bad), Settings::read(b"").servers, "{bad}");
        }
    }

    #[test]
    fn asks_localhost_if_no_server_is_configured() {
        let config = Settings::read(b"");
        assert_eq!(config.servers.len(), 2);
        assert!(config.servers.iter().all(|server| server.ip().is_loopback()));
        assert_eq!(config.candidate_names("x"), ["x."]);
    }

    #[test]
    fn short_names_are_looked_up_in_the_search_domains_first() {
        let config = Settings::read(b"search a b.\noptions ndots:2");
        assert_eq!(config.candidate_names("x.y"), ["x.y.a.", "x.y.b.", "x.y."]);
        assert_eq!(config.candidate_names("x.y.z"), ["x.y.z.", "x.y.z.a.", "x.y.z.b."]);
        assert_eq!(config.candidate_names("x."), ["x."]);
    }
}
