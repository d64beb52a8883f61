//! The span of a call, if it is traced.

use std::sync::Arc;

use super::{Call, Pipeline};
use crate::rpc::Caller;
use crate::status::Status;
use crate::trace::Span;

/// Begins the span of a call, and adds it to the caller.
pub(super) fn begin(
    call: &Call,
    pipeline: &Pipeline,
    mut caller: Caller,
) -> (Caller, Option<Arc<Span>>) {
    if let Some(tracer) = pipeline.tracer.get() {
        let name = || format!("{}/{}", call.service, call.method);
        caller.span =
            tracer.begin(name, caller.trace.as_deref(), caller.local, pipeline.node.wall_clock());
    }
    let span = caller.span.clone();
    (caller, span)
}

/// Sets the status of the span. A span that is dropped without it was canceled.
pub(super) fn end<T>(span: Option<Arc<Span>>, outcome: &Result<T, Status>) {
    if let Some(span) = span {
        span.set_outcome(outcome.as_ref().err());
    }
}
