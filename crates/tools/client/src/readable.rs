//! The part of a prefix that a user may read.

use bytes::Bytes;
use pintle_proto::Code;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};
use pintle_proto::key_range::{self, NO_END};

use crate::{ClusterClient, Error, Span};

/// The keys with a prefix that the user may read.
#[derive(Debug)]
pub struct Readable {
    /// Their ranges, in order and without overlaps.
    pub spans: Vec<Span>,
    /// Their number at `revision`.
    pub count: i64,
    /// The revision of the cluster when they were counted.
    pub revision: i64,
}

impl Readable {
    /// Finds the keys of a prefix. If the client may not read all of them, the permissions of
    /// `user` say which it may. Fails if there are no such permissions.
    pub async fn find(client: &ClusterClient, user: &str, prefix: Bytes) -> Result<Self, Error> {
        let whole = Span::of_prefix(prefix);
        match Self::count(client, vec![whole.clone()]).await {
            Err(denied @ Error::Status { code: Code::PermissionDenied, .. }) => {
                let mut permissions = client.permissions_of_user(user).await?;
                permissions.retain(|permission| permission.perm_type() != Type::Write);
                let spans = whole.permitted_by(&permissions);
                if spans.is_empty() { Err(denied) } else { Self::count(client, spans).await }
            }
            found => found,
        }
    }

    /// Counts the keys of these spans.
    pub async fn count(client: &ClusterClient, spans: Vec<Span>) -> Result<Self, Error> {
        let (mut count, mut revision) = (0, None);
        for span in &spans {
            let reply = client.read(&RangeRequest { count_only: true, ..span.request() }).await?;
            count += reply.count;
            revision.get_or_insert(reply.header.unwrap_or_default().revision);
        }
        Ok(Self { spans, count, revision: revision.unwrap_or_default() })
    }

    /// Returns the first span with keys from this one on.
    pub fn starting_at(&self, key: &Bytes) -> Option<Span> {
        self.spans.iter().find_map(|span| span.starting_at(key))
    }

    /// Returns the first span after the keys before `end`.
    pub(crate) fn after(&self, end: &Bytes) -> Option<Span> {
        self.starting_at(end).filter(|_| *end != NO_END)
    }

    /// Returns the first span after the keys of a reply for `span`.
    pub fn after_reply(&self, span: &Span, reply: &RangeResponse) -> Option<Span> {
        match reply.kvs.last().filter(|_| reply.more) {
            Some(last) => self.after(&key_range::key_after(&last.key)),
            None => self.after(&span.end),
        }
    }
}
