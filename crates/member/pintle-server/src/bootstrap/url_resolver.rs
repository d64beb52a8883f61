//! Compares lists of URLs in which some hosts are names and others are addresses.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_net::{DnsLookup, Url};
use tokio::time::Instant;

use super::Bootstrapper;

/// Longest time to resolve host names: a machine that has just started may not be in the DNS yet.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Resolves the hosts of URLs until a deadline.
pub(super) struct UrlResolver<'a, L> {
    lookup: &'a L,
    deadline: Instant,
}

impl<'a, L: DnsLookup> Bootstrapper<'a, L> {
    pub(super) fn url_resolver(&self) -> UrlResolver<'a, L> {
        UrlResolver { lookup: self.lookup, deadline: Instant::now() + RESOLVE_TIMEOUT }
    }
}

impl<L: DnsLookup> UrlResolver<'_, L> {
    /// Checks that both lists have the same URLs in any order. The error names the difference. Only
    /// the URLs that differ as written are resolved.
    pub(super) async fn check_equal(&self, one: &[Url], other: &[Url]) -> Result<(), String> {
        match pintle_net::find_url_difference(one, other) {
            None => return Ok(()),
            Some(difference) if one.len() != other.len() => return Err(difference),
            Some(_) => {}
        }
        let (one, other) = pintle_net::without_common_urls(one, other);
        let (one, other) = (self.resolve_all(&one).await?, self.resolve_all(&other).await?);
        pintle_net::find_url_difference(&one, &other).map_or(Ok(()), Err)
    }

    async fn resolve_all(&self, urls: &[Url]) -> Result<Vec<Url>, String> {
        let mut resolved = Vec::new();
        for url in urls {
            let resolved_url = self.resolve(url).await;
            let resolved_url = resolved_url
                .map_err(|error| format!("failed to resolve {:?} ({error})", url.as_str()));
            resolved.push(resolved_url?.unwrap_or_else(|| url.clone()));
        }
        Ok(resolved)
    }

    /// Returns the URL with its host resolved, or `None` if there is nothing to resolve.
    async fn resolve(&self, url: &Url) -> Result<Option<Url>, String> {
        if url.scheme().is_unix() || url.hostname() == "localhost" {
            return Ok(None);
        }
        let port = url.port().parse::<u16>();
        let port = port.map_err(|_| format!("address {}: invalid port", url.port()))?;
        let mut error = "context deadline exceeded".to_owned();
        let looked_up = tokio::time::timeout_at(self.deadline, async {
            loop {
                match self.lookup.addresses(url.hostname(), port).await.as_deref() {
                    Ok([address, ..]) => return *address,
                    Ok([]) => error = format!("lookup {}: no such host", url.hostname()),
                    Err(found) => error = format!("lookup {}: {found}", url.hostname()),
                }
                self.log_failure("failed to resolve URL Host", url, &error);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        });
        let Ok(address) = looked_up.await else {
            self.log_failure("failed to resolve URL Host; returning", url, &error);
            return Err(error);
        };
        tracing::info!(
            url = url.as_str(),
            host = url.address(),
            "resolved-addr" = %address,
            "resolved URL Host"
        );
        let resolved = url.with_host_port(&address.ip().to_string(), &address.port().to_string());
        resolved.map(Some).map_err(|error| error.to_string())
    }

    fn log_failure(&self, message: &str, url: &Url, error: &str) {
        tracing::warn!(
            url = url.as_str(),
            host = url.address(),
            "retry-interval" = %GoDuration::from_std(RETRY_INTERVAL),
            %error,
            "{message}"
        );
    }
}
