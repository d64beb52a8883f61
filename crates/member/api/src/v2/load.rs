//! The load of a request, while it is recorded.

use http::header::CONTENT_LENGTH;
use http::{Response, request};
use hyper::body::Body as _;
use pintle_proto::pintlepb::Load;
use pintle_urltext::unescape_valid;
use tokio::time::Instant;

use super::V2Api;
use crate::client_id::ClientId;
use crate::connection_info::ConnectionInfo;
use crate::http_body::HttpBody;
use crate::load::LoadRecorder;
use crate::rpc::{Caller, Credentials};

/// A request that is recorded when this is dropped, also if its client gives up.
pub(super) struct RunningRequest<'a> {
    recorder: &'a LoadRecorder,
    client: ClientId,
    key: Vec<u8>,
    received_bytes: u64,
    sent_bytes: u64,
    begun: Instant,
}

/// Returns the identity that the connection of a request gives.
pub(super) fn client_of(request: &request::Parts) -> ClientId {
    let Some(info) = request.extensions.get::<ConnectionInfo>() else { return ClientId::Local };
    let credentials = Credentials { common_name: info.common_name.clone(), ..Default::default() };
    ClientId::of_connection(&Caller { remote: info.peer, credentials, ..Caller::default() })
}

/// Begins a request; `None` if nothing is recorded.
pub(super) fn begin<'a>(api: &'a V2Api, request: &request::Parts) -> Option<RunningRequest<'a>> {
    api.load.is_recording().then(|| {
        let key = request.uri.path().strip_prefix("/v2/keys").unwrap_or_default();
        let length = request.headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        // The length is only announced. With 32 bits, sums cannot overflow.
        let length: u32 = length.and_then(|length| length.parse().ok()).unwrap_or(0);
        RunningRequest {
            recorder: &api.load,
            client: client_of(request),
            key: unescape_valid(key).to_vec(),
            received_bytes: key.len() as u64 + u64::from(length),
            sent_bytes: 0,
            begun: Instant::now(),
        }
    })
}

/// Records a request that has a response.
pub(super) fn end(running: Option<RunningRequest<'_>>, response: &Response<HttpBody>) {
    if let Some(mut running) = running {
        running.sent_bytes = response.size_hint().lower();
    }
}

impl Drop for RunningRequest<'_> {
    fn drop(&mut self) {
        let Self { received_bytes, sent_bytes, .. } = *self;
        let wait_us = self.begun.elapsed().as_micros() as u64;
        let load = Load { requests: 1, received_bytes, sent_bytes, wait_us, watches: 0 };
        self.recorder.record(Some(&self.client), &self.key, load);
    }
}
