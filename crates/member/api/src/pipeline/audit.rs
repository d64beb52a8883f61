//! The line of a call in the audit log, if there is one.

use std::sync::Arc;

use bytes::Bytes;

use super::{Call, Pipeline};
use crate::audit::{AuditedUser, RunningCall};
use crate::rpc::Caller;
use crate::status::Status;

/// Begins a call of the rpc table; `None` if it is not logged.
pub(super) fn begin<'a>(
    call: &Call,
    pipeline: &'a Pipeline,
    caller: &mut Caller,
    user: Option<Arc<str>>,
    request: Option<&Bytes>,
) -> Option<RunningCall<'a>> {
    let audit = pipeline.audit.get().filter(|it| it.includes_method(call.service, call.method))?;
    let audited_user = AuditedUser::default();
    if let Some(name) = user {
        audited_user.set(name);
    }
    let (service, method, remote) = (call.service, call.method, caller.remote);
    let running = RunningCall::new(
        audit,
        &pipeline.node,
        service,
        method,
        remote,
        audited_user,
        request.cloned(),
    );
    caller.audit = Some(running.effects.clone());
    Some(running)
}

/// Writes the line of a call that has an outcome.
pub(super) fn end<T>(running: Option<RunningCall<'_>>, outcome: &Result<T, Status>) {
    if let Some(running) = running {
        running.end(outcome.as_ref().map(drop).map_err(Clone::clone));
    }
}
