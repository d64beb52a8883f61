//! The share of the budget for the reply of a call, which waits for it before it reads rows.

use std::task::{Context, Waker};

use bytes::Bytes;
use pintle_mvcc::{RangeSize, RemainingRows};
use pintle_node::{AuthInfo, RequiredPermission};
use pintle_proto::etcdserverpb::ResponseHeader;
use pintle_state::Reply;

use super::Services;
use crate::budget::{READ_BYTES, SMALL_BYTES, Share, Stage};
use crate::reply::{self, ReplyParts};
use crate::rpc::Caller;
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;

/// The largest message that gRPC can send.
const MAX_REPLY_BYTES: usize = i32::MAX as usize;

/// The expected size of a reply, with its share if it is large.
pub(super) struct ReplyShare<'a> {
    services: &'a Services,
    caller: &'a Caller,
    size: RangeSize,
    share: Option<Box<Share>>,
}

impl<'a> ReplyShare<'a> {
    pub(super) fn new(services: &'a Services, caller: &'a Caller, size: RangeSize) -> Self {
        Self { services, caller, size, share: None }
    }

    pub(super) fn size(&self) -> RangeSize {
        self.size
    }

    /// Waits until the rows may be read.
    pub(super) async fn wait(&mut self) {
        self.request();
        if let Some(share) = &self.share {
            share.granted().await;
        }
    }

    /// Waits until the rows may be read, and checks that the caller may read them then.
    pub(super) async fn wait_with_permission(
        &mut self,
        required: RequiredPermission<'_>,
    ) -> Result<Option<AuthInfo>, pintle_node::Error> {
        let (authorizer, caller) = (&self.services.authorizer, self.caller);
        if self.size.bytes > SMALL_BYTES {
            // An unknown token waits for its log entry, and must hold no share meanwhile.
            Box::pin(authorizer.permit(caller, required)).await?;
            self.wait().await;
        }
        authorizer.permit(caller, required).await
    }

    /// Returns whether a reply may be sent. If it is larger than was expected and there is no room
    /// for it, the caller must [`wait`](Self::wait) again.
    pub(super) fn covers(&mut self, reply: &Reply, remaining: Option<&RemainingRows>) -> bool {
        if self.share.is_some() {
            return true;
        }
        let loaded = reply::rows_size(reply);
        let bytes = loaded.bytes + remaining.map_or(0, RemainingRows::bytes);
        self.size = RangeSize { bytes, copied_bytes: loaded.bytes, ..loaded };
        let mut cx = Context::from_waker(Waker::noop());
        self.request();
        self.share.as_ref().is_none_or(|share| share.poll_granted(&mut cx).is_ready())
    }

    fn request(&mut self) {
        let Some(account) = &self.caller.account else { return };
        let bytes = self.size.bytes;
        if bytes <= SMALL_BYTES || self.share.is_some() {
            return;
        }
        let encoded = if self.caller.needs_whole_reply { bytes } else { bytes.min(READ_BYTES) };
        let needed = rows_memory(self.size).saturating_add(encoded);
        let client = self.services.authorizer.client_of(self.caller);
        self.share = account.request(Stage::of_reply(bytes), &client, needed).map(Box::new);
    }

    /// Encodes a reply: a small one at once, a large one while the client receives it.
    pub(super) fn encode(
        self,
        header: ResponseHeader,
        mut reply: Reply,
        remaining: Option<Box<RemainingRows>>,
    ) -> Result<UnaryReply, Status> {
        if reply::rows_size(&reply).bytes <= SMALL_BYTES && remaining.is_none() {
            return Ok(reply::encode(header, &reply).into());
        }
        let parts = ReplyParts::take_from(header, &mut reply, remaining);
        check_reply_size(parts.message_len())?;
        Ok(UnaryReply::in_parts(reply::encode(header, &reply), parts, self.share))
    }
}

/// Returns the memory of rows that are read and not encoded yet.
pub(super) fn rows_memory(size: RangeSize) -> usize {
    size.rows.saturating_mul(size_of::<Bytes>()).saturating_add(size.copied_bytes)
}

fn check_reply_size(bytes: usize) -> Result<(), Status> {
    if bytes <= MAX_REPLY_BYTES {
        return Ok(());
    }
    let text =
        format!("grpc: trying to send message larger than max ({bytes} vs. {MAX_REPLY_BYTES})");
    Err(Status::new(Code::ResourceExhausted, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_over_2_gib_is_refused() {
        assert_eq!(check_reply_size(MAX_REPLY_BYTES), Ok(()));
        let refused = check_reply_size(MAX_REPLY_BYTES + 1).unwrap_err();
        assert_eq!(refused.code, Code::ResourceExhausted);
        assert_eq!(
            refused.message,
            "grpc: trying to send message larger than max (2147483648 vs. 2147483647)"
        );
    }
}
