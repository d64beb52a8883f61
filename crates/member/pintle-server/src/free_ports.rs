//! Replaces port 0 in the options by the ports that the system has chosen.

use pintle_config::options::Source;
use pintle_config::{Listen, MemberConfig};
use pintle_net::Url;

use crate::Config;
use crate::config::comma_separated;
use crate::listeners::url_strings;

/// Returns the options with the bound ports in all URLs. `given` has their typed values.
pub(crate) fn with_bound_ports(mut config: Config, given: &MemberConfig, bound: &Listen) -> Config {
    let MemberConfig { name, listen, advertise, .. } = given;
    let peer_url = |url: &Url| advertised_url(url, &listen.peer, &bound.peer);
    let client_url = |url: &Url| advertised_url(url, &listen.client, &bound.client);
    let peer: Vec<_> = advertise.peer.iter().map(peer_url).collect();
    let client: Vec<_> = advertise.client.iter().map(client_url).collect();
    for (option, old, new) in [
        ("listen-peer-urls", &listen.peer, &bound.peer),
        ("listen-client-http-urls", &listen.client_http, &bound.client_http),
        ("listen-metrics-urls", &listen.metrics, &bound.metrics),
    ] {
        if old != new {
            config = config.option(option, comma_separated(url_strings(new)));
        }
    }
    for (option, urls) in [
        ("listen-client-urls", &bound.client),
        ("advertise-client-urls", &client),
        ("initial-advertise-peer-urls", &peer),
    ] {
        config = config.option(option, comma_separated(url_strings(urls)));
    }
    // The text is empty if the members are discovered.
    if given.bootstrap.initial_cluster.is_empty() {
        return config;
    }
    if config.settings.source("initial-cluster") == Source::Default {
        return config.initial_cluster(peer.iter().map(|url| (name, url.as_str())));
    }
    // The bootstrap reports an invalid list.
    let Ok(cluster) = given.bootstrap.members() else { return config };
    let mut members = Vec::new();
    for (member, urls) in cluster.members() {
        let urls = urls.iter().map(|url| if member == name { peer_url(url) } else { url.clone() });
        members.extend(urls.map(|url| (member, url.to_string())));
    }
    config.initial_cluster(members)
}

/// Replaces port 0 by that of the listener with the same URL, or else with the same scheme.
fn advertised_url(url: &Url, listen: &[Url], bound: &[Url]) -> Url {
    let same_url = listen.iter().position(|other| other == url);
    let same_scheme = || listen.iter().position(|other| other.scheme() == url.scheme());
    match same_url.or_else(same_scheme) {
        Some(index) => url.with_port_instead_of_0(bound[index].port()),
        None => url.clone(),
    }
}
