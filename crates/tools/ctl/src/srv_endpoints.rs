//! Endpoints from DNS SRV records.

use pintle_net::{SrvRecord, SrvResolver};

use crate::{Context, Error};

/// Returns the endpoints of the domain of `--discovery-srv`; none without that flag. Insecure ones
/// are ignored with `--insecure-discovery=false`.
pub(crate) async fn read(context: &mut Context) -> Result<Vec<String>, Error> {
    let flags = context.flags();
    let domain = flags.text("discovery-srv").to_owned();
    let service = flags.text("discovery-srv-name").to_owned();
    let accepts_insecure = flags.bool("insecure-discovery");
    find(context, &domain, &service, accepts_insecure).await
}

/// Returns the endpoints of a domain; none if it is empty. `service` may be empty.
pub(crate) async fn find(
    context: &mut Context,
    domain: &str,
    service: &str,
    accepts_insecure: bool,
) -> Result<Vec<String>, Error> {
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let suffix = if service.is_empty() { String::new() } else { format!("-{service}") };
    let resolver = SrvResolver::system();
    let secure = resolver.lookup(&format!("_etcd-client-ssl{suffix}._tcp.{domain}")).await;
    let plain = resolver.lookup(&format!("_etcd-client{suffix}._tcp.{domain}")).await;
    if let (Err(secure), Err(plain)) = (&secure, &plain) {
        return Err(Error::failed(format!("dns lookup errors: {secure} and {plain}")));
    }
    let mut endpoints = urls("https", &secure.unwrap_or_default());
    let insecure = urls("http", &plain.unwrap_or_default());
    if accepts_insecure {
        endpoints.extend(insecure);
        return Ok(endpoints);
    }
    for endpoint in insecure {
        context
            .write_error_line(format_args!("ignoring discovered insecure endpoint {endpoint:?}"))?;
    }
    Ok(endpoints)
}

fn urls(scheme: &str, records: &[SrvRecord]) -> Vec<String> {
    let url = |record: &SrvRecord| {
        let SrvRecord { target, port, .. } = record;
        format!("{scheme}://{}:{port}", target.trim_end_matches('.'))
    };
    records.iter().map(url).collect()
}
