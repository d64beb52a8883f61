//! The cluster with the copies.

use bytes::Bytes;
use pintle_client::has_revision;
use pintle_client::{ClusterClient, Error as CallError, Options, PageReader};
use pintle_proto::Code;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use pintle_proto::key_range::{NO_END, from_key};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::prefix_end;

use super::failure::Failure;
use super::position::Position;
use super::revisions::{GapWatch, Revisions};
use super::session::wait_for_end;
use crate::position_key::{Commit, PositionKey};

/// The start of the names of all position keys. They are not copied.
const POSITIONS: &str = "pintle-mirror/";
/// The size up to which gRPC accepts a request, whatever `--max-request-bytes` is.
const GRPC_OVERHEAD_BYTES: usize = 512 << 10;

/// The copies, and the key with the position.
#[derive(Debug)]
pub struct Target {
    pub(super) client: ClusterClient,
    pub(super) options: Options,
    pub(super) names: Names,
    /// `None` if the user may not write it.
    position_key: Option<PositionKey>,
    /// The position if there is no key for it.
    position_in_memory: Option<Position>,
    /// False if the user may only write the copies.
    pub(super) is_readable: bool,
    /// Upper limit of operations in a transaction.
    pub(super) max_operations: usize,
    pages: PageReader,
    /// Runs once others have written to the cluster.
    gap_watch: Option<GapWatch>,
}

/// The prefixes of a key and of its copy.
#[derive(Debug)]
pub(super) struct Names {
    source: String,
    target: String,
}

impl Names {
    /// Returns the name of a copy.
    pub(super) fn copy_of(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(self.source.as_bytes()).unwrap_or(key);
        [self.target.as_bytes(), rest].concat().into()
    }

    /// Returns true if copies have names of keys that are copied.
    pub(super) fn overlap(&self) -> bool {
        self.target.starts_with(&self.source)
    }

    fn range_end(&self) -> Bytes {
        if self.target.is_empty() { NO_END } else { prefix_end(self.target.as_bytes()) }
    }
}

impl Target {
    /// Creates a target, in which copies have `target_prefix` in place of `source_prefix`.
    pub fn new(
        options: Options,
        source_prefix: &str,
        target_prefix: &str,
        max_operations: usize,
    ) -> Result<Target, Failure> {
        let client = ClusterClient::pick_first(options.clone())?;
        let names = Names { source: source_prefix.to_owned(), target: target_prefix.to_owned() };
        Ok(Target {
            client,
            options,
            names,
            position_key: None,
            position_in_memory: None,
            is_readable: true,
            max_operations,
            pages: PageReader::default(),
            gap_watch: None,
        })
    }

    /// Chooses the key for the position of a source. Returns a warning if the user may not use it.
    pub(super) async fn choose_position_key(
        &mut self,
        cluster_id: u64,
    ) -> Result<Option<String>, Failure> {
        let name = match &self.names {
            Names { source, target } if source == target => format!("{POSITIONS}{target}"),
            Names { source, target } => format!("{POSITIONS}{source}->{target}"),
        };
        // Several clusters may be copied to one prefix at the same time.
        let cluster_id = format!("{cluster_id:x}");
        let name_with_id = format!("{name}@{cluster_id}");
        if self.use_position_key(&name_with_id).await?.is_some() {
            return Ok(None);
        }
        if let Some(stored) = self.use_position_key(&name).await?
            && stored.cluster_id != cluster_id
        {
            match wait_for_end(&self.client, &stored.lease).await {
                Err(Failure::Running) => drop(self.use_position_key(&name_with_id).await?),
                result => result?,
            }
        }
        Ok(self.position_key.is_none().then(|| {
            format!(
                "cannot store the position: the destination's user lacks the permission readwrite \
                 for the prefix {name}. The next run copies all keys again and misses deletions"
            )
        }))
    }

    /// Uses a key for the position if the user may read and write it, and returns its value.
    async fn use_position_key(&mut self, name: &str) -> Result<Option<Position>, Failure> {
        let mut key = PositionKey::new(name.to_owned());
        // Permissions are also checked for a write whose condition is never met.
        let never = vec![has_revision(name.to_owned().into(), -1)];
        self.position_key =
            match key.commit(&self.client, never, Vec::new(), Some(Bytes::new())).await {
                Err(CallError::Status { code: Code::PermissionDenied, .. }) => None,
                result => result.map(|_| Some(key))?,
            };
        self.read_position().await
    }

    pub(super) fn stores_position(&self) -> bool {
        self.position_key.is_some()
    }

    /// Returns the revision of the position that was last written or read; 0 if there is none.
    pub(super) fn position_revision(&self) -> i64 {
        self.position_key.as_ref().map_or(0, PositionKey::revision)
    }

    /// Reads the stored position.
    pub(super) async fn read_position(&mut self) -> Result<Option<Position>, Failure> {
        // Its revisions may be those of another history.
        self.gap_watch = None;
        let Some(key) = &mut self.position_key else {
            match self.check_position().await {
                Err(Failure::PositionLost) => self.position_in_memory = None,
                result => result?,
            }
            return Ok(self.position_in_memory.clone());
        };
        let Some(value) = key.read(&self.client).await? else { return Ok(None) };
        let mut position = Position::parse(&value).map_err(|error| {
            Failure::Refused(format!(
                "the value of the key {key} is no position: {error}; delete it to copy all keys"
            ))
        })?;
        position.written.add(key.revision(), key.revision());
        Ok(Some(position))
    }

    /// Returns an error if the last write of this mirror is lost, or another one has taken over.
    pub(super) async fn check_position(&mut self) -> Result<(), Failure> {
        let is_current = match &self.position_key {
            Some(key) => key.read_revision(&self.client).await? == key.revision(),
            None if !self.is_readable => true,
            None => match self.client.get(from_key(self.names.copy_of(b"")).0).await {
                Err(CallError::Status { code: Code::PermissionDenied, .. }) => {
                    self.is_readable = false;
                    true
                }
                reply => {
                    let revision = reply?.header.map_or(0, |header| header.revision);
                    let last = self.position_in_memory.as_ref().and_then(|it| it.written.last());
                    last.is_none_or(|last| last <= revision)
                }
            },
        };
        if is_current { Ok(()) } else { Err(Failure::PositionLost) }
    }

    /// Reads the keys from the copy of `first` to that of `next`, or to the last possible one.
    /// There are none if the user may only write them.
    pub(super) async fn read_between(
        &mut self,
        first: &[u8],
        next: Option<&[u8]>,
        needs_value: impl Fn(&Bytes) -> bool,
    ) -> Result<Vec<KeyValue>, Failure> {
        let mut found = Vec::new();
        let (key, _) = from_key(self.names.copy_of(first));
        let range_end = next.map_or_else(|| self.names.range_end(), |key| self.names.copy_of(key));
        let range = RangeRequest { key, range_end, ..Default::default() };
        let keep = |kv: KeyValue| {
            if needs_value(&kv.key) {
                found.push(kv);
            } else if !is_position(&kv.key) {
                // A slice would keep the whole response in memory.
                let key = Bytes::copy_from_slice(&kv.key);
                found.push(KeyValue { key, value: Bytes::new(), ..kv });
            }
        };
        if self.is_readable {
            match self.pages.for_each(&self.client, range, keep).await {
                Err(CallError::Status { code: Code::PermissionDenied, .. }) => {
                    self.is_readable = false
                }
                read => read?,
            }
        }
        Ok(found)
    }

    /// Executes operations and stores the position: in one transaction if it has room for both.
    pub(super) async fn commit(
        &mut self,
        mut operations: Vec<RequestOp>,
        position: &mut Position,
    ) -> Result<(), Failure> {
        if self.gap_watch.as_mut().is_some_and(|watch| !watch.add_to(&mut position.written)) {
            self.gap_watch = None;
        }
        if !self.stores_position() {
            self.write(operations, &mut position.written).await?;
            self.position_in_memory = Some(position.clone());
            return Ok(());
        }
        loop {
            if operations.len() < self.max_operations {
                let value = serde_json::to_vec(position).expect("the position is valid JSON");
                match self.execute(operations.clone(), Some(value.into())).await {
                    Err(error) if is_too_large(&error, &operations) => {}
                    result => return result.map(|it| self.add_revision(it, &mut position.written)),
                }
            }
            self.write(std::mem::take(&mut operations), &mut position.written).await?;
        }
    }

    /// Executes operations without storing the position: in one transaction, unless the cluster
    /// refuses its size.
    pub(super) async fn write(
        &mut self,
        operations: Vec<RequestOp>,
        written: &mut Revisions,
    ) -> Result<(), Failure> {
        let mut parts = vec![operations];
        while let Some(mut part) = parts.pop() {
            let revision = match self.execute(part.clone(), None).await {
                Err(error) if is_too_large(&error, &part) => match part.as_slice() {
                    [operation] => self.put_alone(operation, error).await?,
                    _ => {
                        parts.extend([part.split_off(part.len() / 2), part]);
                        continue;
                    }
                },
                result => result?,
            };
            // A deletion of missing keys returns the revision of someone else's write.
            if part.iter().any(|it| matches!(it.request, Some(Request::RequestPut(_)))) {
                self.add_revision(revision, written);
            }
        }
        Ok(())
    }

    /// Writes a key that leaves no room for a condition in the request, and returns its revision.
    async fn put_alone(&mut self, operation: &RequestOp, error: Failure) -> Result<i64, Failure> {
        let Some(Request::RequestPut(put)) = &operation.request else { return Err(error) };
        self.check_position().await?;
        match self.client.write(put).await {
            Ok(reply) => Ok(reply.header.map_or(0, |header| header.revision)),
            Err(
                error @ CallError::Status {
                    code: Code::InvalidArgument | Code::ResourceExhausted,
                    ..
                },
            ) => Err(Failure::Refused(format!(
                "cannot write {:?} with {} bytes to the destination: {error}",
                String::from_utf8_lossy(&put.key),
                put.value.len()
            ))),
            Err(error) => Err(write_failure(error)),
        }
    }

    /// Executes one transaction, and returns the revision of the cluster after it.
    async fn execute(
        &mut self,
        success: Vec<RequestOp>,
        position: Option<Bytes>,
    ) -> Result<i64, Failure> {
        let Some(key) = &mut self.position_key else {
            let request = TxnRequest { success, ..Default::default() };
            let reply = self.client.write(&request).await;
            return Ok(reply.map_err(write_failure)?.header.map_or(0, |header| header.revision));
        };
        let result = key.commit(&self.client, Vec::new(), success, position).await;
        match result.map_err(write_failure)? {
            Commit::Done(revision) => Ok(revision),
            Commit::Refused | Commit::TakenOver | Commit::Lost => Err(Failure::PositionLost),
        }
    }

    /// Adds a revision that this mirror has made.
    fn add_revision(&mut self, revision: i64, written: &mut Revisions) {
        let next = written.last().map_or(revision, |last| last.saturating_add(1));
        if next < revision && self.gap_watch.is_none() && self.is_readable {
            let prefix = self.names.target.clone();
            self.gap_watch = Some(GapWatch::start(self.options.clone(), prefix, next));
        }
        written.add(revision, revision);
    }
}

/// Returns true for the position of a mirror, also of others.
pub(super) fn is_position(key: &[u8]) -> bool {
    key.starts_with(POSITIONS.as_bytes())
}

fn write_failure(error: CallError) -> Failure {
    match error {
        CallError::Status { code: Code::NotFound, .. } => Failure::LeaseLost,
        error => error.into(),
    }
}

/// Returns true if a request may have been refused for its size or its number of operations.
fn is_too_large(error: &Failure, operations: &[RequestOp]) -> bool {
    let Failure::Target(CallError::Status { code, .. }) = error else { return false };
    let bytes: usize = operations.iter().map(RequestOp::encoded_len).sum();
    (*code == Code::InvalidArgument && bytes > 0)
        || (*code == Code::ResourceExhausted && bytes > GRPC_OVERHEAD_BYTES)
}

/// Divides operations into transactions with a limited number and size of operations.
pub(super) fn split(
    operations: Vec<RequestOp>,
    max_operations: usize,
    max_bytes: usize,
) -> Vec<Vec<RequestOp>> {
    let mut transactions = vec![Vec::new()];
    let mut bytes = 0;
    for operation in operations {
        let len = operation.encoded_len();
        match transactions.last_mut() {
            Some(last)
                if last.is_empty() || (last.len() < max_operations && bytes + len <= max_bytes) =>
            {
                last.push(operation);
                bytes += len;
            }
            _ => {
                transactions.push(vec![operation]);
                bytes = len;
            }
        }
    }
    transactions
}

#[cfg(test)]
mod tests {
    use super::{Names, split};

    #[test]
    fn copies_have_the_prefix_of_the_target() {
        for (source, target, key, copy, overlap) in [
            ("", "", "a", "a", true),
            ("", "copy/", "a", "copy/a", true),
            ("a/", "b/", "a/a/1", "b/a/1", false),
            ("a/", "", "a/1", "1", false),
            ("a/", "a/b/", "a/1", "a/b/1", true),
        ] {
            let names = Names { source: source.to_owned(), target: target.to_owned() };
            assert_eq!(names.copy_of(key.as_bytes()), copy);
            assert_eq!(names.overlap(), overlap, "{source} {target}");
        }
    }

    #[test]
    fn transactions_have_a_limited_size() {
        let sizes = |count: usize, len: usize| {
            let operation = pintle_proto::txn::put("k".into(), "v".repeat(len).into(), 0);
            let transactions = split(vec![operation; count], 3, 1000);
            transactions.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(0, 1), [0]);
        assert_eq!(sizes(7, 1), [3, 3, 1]);
        assert_eq!(sizes(3, 400), [2, 1]);
        assert_eq!(sizes(2, 5000), [1, 1]);
    }
}
