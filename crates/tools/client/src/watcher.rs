use std::time::Duration;

use pintle_proto::Code;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use pintle_proto::mvccpb::Event;
use pintle_proto::rpc;
use tokio::time::sleep;

use crate::{ClusterClient, Error, NO_LEADER, Stream};

/// The delay before a watch continues on another connection.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A watch that continues after the last event if its connection breaks.
#[derive(Debug)]
pub struct Watcher {
    client: ClusterClient,
    /// The request, with the revision to continue at.
    request: WatchCreateRequest,
    stream: Option<Stream<WatchRequest, WatchResponse>>,
    tries_other_members: bool,
}

impl Watcher {
    /// Creates a watch, which starts with the first call of [`Watcher::next`].
    pub fn new(client: ClusterClient, request: WatchCreateRequest) -> Watcher {
        Watcher { client, request, stream: None, tries_other_members: false }
    }

    /// Creates a watch of all keys with a prefix.
    pub fn of_prefix(client: ClusterClient, prefix: String, start_revision: i64) -> Watcher {
        let (key, range_end) = pintle_proto::key_range::with_prefix(prefix.into());
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        Watcher::new(client, request)
    }

    /// Returns a watch that also continues if its member is a learner or has no leader.
    pub fn trying_other_members(self) -> Watcher {
        Watcher { tries_other_members: true, ..self }
    }

    /// Returns the next response with events, progress or the end of the watch. Dropping the future
    /// loses no event.
    pub async fn next(&mut self) -> WatchResponse {
        loop {
            match self.try_next().await {
                Ok(response) if response.created && !response.canceled => {
                    if self.request.start_revision == 0 {
                        self.request.start_revision = revision(&response) + 1;
                    }
                }
                Ok(response) => {
                    self.advance(&response);
                    return response;
                }
                Err(error) if may_retry(&error, self.tries_other_members) => {
                    self.stream = None;
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => {
                    let cancel_reason = error.to_string();
                    return WatchResponse { canceled: true, cancel_reason, ..Default::default() };
                }
            }
        }
    }

    /// Returns the events of the next response, which may have none. Unlike [`Watcher::next`], it
    /// fails if the connection breaks.
    pub async fn next_events(&mut self) -> Result<Vec<Event>, Error> {
        let response = match self.stream {
            Some(_) => self.try_next().await?,
            // The time limit of a call applies to the confirmation.
            None => {
                self.stream = Some(self.open().await?);
                self.client.clone().run(self.try_next()).await?
            }
        };
        match response.canceled {
            true => Err(Error::Canceled(cancel_reason(&response))),
            false => Ok(response.events),
        }
    }

    /// Asks the server for the revision up to which all events were sent.
    pub fn request_progress(&mut self) {
        let union = RequestUnion::ProgressRequest(WatchProgressRequest::default());
        if let Some(stream) = &mut self.stream {
            // If the connection is broken, the next response is an error.
            let _ = stream.send(&WatchRequest { request_union: Some(union) });
        }
    }

    async fn open(&self) -> Result<Stream<WatchRequest, WatchResponse>, Error> {
        let mut stream = self.client.stream(rpc::WATCH).await?;
        let union = RequestUnion::CreateRequest(self.request.clone());
        stream.send(&WatchRequest { request_union: Some(union) })?;
        Ok(stream)
    }

    async fn try_next(&mut self) -> Result<WatchResponse, Error> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => self.stream.insert(self.open().await?),
        };
        let response = stream.next().await?;
        response.ok_or_else(|| Error::Lost("the server has ended the call".to_owned()))
    }

    /// Remembers where to continue.
    fn advance(&mut self, response: &WatchResponse) {
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let last = last.map_or_else(|| revision(response), |kv| kv.mod_revision);
        self.request.start_revision = self.request.start_revision.max(last + 1);
    }
}

fn revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

/// Returns true if the watch can continue on another connection.
fn may_retry(error: &Error, tries_other_members: bool) -> bool {
    match error {
        Error::Status { code: Code::Unavailable, message } => {
            tries_other_members || message != NO_LEADER
        }
        Error::Status { code: Code::Internal, .. } | Error::Lost(_) => true,
        _ => tries_other_members && error.is_from_learner(),
    }
}

/// Returns the reason why the server has ended a watch.
pub fn cancel_reason(response: &WatchResponse) -> String {
    let reason = match response.cancel_reason.as_str() {
        _ if response.compact_revision != 0 => {
            "etcdserver: mvcc: required revision has been compacted"
        }
        "" => "etcdserver: mvcc: required revision is a future revision",
        reason if response.header.is_none() => return reason.to_owned(),
        reason => reason,
    };
    Error::Status { code: Code::FailedPrecondition, message: reason.to_owned() }.to_string()
}
