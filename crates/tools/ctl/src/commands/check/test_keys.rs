use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pintle_client::{ClusterClient, Error as CallError};
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use pintle_proto::prefix_end;
use tokio::time::Instant;

use super::CLEANUP_TIMEOUT;
use super::load::{Amount, Load, Report};
use crate::commands::signals::Signals;
use crate::{Context, Error};

/// The number of connections of a load. etcdctl has one for each client, but a thousand clients
/// would need more open files than most systems allow.
const CONNECTIONS: usize = 50;
/// The time limit for a put.
const PUT_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of requests that delete the keys, so that none of them blocks the cluster for long.
const DELETIONS: u8 = 16;

/// The keys that a check writes and deletes: all with the same prefix.
#[derive(Debug)]
pub(super) struct TestKeys {
    pub(super) client: ClusterClient,
    prefix: String,
    signals: Signals,
}

/// The puts of a check.
#[derive(Debug, Clone, Copy)]
pub(super) struct Puts {
    pub(super) amount: Amount,
    /// The number of clients, each of which has one put in flight.
    pub(super) clients: usize,
    /// The length of a key after the prefix: at least eight bytes.
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
}

impl TestKeys {
    /// Fails if there are keys with the prefix of `--prefix`. `quote` is around the command that
    /// the error suggests.
    pub(super) async fn new(context: &mut Context, quote: &str) -> Result<TestKeys, Error> {
        let prefix = context.flags().text("prefix").to_owned();
        if prefix.is_empty() {
            return Err(Error::bad_arguments(
                "--prefix must not be empty, because all keys with the prefix are deleted",
            ));
        }
        let client = context.client_without_timeout().await?;
        let request = RangeRequest {
            key: prefix.clone().into(),
            range_end: prefix_end(prefix.as_bytes()),
            limit: 1,
            ..RangeRequest::default()
        };
        let limited = client.clone().with_deadline(context.deadline());
        let reply = limited.read(&request).await?;
        if !reply.kvs.is_empty() {
            return Err(Error::invalid_input(format!(
                "prefix {prefix:?} has keys. Delete with {quote}etcdctl del --prefix \
                 {prefix}{quote} first"
            )));
        }
        Ok(TestKeys { client, prefix, signals: Signals::new()? })
    }

    /// Writes random keys. A signal stops the load; its exit code is returned with the report.
    pub(super) async fn write(&mut self, puts: Puts) -> Result<(Report, Option<u8>), Error> {
        let writer = Arc::new(Writer::new(self, puts)?);
        let load = Load::new(puts.amount);
        let mut running = std::pin::pin!(load.run(puts.clients, move |client| {
            let writer = Arc::clone(&writer);
            async move { writer.put(client).await }
        }));
        tokio::select! {
            report = &mut running => Ok((report, None)),
            code = self.signals.next() => {
                load.stop();
                tokio::select! {
                    report = running => Ok((report, Some(code))),
                    code = self.signals.next() => Err(self.interrupted(code)),
                }
            }
        }
    }

    /// Deletes the keys, and returns the revision after that.
    pub(super) async fn delete(&mut self) -> Result<Result<i64, CallError>, Error> {
        let deletion = delete_in_parts(&self.client, self.prefix.as_bytes());
        tokio::select! {
            result = deletion => Ok(result),
            code = self.signals.next() => Err(self.interrupted(code)),
        }
    }

    fn interrupted(&self, code: u8) -> Error {
        let prefix = &self.prefix;
        let text = format!("interrupted. Delete the keys with 'etcdctl del --prefix {prefix}'");
        Error::with_code(code, text)
    }
}

async fn delete_in_parts(client: &ClusterClient, prefix: &[u8]) -> Result<i64, CallError> {
    let start_of = |part: u8| -> Bytes {
        match part {
            0 => prefix.to_vec().into(),
            DELETIONS => prefix_end(prefix),
            _ => [prefix, &[part * (u8::MAX / DELETIONS + 1)]].concat().into(),
        }
    };
    let mut revision = 0;
    for part in 0..DELETIONS {
        let (key, range_end) = (start_of(part), start_of(part + 1));
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        let client = client.clone().with_deadline(Instant::now() + CLEANUP_TIMEOUT);
        let reply = client.write(&request).await?;
        revision = reply.header.unwrap_or_default().revision;
    }
    Ok(revision)
}

/// Writes random keys over several connections.
#[derive(Debug)]
struct Writer {
    connections: Vec<ClusterClient>,
    prefix: Bytes,
    key_bytes: usize,
    value: Bytes,
    /// The number of keys, and the function that makes them random.
    count: AtomicU64,
    hash: RandomState,
}

impl Writer {
    fn new(keys: &TestKeys, puts: Puts) -> Result<Writer, CallError> {
        let connections = 0..puts.clients.min(CONNECTIONS);
        let connections = connections.map(|_| keys.client.with_own_connections());
        Ok(Writer {
            connections: connections.collect::<Result<_, _>>()?,
            prefix: keys.prefix.clone().into(),
            key_bytes: puts.key_bytes,
            value: vec![0; puts.value_bytes].into(),
            count: AtomicU64::new(0),
            hash: RandomState::new(),
        })
    }

    async fn put(&self, client: usize) -> Result<(), CallError> {
        let number = self.hash.hash_one(self.count.fetch_add(1, Ordering::Relaxed));
        let mut key = [&self.prefix[..], &number.to_be_bytes()].concat();
        key.resize(self.prefix.len() + self.key_bytes, 0);
        let (key, value) = (key.into(), self.value.clone());
        let request = PutRequest { key, value, ..PutRequest::default() };
        let connection = self.connections.get(client % self.connections.len());
        let connection = connection.ok_or(CallError::Timeout)?.clone();
        let connection = connection.with_deadline(Instant::now() + PUT_TIMEOUT);
        connection.write(&request).await.map(drop)
    }
}
