use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use pintle_proto::etcdserverpb::Request;
use pintle_v2store::{Applied, DEFAULT_HISTORY_LEN, Store, UnixTime, WatchRequest, Watcher};

pub(crate) const SECOND: i64 = 1_000_000_000;

/// A store with requests as text, and replies as in HTTP.
pub(crate) struct Client {
    pub(crate) store: Store,
    pub(crate) now: UnixTime,
}

impl Client {
    /// Creates an empty store at 2026-01-01.
    pub(crate) fn new() -> Self {
        let store = Store::new(DEFAULT_HISTORY_LEN);
        Self { store, now: UnixTime(1_767_225_600 * SECOND) }
    }

    /// Runs a request such as `PUT /foo value=bar ttl=5`. Returns the status and the body.
    pub(crate) fn run(&mut self, line: &str) -> String {
        let (request, is_get) = self.parse(line);
        if is_get {
            let path = String::from_utf8_lossy(request.path());
            return match self.store.reader().get(&path, request.recursive(), self.now) {
                Ok(found) => format!("200 {}", text(found.to_json("/1"))),
                Err(error) => reply_to_error(&error),
            };
        }
        match self.store.apply(&request, self.now) {
            Applied::Write(Ok(event)) => {
                assert_eq!(event.index(), self.store.index());
                let status = if event.is_created() { 201 } else { 200 };
                format!("{status} {}", text(event.to_json("/1")))
            }
            Applied::Write(Err(error)) => reply_to_error(&error),
            other => format!("{other:?}"),
        }
    }

    /// Runs all requests, which must succeed.
    pub(crate) fn run_all(&mut self, lines: &[&str]) {
        for line in lines {
            let reply = self.run(line);
            assert!(reply.starts_with("20"), "{line}: {reply}");
        }
    }

    /// Removes the nodes that have expired by now.
    pub(crate) fn sync(&mut self) {
        let method = Some("SYNC".to_owned());
        let request = Request { method, time: Some(self.now.0), ..Request::default() };
        assert!(matches!(self.store.apply(&request, self.now), Applied::Expired));
    }

    fn parse(&self, line: &str) -> (Request, bool) {
        let mut words = line.split(' ');
        let method = words.next().expect("a method");
        let path = format!("/1{}", words.next().expect("a path"));
        let mut request = Request {
            method: Some(method.to_owned()),
            path: Some(path.trim_end_matches('/').to_owned().into()),
            ..Request::default()
        };
        for word in words {
            let (name, value) = word.split_once('=').expect("name=value");
            let is_true = value == "true";
            let index = || value.parse().ok();
            match name {
                "value" => request.val = Some(value.to_owned().into()),
                "ttl" => {
                    let ttl: i64 = value.parse().expect("a number");
                    request.expiration = Some(self.now.0 + ttl * SECOND);
                }
                "dir" => request.dir = Some(is_true),
                "recursive" => request.recursive = Some(is_true),
                "refresh" => request.refresh = Some(is_true),
                "prevExist" => request.prev_exist = Some(is_true),
                "prevValue" => request.prev_value = Some(value.to_owned().into()),
                "prevIndex" => request.prev_index = index(),
                _ => panic!("unknown parameter {name}"),
            }
        }
        (request, method == "GET")
    }

    /// Begins a watch, for example with `/foo recursive stream waitIndex=7`.
    pub(crate) fn watch(&self, line: &str) -> Waiting {
        self.try_watch(line).expect("the history is complete")
    }

    pub(crate) fn try_watch(&self, line: &str) -> Result<Waiting, String> {
        let mut words = line.split(' ');
        let path = format!("/1{}", words.next().expect("a path"));
        let options: Vec<_> = words.collect();
        let index = options.iter().find_map(|word| word.strip_prefix("waitIndex="));
        let request = WatchRequest {
            path: &path,
            is_recursive: options.contains(&"recursive"),
            is_stream: options.contains(&"stream"),
            wait_index: index.map_or(0, |index| index.parse().expect("a number")),
        };
        match self.store.watch(request) {
            Ok(watcher) => Ok(Waiting { watcher, wakes: Arc::default() }),
            Err(error) => Err(reply_to_error(&error)),
        }
    }
}

fn reply_to_error(error: &pintle_v2store::Error) -> String {
    format!("{} {}", error.code.http_status(), text(error.to_json("/1")))
}

pub(crate) fn text(json: Vec<u8>) -> String {
    String::from_utf8(json).expect("JSON is UTF-8")
}

/// A watcher whose calls of the waker are counted.
pub(crate) struct Waiting {
    pub(crate) watcher: Watcher,
    wakes: Arc<Wakes>,
}

#[derive(Default)]
struct Wakes(std::sync::atomic::AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }
}

impl Waiting {
    /// Returns the available events as `<action> <key> <index>`, and `end` if the watch has ended.
    pub(crate) fn events(&mut self) -> Vec<String> {
        let waker = Waker::from(Arc::clone(&self.wakes));
        let mut context = Context::from_waker(&waker);
        let mut found = Vec::new();
        loop {
            match self.watcher.poll_next(&mut context) {
                Poll::Ready(Some(event)) => {
                    let (action, key) = (event.action.name(), event.node.key.replace("/1/", "/"));
                    found.push(format!("{action} {key} {}", event.index()));
                }
                Poll::Ready(None) => {
                    found.push("end".to_owned());
                    return found;
                }
                Poll::Pending => return found,
            }
        }
    }

    pub(crate) fn wakes(&self) -> usize {
        self.wakes.0.load(std::sync::atomic::Ordering::Relaxed)
    }
}
