//! Compares the keys of the members while clients write and compact.
//!
//! The revision to compare is the highest that any member has shown. After a linearizable read
//! every member must have it, and their hashes must be equal if their last compaction is the same.

use pintle_client::{ClusterClient, Error as CallError};
use pintle_print::finding::Finding;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{HashKvRequest, RangeRequest};
use pintle_proto::key_range;
use tokio::time::Instant;

use crate::probe::{NOT_ALLOWED, ask_each, reason};
use crate::{Cluster, EndpointState, remedies};

/// A compaction can spoil an attempt.
const ATTEMPTS: usize = 5;

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// This number of members have the same keys at the revision.
    Equal { members: usize, revision: i64 },
    /// The members differ, as the text describes.
    Different(String),
    /// The user may not read hashes.
    NotAllowed,
    /// A member is too old to compute hashes.
    Unsupported,
    /// There is no result, for this reason.
    Unknown(String),
}

/// The replies of a member.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sample {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) hash: u32,
    pub(crate) has_keys: bool,
}

/// Compares the members that work. Returns `None` if there are fewer than two.
pub(crate) async fn examine(cluster: &Cluster, deadline: Instant) -> Option<Comparison> {
    let members: Vec<_> = cluster.endpoints.iter().filter(|state| state.works()).collect();
    if members.len() < 2 {
        return None;
    }
    for attempt in 0..ATTEMPTS {
        let compared = async {
            let revisions = ask_each(&members, deadline, current_revision).await;
            let revisions = revisions.into_iter().collect::<Result<Vec<_>, _>>()?;
            let revision = revisions.into_iter().max().unwrap_or_default();
            // For the very revision of a compaction, members answer with an error or a stored hash.
            // An idle cluster stays at that revision, and can be asked for its latest one.
            let ask = |client| sample(client, revision, attempt == 1);
            let samples = ask_each(&members, deadline, ask).await;
            let samples = samples.into_iter().collect::<Result<Vec<_>, _>>()?;
            let samples: Vec<_> = members.iter().copied().zip(samples).collect();
            Ok::<_, CallError>(compare(cluster, revision, &samples))
        };
        match compared.await {
            Ok(None) | Err(CallError::Status { code: Code::OutOfRange, .. }) => {}
            Ok(comparison) => return comparison,
            Err(CallError::Status { code, .. }) if NOT_ALLOWED.contains(&code) => {
                return Some(Comparison::NotAllowed);
            }
            Err(CallError::Status { code: Code::Unimplemented, .. }) => {
                return Some(Comparison::Unsupported);
            }
            Err(error) => return Some(Comparison::Unknown(reason(error))),
        }
    }
    Some(Comparison::Unknown("they were never at the same compaction".to_owned()))
}

async fn current_revision(client: ClusterClient) -> Result<i64, CallError> {
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    let reply = client.read(&request).await?;
    Ok(reply.header.unwrap_or_default().revision)
}

async fn sample(
    client: ClusterClient,
    revision: i64,
    use_latest: bool,
) -> Result<Sample, CallError> {
    let current = current_revision(client.clone()).await?;
    if current < revision {
        return Ok(Sample { revision: current, ..Sample::default() });
    }
    let (key, range_end) = (key_range::NO_END, key_range::NO_END);
    let all = RangeRequest { key, range_end, revision, count_only: true, ..Default::default() };
    let request = HashKvRequest { revision: if use_latest { 0 } else { revision } };
    let (all, reply) = tokio::try_join!(client.read(&all), client.read(&request),)?;
    let latest = reply.header.unwrap_or_default().revision;
    Ok(Sample {
        revision: if use_latest { latest.max(revision) } else { revision },
        compact_revision: reply.compact_revision.max(0),
        hash: reply.hash,
        has_keys: all.count > 0,
    })
}

/// Returns `None` if a write or a compaction came between the samples.
pub(crate) fn compare(
    cluster: &Cluster,
    revision: i64,
    samples: &[(&EndpointState, Sample)],
) -> Option<Comparison> {
    let list = |value: fn(&Sample) -> i64| {
        let values = samples.iter().map(|(state, sample)| {
            format!("{} {}", cluster.name(state.member_id.unwrap_or_default()), value(sample))
        });
        values.collect::<Vec<_>>().join(", ")
    };
    let all = || samples.iter().map(|(_, sample)| sample);
    if all().any(|it| it.revision < revision) {
        let text = format!("the same log has led to the revisions {}", list(|it| it.revision));
        return Some(Comparison::Different(text));
    }
    let first = all().next()?;
    if all().any(|it| (it.revision, it.compact_revision) != (revision, first.compact_revision)) {
        return None;
    }
    let is_compacted = first.compact_revision > 0;
    // Without any key, etcd's hash depends on the progress of its compaction.
    if all().all(|it| it.hash == first.hash) || (is_compacted && all().all(|it| !it.has_keys)) {
        return Some(Comparison::Equal { members: samples.len(), revision });
    }
    let differs = |(state, sample): &(&EndpointState, Sample)| {
        let mut others = samples.iter().filter(|(_, other)| other.hash != sample.hash);
        others.any(|(other, _)| !is_compacted || other.has_old_hashes() == state.has_old_hashes())
    };
    let hashes = list(|it| it.hash.into());
    Some(match samples.iter().any(differs) {
        true => Comparison::Different(format!("the hashes at revision {revision} are {hashes}")),
        false => Comparison::Unknown("their versions compute different hashes".to_owned()),
    })
}

/// Returns the finding of the comparison.
pub(crate) fn finding(cluster: &Cluster) -> Option<Finding> {
    let not_compared = "the data of the members was not compared";
    Some(match cluster.comparison.as_ref()? {
        Comparison::Equal { members, revision } => {
            let mut text = format!("{members} members have the same keys at revision {revision}");
            let is_compared =
                |id: u64| cluster.endpoints.iter().any(|it| it.member_id == Some(id) && it.works());
            let ids = cluster.members().iter().map(|member| member.id);
            if let Some(names) = cluster.names(ids.filter(|id| !is_compared(*id))) {
                text += &format!(". The comparison has left out {names}");
            }
            Finding::info(text)
        }
        Comparison::Different(text) => {
            Finding::error(format!("the members have different data: {text}"), remedies::RECONCILE)
        }
        Comparison::NotAllowed => Finding::info(format!("{not_compared}: add --user=root")),
        Comparison::Unsupported => Finding::info(format!("{not_compared}: this needs etcd 3.3")),
        Comparison::Unknown(reason) => Finding::warning(
            format!("{not_compared}: {reason}"),
            "repeat the command, for a large store with a longer --command-timeout",
        ),
    })
}
