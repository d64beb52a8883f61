//! Certificates that running members present, and that pintle does not support.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use pintle_diagnose::Cluster;
use pintle_net::{Scheme, Url, presented_certificate_problems};
use pintle_print::finding::Finding;
use tokio::time::timeout;

use crate::Context;

/// Examines the certificates at the peer and client URLs of all members. URLs that cannot be
/// reached are left out.
pub(super) async fn check(context: &Context, cluster: &Cluster) -> Vec<Finding> {
    let limit = context.flags().duration("command-timeout").to_std();
    let members = cluster.members().iter();
    let urls: BTreeSet<_> =
        members.flat_map(|it| it.peer_urls.iter().chain(&it.client_urls)).collect();
    let urls = urls.into_iter().flat_map(|url| Url::parse(url));
    let urls: Vec<_> = urls.filter(|url| url.scheme() == Scheme::Https).collect();
    let checks = urls.iter().map(|url| timeout(limit, presented_certificate_problems(url)));
    let problems = join_all(checks).await.into_iter().flat_map(Result::unwrap_or_default);
    problems
        .map(|problem| match problem.is_error {
            true => Finding::error(problem.text, ""),
            false => Finding::warning(problem.text, ""),
        })
        .collect()
}
