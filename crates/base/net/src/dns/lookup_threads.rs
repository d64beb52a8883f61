//! The threads that look up host names.
//!
//! A lookup cannot be cancelled, and takes many seconds if the name server is silent. On a blocking
//! thread of a runtime, it would delay the stop of that runtime. Callers give up and try again much
//! sooner, so those that ask for the same name share a thread.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;
use tokio::sync::{Semaphore, SemaphorePermit, watch};

type Found = io::Result<Vec<SocketAddr>>;
type Pending = watch::Receiver<Option<Found>>;

pub(super) struct LookupThreads {
    look_up: fn(&str) -> Found,
    permits: Semaphore,
    running: Mutex<BTreeMap<String, Pending>>,
}

impl LookupThreads {
    pub(super) const fn new(max_threads: usize, look_up: fn(&str) -> Found) -> Self {
        let permits = Semaphore::const_new(max_threads);
        Self { look_up, permits, running: Mutex::new(BTreeMap::new()) }
    }

    /// Returns the addresses of a host. Waits for a free thread if none looks it up yet.
    pub(super) async fn addresses(&'static self, host: &str) -> Found {
        let running = self.running().get(host).cloned();
        let mut pending = match running {
            Some(pending) => pending,
            None => self.start(host, self.permits.acquire().await.map_err(io::Error::other)?)?,
        };
        let found = pending.wait_for(Option::is_some).await.map_err(io::Error::other)?;
        match found.as_ref().expect("the lookup has ended") {
            Ok(addresses) => Ok(addresses.clone()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    fn start(&'static self, host: &str, permit: SemaphorePermit<'static>) -> io::Result<Pending> {
        let mut running = self.running();
        if let Some(pending) = running.get(host) {
            return Ok(pending.clone());
        }
        let (name, (sender, pending)) = (host.to_owned(), watch::channel(None));
        let started = std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
            let found = (self.look_up)(&name);
            self.running().remove(&name);
            sender.send_replace(Some(found));
            drop(permit);
        });
        started.map_err(|it| io::Error::other(format!("cannot start the thread lookup: {it}")))?;
        running.insert(host.to_owned(), pending.clone());
        Ok(pending)
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<String, Pending>> {
        self.running.lock().unpoisoned()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::OnceLock;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn a_silent_name_server_holds_one_thread_for_each_name_up_to_the_limit() {
        static ANSWER: OnceLock<io::ErrorKind> = OnceLock::new();
        static THREADS: LookupThreads = LookupThreads::new(2, |_| Err((*ANSWER.wait()).into()));
        for host in ["a", "a", "a", "b", "c"] {
            let given_up = pin!(THREADS.addresses(host));
            assert!(given_up.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        assert!(THREADS.running().keys().eq(["a", "b"]));
        ANSWER.set(io::ErrorKind::NotFound).unwrap();
        assert_eq!(THREADS.addresses("c").await.unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(!THREADS.running().contains_key("c"), "an answer is not kept");
    }
}
