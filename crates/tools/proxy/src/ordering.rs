//! `--experimental-serializable-ordering`: serializable reads never return an older revision than
//! previous reads.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pintle_api::{Code, Status};
use pintle_client::{Channel, Metadata, RetryPolicy};
use pintle_proto::etcdserverpb::{CompactionResponse, RangeRequest};
use pintle_proto::{Message as _, rpc};
use tokio::time::sleep;

use crate::namespace::Namespace;

/// The number of attempts per member, as in etcd's client.
const ATTEMPTS_PER_MEMBER: usize = 5;
/// The delay after all members have returned an older revision, so that they can catch up.
const RETRY_DELAY: Duration = Duration::from_millis(25);
/// The delay before another attempt to read the current revision at the start.
const RECOVERY_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The newest revision of all replies so far.
#[derive(Debug)]
pub(crate) struct SerializableOrdering {
    newest: AtomicI64,
    members: usize,
}

/// Returns the revision in the header of a reply. All replies have the header as their first field.
fn revision_of(reply: &Bytes) -> i64 {
    let reply = CompactionResponse::decode(reply.clone()).ok();
    reply.and_then(|reply| reply.header).map_or(0, |header| header.revision)
}

impl SerializableOrdering {
    pub(crate) fn new(members: usize) -> Self {
        Self { newest: AtomicI64::new(0), members }
    }

    /// Records the revision of a reply. Returns false if an earlier reply had a newer revision.
    pub(crate) fn accept(&self, reply: &Bytes) -> bool {
        let revision = revision_of(reply);
        self.newest.fetch_max(revision, Ordering::AcqRel) <= revision
    }

    /// Returns the delay before the next attempt after `behind` replies with an older revision, or
    /// an error after the last attempt.
    pub(crate) fn retry_delay(&self, behind: usize) -> Result<Duration, Status> {
        let members = self.members.max(1);
        if behind >= ATTEMPTS_PER_MEMBER * members {
            let text = "etcdclient: no cluster members have a revision higher than the previously \
                        received revision";
            return Err(Status::new(Code::Unknown, text));
        }
        Ok(if behind.is_multiple_of(members) { RETRY_DELAY } else { Duration::ZERO })
    }

    /// Reads the current revision from the cluster. Retries until a member replies.
    pub(crate) async fn recover(&self, channel: &Channel, namespace: &Namespace) {
        tracing::info!("waiting for linearized read from cluster to recover ordering");
        let key = namespace.key(b"_");
        let request = RangeRequest { key, keys_only: true, ..RangeRequest::default() };
        let request = request.encode_to_vec();
        loop {
            match channel
                .unary(rpc::RANGE.path, &Metadata::default(), &request, RetryPolicy::Repeatable)
                .await
            {
                Ok(reply) => {
                    self.accept(&reply);
                    return;
                }
                Err(error) => tracing::warn!(%error, "ordering recovery failed, retrying in 1s"),
            }
            sleep(RECOVERY_RETRY_DELAY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::{RangeResponse, ResponseHeader};

    use super::*;

    fn reply(revision: i64) -> Bytes {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        RangeResponse { header, count: 7, ..RangeResponse::default() }.encode_to_vec().into()
    }

    #[test]
    fn rejects_replies_with_an_older_revision() {
        let ordering = SerializableOrdering::new(2);
        let accepted = [3, 5, 4, 5, 6, 5].map(|revision| ordering.accept(&reply(revision)));
        assert_eq!(accepted, [true, true, false, true, true, false]);
    }

    #[test]
    fn retries_each_member_a_limited_number_of_times() {
        let ordering = SerializableOrdering::new(3);
        let delays =
            [1, 2, 3, 4].map(|behind| ordering.retry_delay(behind).expect("another attempt"));
        assert_eq!(delays, [Duration::ZERO, Duration::ZERO, RETRY_DELAY, Duration::ZERO]);
        let refused = ordering.retry_delay(ATTEMPTS_PER_MEMBER * 3).expect_err("no more attempts");
        assert!(refused.message.starts_with("etcdclient: no cluster members"), "{refused:?}");
    }
}
