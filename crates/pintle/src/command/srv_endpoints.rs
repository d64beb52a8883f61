//! Client endpoints from DNS SRV records, for `gateway` and `grpc-proxy`.

use std::ffi::OsStr;
use std::time::Duration;

use pintle_cli::Flags;
use pintle_goformat::{json_list, os_error_text};
use pintle_net::{DnsLookup, SrvRecord, host_port};
use tokio::time::timeout;

use super::CommandError;

/// Timeout for connecting to a member.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A client endpoint and its SRV record.
#[derive(Debug, Clone)]
pub(crate) struct SrvEndpoint {
    pub(crate) url: String,
    pub(crate) record: SrvRecord,
}

impl SrvEndpoint {
    fn new(scheme: &str, record: SrvRecord) -> Self {
        let url = format!("{scheme}://{}", host_port(&record.target, record.port));
        Self { url, record }
    }
}

/// Returns the endpoints named by `--discovery-srv`, or none without that flag. Invalid ones are
/// dropped unless `--insecure-discovery` is set. `authorities` is a CA file.
pub(crate) async fn srv_endpoints<L: DnsLookup>(
    flags: &Flags,
    authorities: &OsStr,
    lookup: &L,
) -> Result<Vec<SrvEndpoint>, CommandError> {
    let domain = flags.text("discovery-srv");
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let suffix = match flags.text("discovery-srv-name") {
        "" => String::new(),
        name => format!("-{name}"),
    };
    let secure = lookup.services(&format!("_etcd-client-ssl{suffix}._tcp.{domain}")).await;
    let plain = lookup.services(&format!("_etcd-client{suffix}._tcp.{domain}")).await;
    if let (Err(secure), Err(plain)) = (&secure, &plain) {
        return Err(CommandError::stderr(format!("dns lookup errors: {secure} and {plain}")));
    }
    let endpoints: Vec<SrvEndpoint> = [("https", secure), ("http", plain)]
        .into_iter()
        .flat_map(|(scheme, records)| {
            let records = records.unwrap_or_default().into_iter();
            records.map(move |record| SrvEndpoint::new(scheme, record))
        })
        .collect();
    log_endpoints("discovered cluster from SRV", domain, &endpoints);
    if flags.bool("insecure-discovery") {
        return Ok(endpoints);
    }
    log_endpoints("validating discovered SRV endpoints", domain, &endpoints);
    let (valid, problems) = validate_endpoints(authorities, endpoints).await;
    match problems.is_empty() {
        true => log_endpoints("using validated discovered SRV endpoints", domain, &valid),
        false => {
            tracing::warn!(
                "srv-server" = domain,
                endpoints = %json_list(valid.iter().map(|endpoint| &endpoint.url)),
                error = problems.join(","),
                "failed to validate discovered endpoints"
            );
        }
    }
    Ok(valid)
}

fn log_endpoints(message: &str, domain: &str, endpoints: &[SrvEndpoint]) {
    let endpoints = json_list(endpoints.iter().map(|endpoint| &endpoint.url));
    tracing::info!("srv-server" = domain, %endpoints, "{message}");
}

/// Returns the https endpoints that accept connections, and an error text for each other one.
async fn validate_endpoints(
    authorities: &OsStr,
    endpoints: Vec<SrvEndpoint>,
) -> (Vec<SrvEndpoint>, Vec<String>) {
    if !authorities.is_empty()
        && let Err(error) = std::fs::read(authorities)
    {
        let problem = format!("open {}: {}", authorities.display(), os_error_text(&error));
        return (Vec::new(), vec![problem]);
    }
    let (mut valid, mut problems) = (Vec::new(), Vec::new());
    for endpoint in endpoints {
        let url = &endpoint.url;
        if !url.starts_with("https://") {
            problems.push(format!("{url:?} is insecure"));
            continue;
        }
        let SrvRecord { target, port, .. } = &endpoint.record;
        let address = host_port(target, port);
        match timeout(DIAL_TIMEOUT, pintle_net::connect_tcp(None, target, *port)).await {
            Ok(Ok(_)) => valid.push(endpoint),
            Ok(Err(error)) => {
                let reason = os_error_text(&error);
                problems.push(format!(
                    "{url:?} failed to dial (dial tcp {address}: connect: {reason})"
                ));
            }
            Err(_) => {
                problems.push(format!("{url:?} failed to dial (dial tcp {address}: i/o timeout)"));
            }
        }
    }
    (valid, problems)
}
