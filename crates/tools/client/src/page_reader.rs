//! Reads a range in pages whose size adapts to the values.

use bytes::Bytes;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};
use pintle_proto::key_range::key_after;
use pintle_proto::mvccpb::KeyValue;

use crate::{ClusterClient, Error};

const FIRST_KEYS: usize = 8;
/// The most values in a page, which may be far larger than those before them.
const MAX_VALUES: usize = 4096;

/// The number of keys in the next page.
#[derive(Debug, Clone)]
pub struct PageReader {
    keys: usize,
    page_bytes: usize,
}

impl Default for PageReader {
    fn default() -> Self {
        Self::new(4 << 20)
    }
}

impl PageReader {
    /// Creates a reader of pages with at most about this size.
    pub fn new(page_bytes: usize) -> Self {
        Self { keys: FIRST_KEYS, page_bytes }
    }

    /// Returns the key at which the page after this one begins, if there is one.
    pub fn next_key(page: &RangeResponse) -> Option<Bytes> {
        page.kvs.last().filter(|_| page.more).map(|last| key_after(&last.key))
    }

    /// Returns the request for the first page of a range.
    pub fn request(&self, range: &RangeRequest) -> RangeRequest {
        RangeRequest { limit: self.keys as i64, ..range.clone() }
    }

    /// Chooses the size of the next page of a range after this one.
    pub fn adapt(&mut self, range: &RangeRequest, page: &RangeResponse) {
        let bytes: usize = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let Some(fitting) = (self.page_bytes * page.kvs.len()).checked_div(bytes) else { return };
        let most = if range.keys_only { 8 * self.keys } else { MAX_VALUES.min(2 * self.keys) };
        self.keys = fitting.clamp(1, most);
    }

    /// Reads the first page of a range, or a smaller one if that is too large or too slow.
    pub async fn read(
        &mut self,
        client: &ClusterClient,
        range: &RangeRequest,
    ) -> Result<RangeResponse, Error> {
        loop {
            match client.read(&self.request(range)).await {
                Err(Error::Status { code: Code::ResourceExhausted, .. } | Error::Timeout)
                    if self.keys > 1 =>
                {
                    self.keys = if self.keys > FIRST_KEYS { FIRST_KEYS } else { 1 };
                }
                page => return page.inspect(|page| self.adapt(range, page)),
            }
        }
    }

    /// Reads all keys of a range. Its pages are of one revision only if the range names one.
    pub async fn for_each(
        &mut self,
        client: &ClusterClient,
        mut range: RangeRequest,
        mut visit: impl FnMut(KeyValue),
    ) -> Result<(), Error> {
        loop {
            let page = self.read(client, &range).await?;
            let next = Self::next_key(&page);
            page.kvs.into_iter().for_each(&mut visit);
            let Some(next) = next else { return Ok(()) };
            range.key = next;
        }
    }
}
