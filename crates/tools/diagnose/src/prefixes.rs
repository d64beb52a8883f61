//! The quotas of prefixes, and the prefixes that have filled a store.

use std::cmp::Reverse;

use pintle_client::{ClusterClient, Error as CallError};
use pintle_goformat::human_bytes;
use pintle_print::finding::Finding;
use pintle_print::text::quote;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::AlarmType;
use pintle_proto::pintlepb::{
    PrefixQuota, PrefixUsage, QuotasRequest, QuotasResponse, UsageRequest, UsageResponse,
};
use tokio::time::Instant;

use crate::probe::ask_each;
use crate::{Cluster, EndpointState};

const LISTED_PREFIXES: u64 = 5;
const WARNING_PERCENT: u64 = 80;

/// The largest prefixes, during a NOSPACE alarm.
#[derive(Debug, Clone, Default)]
pub(crate) struct Prefixes {
    largest: Vec<PrefixUsage>,
}

fn takes_writes(state: &EndpointState) -> bool {
    state.status.as_ref().is_some_and(|status| !status.is_learner) || state.is_serving_learner()
}

/// Adds the quotas of each member that takes writes, if any member has some.
pub(crate) async fn add_quotas(cluster: &mut Cluster, deadline: Instant) {
    let members = Vec::from_iter(cluster.endpoints.iter().filter(|state| takes_writes(state)));
    if members.iter().all(|it| it.metrics.value("pintle_quota_file_valid").is_none()) {
        return;
    }
    let ask = |client: ClusterClient| async move {
        match client.read(&QuotasRequest { limit: LISTED_PREFIXES, serializable: true }).await {
            Err(CallError::Status { code: Code::Unimplemented, .. }) => {
                Some(QuotasResponse::default())
            }
            reply => reply.ok(),
        }
    };
    let replies = ask_each(&members, deadline, ask).await;
    for (state, reply) in cluster.endpoints.iter_mut().filter(|it| takes_writes(it)).zip(replies) {
        state.quotas = reply;
    }
}

pub(crate) async fn examine(cluster: &Cluster, deadline: Instant) -> Prefixes {
    let mut members = cluster.endpoints.iter().filter(|state| takes_writes(state));
    let mut prefixes = Prefixes::default();
    let pintle = members.find(|it| it.metrics.is_pintle()).and_then(|it| it.client.clone());
    let is_full = cluster.alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace);
    if let Some(client) = pintle.filter(|_| is_full) {
        let request = UsageRequest {
            depth: 2,
            limit: LISTED_PREFIXES,
            serializable: true,
            ..Default::default()
        };
        let client = client.with_deadline(deadline);
        prefixes.largest = client.read(&request).await.unwrap_or_default().directories;
        let top_level = client.read(&UsageRequest { depth: 1, limit: 0, ..request }).await;
        prefixes.largest.extend(top_level.ok().and_then(outside_of_directories));
        prefixes.largest.sort_by_key(|usage| Reverse(usage.bytes + usage.history_bytes));
    }
    prefixes
}

/// Returns the usage of the keys that are in none of the directories, with an empty prefix.
fn outside_of_directories(reply: UsageResponse) -> Option<PrefixUsage> {
    let mut rest = reply.total.filter(|_| !reply.incomplete)?;
    for directory in reply.directories {
        rest.bytes = rest.bytes.saturating_sub(directory.bytes);
        rest.history_bytes = rest.history_bytes.saturating_sub(directory.history_bytes);
    }
    (rest.bytes + rest.history_bytes > 0).then_some(rest)
}

impl Prefixes {
    /// Returns a sentence to follow that about the alarm, or nothing.
    pub(crate) fn describe_largest(&self) -> String {
        let sizes = self.largest.iter().map(|it| {
            let [now, history] = [it.bytes, it.history_bytes].map(human_bytes);
            let name = if it.prefix.is_empty() {
                "keys outside any directory".to_owned()
            } else {
                quote(&it.prefix)
            };
            format!("{name} ({now}, and {history} of history)")
        });
        let sizes = sizes.collect::<Vec<_>>().join(", ");
        if sizes.is_empty() { sizes } else { format!(". The largest prefixes are {sizes}") }
    }
}

/// Returns the findings about quota files and full prefixes.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let replies = || cluster.endpoints.iter().filter_map(|it| Some((it, it.quotas.as_ref()?)));
    let outdated = replies().filter(|(_, reply)| reply.outdated).map(|(state, _)| {
        let title = cluster.title(state);
        let text = format!("{title} cannot use its --quota-file, and would not start with it");
        Finding::warning(text, "correct the file; the member's log names the line")
    });
    let fullest = replies().map(|(_, reply)| &reply.quotas).find(|quotas| !quotas.is_empty());
    outdated.chain(fullest.into_iter().flatten().filter_map(nearly_full)).collect()
}

fn nearly_full(quota: &PrefixQuota) -> Option<Finding> {
    let used = quota.used.as_ref().filter(|_| quota.percent >= WARNING_PERCENT)?;
    let limit = u64::try_from(quota.max_history_bytes);
    let remedy = match limit.is_ok_and(|limit| used.history_bytes > limit / 100 * WARNING_PERCENT) {
        true => {
            "its history is freed only by a compaction: set or shorten --auto-compaction-retention"
        }
        false => "see `pintle quota status`, then delete keys or raise the limit in --quota-file",
    };
    let note = if quota.enforced { "" } else { ", which is not enforced" };
    let text =
        format!("the prefix {} uses {}% of its quota{note}", quote(&used.prefix), quota.percent);
    Some(Finding::warning(text, remedy))
}
