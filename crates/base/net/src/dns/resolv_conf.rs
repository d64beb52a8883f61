//! `/etc/resolv.conf`: the settings that SRV lookups use.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

const PORT: u16 = 53;
/// The limit of the C library's resolver.
const MAX_SERVERS: usize = 3;

/// Servers and options of lookups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResolvConf {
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

impl Default for ResolvConf {
    fn default() -> Self {
        let timeout = Duration::from_secs(5);
        ResolvConf { servers: Vec::new(), search: Vec::new(), ndots: 1, timeout, attempts: 1 }
    }
}

impl ResolvConf {
    /// Parses the file. Unknown lines and options are ignored.
    pub(super) fn read(text: &str) -> ResolvConf {
        let mut config = ResolvConf { attempts: 2, ..ResolvConf::default() };
        for line in text.lines() {
            let mut words = line.split_ascii_whitespace();
            match words.next() {
                Some("nameserver") if config.servers.len() < MAX_SERVERS => {
                    config.servers.extend(words.next().and_then(server));
                }
                Some("domain") => config.search = words.next().map(domain).into_iter().collect(),
                Some("search") => config.search = words.map(domain).collect(),
                Some("options") => words.for_each(|word| config.set_option(word)),
                _ => {}
            }
        }
        if config.servers.is_empty() {
            let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
            config.servers = loopback.map(|ip| SocketAddr::new(ip, PORT)).into();
        }
        config
    }

    fn set_option(&mut self, option: &str) {
        let Some((name, number)) = option.split_once(':') else { return };
        let Ok(number) = number.parse::<u32>() else { return };
        match name {
            "ndots" => self.ndots = number.min(15) as usize,
            "timeout" => self.timeout = Duration::from_secs(u64::from(number.clamp(1, 30))),
            "attempts" => self.attempts = number.clamp(1, 5),
            _ => {}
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

fn domain(word: &str) -> String {
    word.trim_end_matches('.').to_owned()
}

fn server(word: &str) -> Option<SocketAddr> {
    let Some((address, zone)) = word.split_once('%') else {
        return Some(SocketAddr::new(word.parse().ok()?, PORT));
    };
    Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, zone_index(zone)?).into())
}

/// Returns the index of a network interface, given by name or number.
fn zone_index(zone: &str) -> Option<u32> {
    let is_name = zone.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/') && zone != "..";
    zone.parse().ok().or_else(|| {
        let file = is_name.then(|| format!("/sys/class/net/{zone}/ifindex"))?;
        std::fs::read_to_string(file).ok()?.trim().parse().ok()
    })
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
        let config = ResolvConf::read(
            "# comment\nnameserver 10.0.0.1\nnameserver nowhere\nnameserver fe80::1%7\n\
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
        let loopback = server("fe80::1%lo").map(|server| server.to_string());
        assert_eq!(loopback.as_deref(), Some("[fe80::1%1]:53"));
        for bad in ["fe80::1%nowhere", "fe80::1%", "fe80::1%../lo", "10.0.0.1%lo"] {
            assert_eq!(server(bad), None, "{bad}");
        }
    }

    #[test]
    fn asks_localhost_if_no_server_is_configured() {
        let config = ResolvConf::read("");
        assert_eq!(config.servers.len(), 2);
        assert!(config.servers.iter().all(|server| server.ip().is_loopback()));
        assert_eq!(config.candidate_names("x"), ["x."]);
    }

    #[test]
    fn short_names_are_looked_up_in_the_search_domains_first() {
        let config = ResolvConf::read("search a b.\noptions ndots:2");
        assert_eq!(config.candidate_names("x.y"), ["x.y.a.", "x.y.b.", "x.y."]);
        assert_eq!(config.candidate_names("x.y.z"), ["x.y.z.", "x.y.z.a.", "x.y.z.b."]);
        assert_eq!(config.candidate_names("x."), ["x."]);
    }
}
