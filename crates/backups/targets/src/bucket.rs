//! A bucket as a [`Target`], whose calls block.
//!
//! Files in reading order: `clouds`, `aws_profile`, `external_account`, `current_client`,
//! `http_client`, `xml`.

mod aws_profile;
mod clouds;
mod current_client;
mod external_account;
mod http_client;
mod xml;

use std::io::{self, ErrorKind};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use pintle_backup::{Target, Visitor};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use self::current_client::CurrentClient;
use self::xml::xml_field;
use crate::Variables;
use crate::url::BucketUrl;

/// Longer errors are cut: they may have a whole page of a proxy.
const MAX_ERROR_CHARS: usize = 600;
/// The number of objects that are deleted at the same time.
const PARALLEL_DELETES: usize = 8;
/// The size of a page of which only the first names are needed. The usual one has 1,000 or more.
const SHORT_PAGE_NAMES: usize = 10;

#[derive(Debug)]
pub(crate) struct Bucket {
    client: CurrentClient,
    /// It runs on the threads of the callers. `None` only while this is dropped.
    runtime: Option<Runtime>,
    is_cancelled: watch::Sender<bool>,
}

impl Bucket {
    pub(crate) fn open(url: &BucketUrl, variables: Variables<'_>) -> Result<Self, String> {
        let client = CurrentClient::new(url, variables)?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = Some(runtime.map_err(|error| error.to_string())?);
        let is_cancelled = watch::Sender::new(false);
        Ok(Self { client, runtime, is_cancelled })
    }

    fn run<T>(&self, call: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        let mut is_cancelled = self.is_cancelled.subscribe();
        self.runtime.as_ref().expect("the bucket is not dropped").block_on(async {
            tokio::select! {
                biased;
                _ = is_cancelled.wait_for(|it| *it) => {
                    Err(io::Error::new(ErrorKind::Interrupted, "the member stops"))
                }
                result = call => result.map_err(|error| to_io_error(&error)),
            }
        })
    }
}

impl Target for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.run(self.client.get().put(&name.into(), bytes.into())).map(drop)
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        self.run(async { self.client.get().get(&name.into()).await?.bytes().await })
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        let (client, directory) = (self.client.get(), directory.into());
        let mut objects = match start {
            "" => client.list(Some(&directory)),
            _ => client.list_with_offset(Some(&directory), &start.into()),
        };
        self.run(async {
            while let Some(object) = objects.try_next().await? {
                if visit(object.location.into()).is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    fn list_first(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        let page = self.client.list_page(directory, start, SHORT_PAGE_NAMES);
        let (names, has_more) = self.run(page)?;
        let last = names.last().map_or(start, |last| last.as_str().max(start)).to_owned();
        // Some stores ignore the start.
        match names.into_iter().try_for_each(&mut *visit).is_continue() && has_more {
            true => self.list(directory, &last, visit),
            false => Ok(()),
        }
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        let client = self.client.get();
        let delete = async |name: &String| match client.delete(&name.as_str().into()).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => deleted,
        };
        self.run(stream::iter(names).map(delete).buffered(PARALLEL_DELETES).try_collect())
    }

    fn cancel(&self) {
        self.is_cancelled.send_replace(true);
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // A plain drop would wait for a lookup of a name that hangs, and panics in async code.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// `ResourceBusy` stands for a store that is overloaded, and `Other` for a failure without a
/// status.
fn to_io_error(error: &Error) -> io::Error {
    // The library has no types for most statuses.
    let text = error.to_string();
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)?.parse().ok());
    let kind = match (error, status) {
        (Error::NotFound { .. }, _) => ErrorKind::NotFound,
        // Azure answers with 409 for an object in its archive tier, and for an immutable one.
        (Error::PermissionDenied { .. } | Error::AlreadyExists { .. }, _) | (_, Some(403)) => {
            ErrorKind::PermissionDenied
        }
        (_, Some(408 | 429 | 500..600)) => ErrorKind::ResourceBusy,
        (_, Some(300..500)) => ErrorKind::InvalidInput,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, without_queries(&without_xml(&text)))
}

/// Replaces the document in which S3 and Azure describe an error by its code and message.
fn without_xml(text: &str) -> String {
    let field = |name| xml_field(text, name);
    match (text.find("<?xml").or(text.find("<Error>")), field("Code"), field("Message")) {
        (Some(start), Some(code), Some(message)) => format!("{}{code}: {message}", &text[..start]),
        _ => text.to_owned(),
    }
}

/// Returns a text in one line, without the queries of its URLs, which may have a token.
fn without_queries(text: &str) -> String {
    let words = text.split_whitespace().map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ").chars().take(MAX_ERROR_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_no_token_of_a_url() {
        let text = "PUT https://a.example/c/v1?sv=1&sig=secret in 1s\n - 403 <?xml?>";
        assert_eq!(without_queries(text), "PUT https://a.example/c/v1 in 1s - 403 <?xml?>");
    }

    #[test]
    fn errors_have_code_and_message_in_place_of_xml() {
        let text = "403: <?xml?>\n<Error><Code>Denied</Code><Message>No.</Message><Id/></Error>";
        assert_eq!(without_xml(text), "403: Denied: No.");
        assert_eq!(without_xml("502: <html>"), "502: <html>");
    }
}
