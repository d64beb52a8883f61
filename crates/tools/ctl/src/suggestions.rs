//! The contexts and keys that a shell offers.
//!
//! The guarantee: a lookup ends within [`PATIENCE`], prints nothing, and asks for nothing.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_client::Listing;

use crate::commands::ls::find_readable;
use crate::contexts::Contexts;
use crate::{Context, Error, Streams};

const PATIENCE: Duration = Duration::from_millis(500);
const MAX_KEYS: usize = 1000;

/// Returns a context without input, so a question for a password gets an empty answer.
fn silent_context(arguments: Arguments) -> Context {
    let (output, errors) = (Box::new(io::sink()), Box::new(io::sink()));
    let streams = Streams { input: Box::new(tokio::io::empty()), output, errors };
    Context::new(arguments, std::env::vars_os().collect(), streams)
}

/// Returns the names of the user's contexts.
pub fn suggest_contexts(arguments: Arguments) -> Vec<String> {
    Contexts::read(&silent_context(arguments)).unwrap_or_default().contexts.into_keys().collect()
}

/// Returns the keys and directories that begin with a text, in the cluster of these arguments.
/// It leaves out those that are no printable text, and has none after an error.
pub fn suggest_keys(arguments: Arguments, typed: &str) -> Vec<String> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let (mut context, prefix) = (silent_context(arguments), Bytes::from(typed.to_owned()));
    let keys = runtime
        .block_on(async { tokio::time::timeout(PATIENCE, list(&mut context, prefix)).await });
    // The lookup of a name may still be blocked.
    runtime.shutdown_background();
    let keys = keys.into_iter().flatten().flatten();
    let texts = keys.filter_map(|key| String::from_utf8(key.into()).ok());
    texts.filter(|text| !text.contains(char::is_control)).collect()
}

async fn list(context: &mut Context, prefix: Bytes) -> Result<Vec<Bytes>, Error> {
    let (client, readable) = find_readable(context, &prefix).await?;
    let mut listing = Listing::new(prefix.clone(), false, MAX_KEYS);
    let mut next = readable.starting_at(&prefix);
    while let Some(span) = next.as_ref().filter(|_| !listing.is_full()) {
        next = listing.read(&client, &readable, span).await?;
    }
    // A shell would insert what only the first keys have in common. The prefix prevents that.
    let keys = listing.entries.into_iter().map(|entry| entry.key);
    Ok(keys.chain(next.map(|_| prefix)).collect())
}
