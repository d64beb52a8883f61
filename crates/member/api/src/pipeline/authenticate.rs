//! The user name for the audit log.

use std::sync::Arc;

use super::Pipeline;
use crate::rpc::Caller;

/// Returns the caller's user name; `None` without an audit log, which alone needs it here.
/// The step `authorize` and the handlers authenticate the caller for themselves.
pub(super) async fn authenticate(pipeline: &Pipeline, caller: &Caller) -> Option<Arc<str>> {
    if pipeline.audit.get().is_some() {
        pipeline.authorizer.username_of(caller).await
    } else {
        None
    }
}
