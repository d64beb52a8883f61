//! SRV discovery (`--discovery-srv`): DNS records name the initial members.

use std::net::SocketAddr;

use pintle_config::SrvConfig;
use pintle_goformat::json_list;
use pintle_net::{DnsLookup, InitialCluster, Scheme};

use super::Bootstrapper;

/// The members of one SRV service, as `name=url`.
type MemberPairs = Result<Vec<String>, String>;

impl<L: DnsLookup> Bootstrapper<'_, L> {
    /// Returns the members of both services, `etcd-server-ssl` and `etcd-server`.
    pub(super) async fn members_from_srv(&self, srv: &SrvConfig) -> Result<InitialCluster, String> {
        let name = &self.config.name;
        let secure = self.query_scheme(srv, Scheme::Https).await;
        let plain = self.query_scheme(srv, Scheme::Http).await;
        let errors: Vec<&str> = [&secure, &plain]
            .into_iter()
            .filter_map(|found| found.as_ref().err())
            .map(String::as_str)
            .collect();
        let error = errors.join("\n");
        if !error.is_empty() {
            tracing::warn!(%error, "failed to resolve during SRV discovery");
        }
        let members: Vec<String> = [secure, plain].into_iter().flatten().flatten().collect();
        for member in &members {
            tracing::info!(node = member, "got bootstrap from DNS for etcd-server");
        }
        if members.is_empty() && !error.is_empty() {
            return Err(error);
        }
        let members = InitialCluster::parse(&members.join(","));
        let members = members.map_err(|error| error.to_string())?;
        if members.urls_of(name).is_none() {
            return Err(format!("cannot find local etcd member {name:?} in SRV records"));
        }
        Ok(members)
    }

    async fn query_scheme(&self, srv: &SrvConfig, scheme: Scheme) -> MemberPairs {
        let mut service = match scheme.is_secure() {
            true => "etcd-server-ssl".to_owned(),
            false => "etcd-server".to_owned(),
        };
        if !srv.name.is_empty() {
            service = format!("{service}-{}", srv.name);
        }
        let found = self.query_service(&service, srv, scheme).await;
        let message = match scheme.is_secure() {
            true => "get cluster for etcd-server-ssl SRV",
            false => "get cluster for etcd-server SRV",
        };
        tracing::info!(
            "service-scheme" = scheme.as_str(),
            "service-name" = service,
            "server-name" = self.config.name,
            "discovery-srv" = srv.domain,
            "advertise-peer-urls" = %json_list(&self.config.advertise.peer),
            "found-cluster" = %json_list(found.as_deref().unwrap_or_default()),
            error = found.as_ref().err(),
            "{message}"
        );
        found
    }

    async fn query_service(&self, service: &str, srv: &SrvConfig, scheme: Scheme) -> MemberPairs {
        let mut local_addresses = Vec::new();
        for url in &self.config.advertise.peer {
            local_addresses.push((url, self.resolve(url.hostname(), url.port()).await?));
        }
        let query_error =
            |error: String| format!("error querying DNS SRV records for _{service} {error}");
        let records = self.lookup.services(&format!("_{service}._tcp.{}", srv.domain)).await;
        let records = records.map_err(|error| query_error(error.to_string()))?;
        let mut members = Vec::new();
        let (mut unnamed_count, mut last_error) = (0, None);
        for record in records {
            let (host, port) = (record.target.as_str(), record.port.to_string());
            let addresses = match self.resolve(host, &port).await {
                Ok(addresses) => addresses,
                Err(error) => {
                    last_error = Some(error);
                    continue;
                }
            };
            let local_url = local_addresses
                .iter()
                .find(|(_, local)| local.iter().any(|it| addresses.contains(it)));
            let name = match local_url {
                Some(_) => self.config.name.clone(),
                None => {
                    unnamed_count += 1;
                    (unnamed_count - 1).to_string()
                }
            };
            let url = format!("{scheme}://{host}:{port}");
            match local_url {
                Some((expected, _)) if expected.scheme() != scheme => {
                    last_error = Some(format!(
                        "bootstrap at {url} from DNS for {service} has scheme mismatch with \
                         expected peer {expected}"
                    ));
                }
                _ => members.push(format!("{name}={url}")),
            }
        }
        match last_error {
            Some(error) if members.is_empty() => Err(query_error(error)),
            _ => Ok(members),
        }
    }

    async fn resolve(&self, host: &str, port: &str) -> Result<Vec<SocketAddr>, String> {
        let port = port.parse().map_err(|_| format!("address {port}: invalid port"))?;
        let found = self.lookup.addresses(host, port).await;
        found.map_err(|error| format!("lookup {host}: {error}"))
    }
}
