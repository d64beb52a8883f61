//! The members of the new cluster, with the checks of a server that begins one.

use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};

use pintle_net::Url;
use pintle_proto::raftpb::ConfState;
use pintle_state::{EntryId, Member, MemberId};

use crate::{RestoreError, RestoreOptions};

/// A cluster that begins with a restored snapshot.
#[derive(Debug)]
pub(crate) struct NewCluster {
    /// The cluster id.
    pub(crate) id: u64,
    /// The id of the restored member.
    pub(crate) local_id: MemberId,
    /// All members by ascending id.
    pub(crate) members: Vec<Member>,
}

/// Returns an address of a host name.
pub(crate) fn resolve(host: &str) -> io::Result<IpAddr> {
    let address = (host, 0).to_socket_addrs()?.next();
    address.map(|address| address.ip()).ok_or_else(|| io::Error::other("no such host"))
}

impl NewCluster {
    /// Checks the options. Host names are resolved with `resolve`, if the member's URLs differ as
    /// written.
    pub(crate) fn new(
        options: &RestoreOptions,
        resolve: &dyn Fn(&str) -> io::Result<IpAddr>,
    ) -> Result<Self, RestoreError> {
        let (name, cluster) = (&options.name, &options.initial_cluster);
        let in_cluster = cluster.urls_of(name);
        let in_cluster = in_cluster.ok_or_else(|| RestoreError::NameNotInCluster(name.clone()))?;
        let mut advertised = options.peer_urls.clone();
        advertised.sort();
        check_equal(&advertised, in_cluster, resolve).map_err(|reason| {
            RestoreError::UrlsDiffer(pintle_net::explain_url_difference(
                name,
                &advertised,
                in_cluster,
                &reason,
            ))
        })?;
        if !cluster.has_unique_urls() {
            return Err(RestoreError::DuplicateUrl(cluster.to_string()));
        }
        let token = &options.cluster_token;
        let member = |(name, urls): (&String, &Vec<Url>)| {
            let peer_urls = texts(urls);
            let id = pintle_state::member_id(&peer_urls, token, None);
            Member { id, peer_urls, name: name.clone(), ..Member::default() }
        };
        let local_id = pintle_state::member_id(&texts(in_cluster), token, None);
        let mut members: Vec<_> = cluster.members().iter().map(member).collect();
        members.sort_by_key(|member| member.id);
        let id = pintle_state::cluster_id(members.iter().map(|member| member.id));
        Ok(Self { id, local_id, members })
    }

    /// Returns the raft configuration.
    pub(crate) fn conf_state(&self) -> ConfState {
        let voters = self.members.iter().map(|member| member.id.0).collect();
        ConfState { voters, ..ConfState::default() }
    }

    /// Returns the last entry of the first log, which has one entry for each member.
    pub(crate) fn last_entry(&self) -> EntryId {
        EntryId { index: self.members.len() as u64, term: 1 }
    }
}

fn texts(urls: &[Url]) -> Vec<String> {
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}

/// Checks that two lists have the same URLs. Only the URLs that differ as written are resolved.
fn check_equal(
    one: &[Url],
    other: &[Url],
    resolve: &dyn Fn(&str) -> io::Result<IpAddr>,
) -> Result<(), String> {
    match pintle_net::find_url_difference(one, other) {
        None => return Ok(()),
        Some(difference) if one.len() != other.len() => return Err(difference),
        Some(_) => {}
    }
    let resolve_all = |urls: &[Url]| {
        let resolved = urls.iter().map(|url| resolve_host(url, resolve));
        resolved.collect::<Result<Vec<_>, _>>()
    };
    let (one, other) = pintle_net::without_common_urls(one, other);
    pintle_net::find_url_difference(&resolve_all(&one)?, &resolve_all(&other)?).map_or(Ok(()), Err)
}

fn resolve_host(url: &Url, resolve: &dyn Fn(&str) -> io::Result<IpAddr>) -> Result<Url, String> {
    let host = url.hostname();
    if url.scheme().is_unix() || host == "localhost" || host.parse::<IpAddr>().is_ok() {
        return Ok(url.clone());
    }
    let failed = |error: String| format!("failed to resolve {:?} ({error})", url.as_str());
    let ip = resolve(host).map_err(|error| failed(format!("lookup {host}: {error}")))?;
    url.with_host_port(&ip.to_string(), url.port()).map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_contradictory_members_with_the_texts_of_etcdutl() {
        let resolve = |host: &str| -> io::Result<IpAddr> {
            match host {
                "m1" => Ok(IpAddr::from([10, 0, 0, 1])),
                _ => Err(io::Error::other("no such host")),
            }
        };
        let check = |name: &str, initial: &str, advertised: &str| {
            let options = RestoreOptions {
                name: name.to_owned(),
                initial_cluster: pintle_net::InitialCluster::parse(initial)
                    .expect("the URLs are valid"),
                peer_urls: pintle_net::parse_urls(advertised).expect("the URLs are valid"),
                snapshot: "/none".into(),
                data_dir: "/data".into(),
                wal_dir: None,
                cluster_token: "etcd-cluster".to_owned(),
                skip_hash_check: false,
                bump_revision: 0,
            };
            NewCluster::new(&options, &resolve)
                .map(|it| it.members.len())
                .map_err(|it| it.to_string())
        };
        let a = "http://127.0.0.1:1";
        assert_eq!(check("a", "a=http://m1:1,b=http://m2:1", "http://10.0.0.1:1"), Ok(2));
        for (name, initial, advertised, error) in [
            (
                "x",
                "default=http://localhost:2380",
                "http://localhost:2380",
                "couldn't find local name \"x\" in the initial cluster configuration",
            ),
            (
                "default",
                "default=http://localhost:2380",
                a,
                "--initial-cluster has default=http://localhost:2380 but missing from \
                 --initial-advertise-peer-urls=http://127.0.0.1:1 (resolved urls: \
                 \"http://127.0.0.1:1\" != \"http://localhost:2380\")",
            ),
            (
                "default",
                "default=http://127.0.0.1:1,b=http://127.0.0.1:1",
                a,
                "initial cluster b=http://127.0.0.1:1,default=http://127.0.0.1:1 has duplicate url",
            ),
            (
                "a",
                "a=http://127.0.0.1:1",
                "http://127.0.0.1:1,http://127.0.0.1:2",
                "--initial-advertise-peer-urls has http://127.0.0.1:2 but missing from \
                 --initial-cluster=a=http://127.0.0.1:1,a=http://127.0.0.1:2",
            ),
        ] {
            assert_eq!(check(name, initial, advertised), Err(error.to_owned()));
        }
    }
}
