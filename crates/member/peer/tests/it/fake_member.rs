//! A fake member that sends the given bytes and records requests.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;

use pintle_proto::Message as _;
use pintle_proto::raftpb;

/// The response that closes the connection instead.
pub(crate) const CLOSE: &str = "close";

/// A request that the fake member has received.
#[derive(Debug, Clone)]
pub(crate) struct RecordedRequest {
    /// Method and path, for example `GET /members`.
    pub(crate) request: String,
    pub(crate) headers: HashMap<String, String>,
    pub(crate) body: Vec<u8>,
}

#[derive(Default)]
struct State {
    requests: Vec<RecordedRequest>,
    responses: HashMap<String, String>,
    streams: HashMap<&'static str, TcpStream>,
    is_stopped: bool,
}

pub(crate) struct FakeMember {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
    thread: Option<JoinHandle<()>>,
}

impl FakeMember {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("the socket is bound"));
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming() {
                if shared.lock().unwrap().is_stopped {
                    return;
                }
                let (stream, shared) =
                    (stream.expect("the connection is accepted"), Arc::clone(&shared));
                // The thread ends with its connection.
                std::thread::spawn(move || serve(&stream, &shared));
            }
        });
        Self { url, state, thread: Some(thread) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics with this lock")
    }

    /// Sets the complete response to requests that start with `request`. Without one, requests for
    /// streams are accepted. [`CLOSE`] closes the connection.
    pub(crate) fn set_response(&self, request: &str, response: &str) {
        self.state().responses.insert(request.to_owned(), response.to_owned());
    }

    pub(crate) fn reset_response(&self, request: &str) {
        self.state().responses.remove(request);
    }

    /// Returns the received requests that start with `request`, in order.
    pub(crate) fn requests(&self, request: &str) -> Vec<RecordedRequest> {
        let state = self.state();
        state.requests.iter().filter(|it| it.request.starts_with(request)).cloned().collect()
    }

    /// Returns the messages received by `POST /raft`.
    pub(crate) fn posted_messages(&self) -> Vec<raftpb::Message> {
        let requests = self.requests("POST /raft").into_iter();
        requests
            .map(|it| raftpb::Message::decode(&it.body[..]).expect("the message is valid"))
            .collect()
    }

    pub(crate) fn has_stream(&self, stream_type: &'static str) -> bool {
        self.state().streams.contains_key(stream_type)
    }

    /// Sends bytes on a stream. Returns false if there is no such stream or the write fails.
    pub(crate) fn send_bytes(&self, stream_type: &'static str, bytes: &[u8]) -> bool {
        let mut state = self.state();
        let Some(stream) = state.streams.get_mut(stream_type) else { return false };
        stream.write_all(&chunk(bytes)).is_ok()
    }

    pub(crate) fn send_message(&self, message: &raftpb::Message) -> bool {
        self.send_bytes("message", &with_length(message))
    }

    /// Returns a function that writes into the current stream of messages, also after the member
    /// has requested another one.
    pub(crate) fn keep_stream(&self) -> impl Fn(&raftpb::Message) + use<> {
        let stream = self.state().streams.remove("message").expect("there is a stream");
        move |message| (&stream).write_all(&chunk(&with_length(message))).expect("it is open")
    }

    /// Closes a stream.
    pub(crate) fn close_stream(&self, stream_type: &'static str) {
        let stream = self.state().streams.remove(stream_type);
        if let Some(stream) = stream {
            stream.shutdown(std::net::Shutdown::Both).expect("the stream was open");
        }
    }
}

impl Drop for FakeMember {
    fn drop(&mut self) {
        let address = self.url.strip_prefix("http://").expect("the scheme is http").to_owned();
        if let Ok(mut state) = self.state.lock() {
            state.is_stopped = true;
            state.streams.clear();
        }
        // The accepting thread wakes up and ends.
        let _ = TcpStream::connect(address);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn chunk(bytes: &[u8]) -> Vec<u8> {
    [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

fn with_length(message: &raftpb::Message) -> Vec<u8> {
    let message = message.encode_to_vec();
    [&(message.len() as u64).to_be_bytes()[..], &message].concat()
}

fn serve(stream: &TcpStream, shared: &Mutex<State>) {
    let mut reader = BufReader::new(stream.try_clone().expect("a descriptor is free"));
    while let Some(recorded) = read_request(&mut reader) {
        let request = recorded.request.clone();
        let mut state = shared.lock().expect("no thread panics with this lock");
        if state.is_stopped {
            return;
        }
        state.requests.push(recorded);
        let responses = state.responses.iter();
        let response = responses.filter(|(prefix, _)| request.starts_with(prefix.as_str()));
        let response =
            response.max_by_key(|(prefix, _)| prefix.len()).map(|(_, response)| response.clone());
        let response = response.unwrap_or_else(|| default_response(&request));
        let mut writer = stream;
        if response == CLOSE || writer.write_all(response.as_bytes()).is_err() {
            return;
        }
        if response == STREAM_RESPONSE {
            let stream_type = if request.contains("/msgapp/") { "msgapp" } else { "message" };
            state.streams.insert(stream_type, stream.try_clone().expect("a descriptor is free"));
        }
    }
}

const STREAM_RESPONSE: &str =
    "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n";

fn default_response(request: &str) -> String {
    if request.starts_with("GET /raft/stream/") {
        STREAM_RESPONSE.to_owned()
    } else if request.starts_with("POST /raft") {
        "HTTP/1.1 204 No Content\r\n\r\n".to_owned()
    } else {
        "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned()
    }
}

/// Reads a request whose body has a `Content-Length`.
fn read_request(reader: &mut BufReader<TcpStream>) -> Option<RecordedRequest> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let line = line.trim_end();
        if line.is_empty() {
            break;
        }
        lines.push(line.to_owned());
    }
    let (first, headers) = lines.split_first()?;
    let headers = headers.iter().filter_map(|line| line.split_once(": "));
    let headers: HashMap<_, _> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let length = headers.get("content-length").and_then(|length| length.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    let request = first.strip_suffix(" HTTP/1.1")?.to_owned();
    Some(RecordedRequest { request, headers, body })
}
