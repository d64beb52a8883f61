//! A single gRPC call: sending and receiving messages, and reading the final status.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::HeaderMap;
use pintle_proto::Code;

use crate::channel::LearnerRetry;
use crate::{ChannelOptions, ConnectionProblems, Error};

/// The length of the prefix of each message: a compression flag (0: not compressed) and the length.
const PREFIX_LEN: usize = 5;

/// A call in progress. Dropping it cancels the call.
#[derive(Debug)]
pub struct Call {
    body: SendStream<Bytes>,
    response: ResponseState,
    received: BytesMut,
    /// The size limit for received messages.
    max_receive_bytes: usize,
    problems: ConnectionProblems,
    /// Set until the first response, if there are other endpoints.
    retry: Option<Box<LearnerRetry>>,
    /// Held to count the calls of the connection.
    _call_count: Arc<()>,
}

/// The state of the response.
#[derive(Debug)]
enum ResponseState {
    Pending(ResponseFuture),
    Streaming(RecvStream),
    Ended,
}

impl Call {
    pub(crate) fn new(
        response: ResponseFuture,
        body: SendStream<Bytes>,
        call_count: Arc<()>,
        options: &ChannelOptions,
    ) -> Call {
        Call {
            body,
            response: ResponseState::Pending(response),
            received: BytesMut::new(),
            max_receive_bytes: options.max_receive_bytes,
            problems: options.problems.clone(),
            retry: None,
            _call_count: call_count,
        }
    }

    /// Removes the size limit for received messages.
    pub fn allow_any_size(&mut self) {
        self.max_receive_bytes = usize::MAX;
    }

    /// Lets the call start again if a learner refuses it.
    pub(crate) fn set_retry(&mut self, retry: LearnerRetry) {
        self.retry = Some(Box::new(retry));
    }

    fn send_frame(&mut self, frame: Bytes, last: bool) -> Result<(), Error> {
        let Some(retry) = &mut self.retry else {
            return self.body.send_data(frame, last).map_err(Error::lost);
        };
        retry.frames.push((frame.clone(), last));
        // A learner may have closed the stream already. The response has the reason in any case.
        let _ = self.body.send_data(frame, last);
        Ok(())
    }

    /// Sends an encoded message. `last` ends the request.
    pub fn send_bytes(&mut self, message: &[u8], last: bool) -> Result<(), Error> {
        let mut frame = BytesMut::with_capacity(PREFIX_LEN + message.len());
        frame.put_u8(0);
        frame.put_u32(u32::try_from(message.len()).map_err(Error::lost)?);
        frame.put(message);
        self.send_frame(frame.freeze(), last)
    }

    /// Ends the request.
    pub fn close(&mut self) -> Result<(), Error> {
        self.send_frame(Bytes::new(), true)
    }

    /// Sends the message of a unary call, and receives the one of the response.
    pub(crate) async fn exchange_bytes(&mut self, message: &[u8]) -> Result<Bytes, Error> {
        self.send_bytes(message, true)?;
        self.single_message_bytes().await
    }

    /// Receives the message of a unary call, without decoding it.
    pub async fn single_message_bytes(&mut self) -> Result<Bytes, Error> {
        let message = self.next_bytes().await?;
        let message = message.ok_or_else(|| Error::lost("status OK without a message"))?;
        match self.next_bytes().await? {
            None => Ok(message),
            Some(_) => Err(Error::lost("more than one message in a unary response")),
        }
    }

    /// Receives the next message without decoding it. Returns `None` when the call has ended with
    /// status OK. Dropping the future loses no message.
    pub async fn next_bytes(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            self.restart_if_refused().await?;
            let result = self.receive().await.inspect_err(|error| self.problems.note(error));
            let is_refused = result.as_ref().is_err_and(Error::is_from_learner);
            if !(is_refused && self.retry.as_mut().is_some_and(|retry| retry.count_refusal())) {
                self.retry = None;
                return result;
            }
        }
    }

    /// Replaces a call that a learner has ended by one on the next endpoint.
    async fn restart_if_refused(&mut self) -> Result<(), Error> {
        let (ResponseState::Ended, Some(retry)) = (&self.response, &mut self.retry) else {
            return Ok(());
        };
        // Boxed, so that this rare case does not enlarge the future of every call.
        let call = Box::pin(retry.start_call()).await?;
        let frames = std::mem::take(&mut retry.frames);
        *self =
            Call { retry: self.retry.take(), max_receive_bytes: self.max_receive_bytes, ..call };
        frames.into_iter().try_for_each(|(frame, last)| self.send_frame(frame, last))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(Some(message));
            }
            match &mut self.response {
                ResponseState::Ended => return Ok(None),
                ResponseState::Pending(response) => {
                    let response = response.await.map_err(Error::lost)?;
                    // A response without a body has its status in the headers.
                    if let Some(status) = parse_status(response.headers()) {
                        self.response = ResponseState::Ended;
                        return status.map(|()| None);
                    }
                    if response.status() != http::StatusCode::OK {
                        return Err(Error::lost(format!("HTTP status {}", response.status())));
                    }
                    self.response = ResponseState::Streaming(response.into_body());
                }
                ResponseState::Streaming(body) => match body.data().await {
                    Some(data) => {
                        let data = data.map_err(Error::lost)?;
                        let released = body.flow_control().release_capacity(data.len());
                        released.map_err(Error::lost)?;
                        self.received.put(data);
                    }
                    None => {
                        let trailers = body.trailers().await.map_err(Error::lost)?;
                        self.response = ResponseState::Ended;
                        let status = trailers.as_ref().and_then(parse_status);
                        let status = status
                            .unwrap_or_else(|| Err(Error::lost("the response has no status")));
                        return status.map(|()| None);
                    }
                },
            }
        }
    }

    fn take_message(&mut self) -> Result<Option<Bytes>, Error> {
        let Some((&[flag, length @ ..], _)) = self.received.split_first_chunk::<PREFIX_LEN>()
        else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(length) as usize;
        if flag != 0 {
            return Err(Error::lost("a compressed message"));
        }
        if length > self.max_receive_bytes {
            return Err(Error::too_large("received", length, self.max_receive_bytes));
        }
        if self.received.len() < PREFIX_LEN + length {
            return Ok(None);
        }
        self.received.advance(PREFIX_LEN);
        Ok(Some(self.received.split_to(length).freeze()))
    }
}

/// Returns the status of the call, if the headers contain one.
fn parse_status(headers: &HeaderMap) -> Option<Result<(), Error>> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let number = text("grpc-status")?.parse().unwrap_or(usize::MAX);
    let code = Code::ALL.get(number).copied().unwrap_or(Code::Unknown);
    if code == Code::Ok {
        return Some(Ok(()));
    }
    let message = pintle_urltext::unescape_valid(text("grpc-message").unwrap_or_default());
    let message = String::from_utf8_lossy(&message).into_owned();
    Some(Err(Error::Status { code, message }))
}
