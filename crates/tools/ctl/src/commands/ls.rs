//! `ls`: the keys and directories of one level.

use bytes::Bytes;
use pintle_client::{ClusterClient, Entry, Listing, Readable, Span};
use pintle_print::Format;
use pintle_print::json::{self, Object};
use pintle_print::text::{hex_text, readable};

use super::{Command, KEY_VALUE};
use crate::{Context, Error};

/// The first page is small, so that few keys of a large directory are read before it is skipped.
/// Each further one is twice as large, because etcd counts all remaining keys for every request.
const FIRST_PAGE_KEYS: usize = 256;
const MAX_PAGE_KEYS: usize = 32_768;

/// `ls`.
pub(super) const COMMAND: Command = Command {
    usage: "ls [prefix]",
    short: "Lists the keys and directories of one level",
    long: "Lists the keys with a prefix, up to the next slash. Keys that go on after that slash \
           appear as one\ndirectory, followed by a tab and their number. It reads no values.",
    group: KEY_VALUE,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    if context.arguments().words.len() > 1 {
        return Err(Error::bad_arguments("ls takes at most one argument: the prefix"));
    }
    let prefix = Bytes::from(context.arguments().bytes(0).unwrap_or_default());
    let (client, readable) = find_readable(context, &prefix).await?;
    let style = context.style().await?;
    let is_json = style.format == Format::Json;
    let (mut next, mut page_keys) = (readable.starting_at(&prefix), FIRST_PAGE_KEYS);
    let mut objects = Vec::new();
    while let Some(span) = &next {
        let mut page = Listing::new(prefix.clone(), false, page_keys);
        next = page.read(&client, &readable, span).await?;
        page_keys = MAX_PAGE_KEYS.min(2 * page_keys);
        if is_json {
            objects.extend(page.entries.iter().map(object));
        } else {
            let lines: String = page.entries.iter().map(|entry| line(entry, style.hex)).collect();
            context.write(lines.as_bytes())?;
        }
    }
    let is_partial = readable.spans != [Span::of_prefix(prefix)];
    if is_json {
        let all = Object::new().raw("entries", &json::array(objects));
        context.write(all.bool("is_partial", is_partial).line().as_bytes())?;
    } else if is_partial {
        context.write_error_line("These are only the keys that you may read.")?;
    }
    Ok(())
}

/// Returns a client, and the part of a prefix that its user may read.
pub(crate) async fn find_readable(
    context: &mut Context,
    prefix: &Bytes,
) -> Result<(ClusterClient, Readable), Error> {
    let client = context.client_with_call_timeout().await?;
    let user = match context.user().await? {
        Some(user) => user.name,
        None => context.http_tls().await?.client.map(|tls| tls.common_name()).unwrap_or_default(),
    };
    let readable = Readable::find(&client, &user, prefix.clone()).await?;
    Ok((client, readable))
}

fn line(Entry { key, count }: &Entry, hex: bool) -> String {
    let name = if hex { hex_text(key) } else { readable(key, &[]) };
    match count {
        None => format!("{name}\n"),
        Some(1) => format!("{name}\t1 key\n"),
        Some(count) => format!("{name}\t{count} keys\n"),
    }
}

fn object(Entry { key, count }: &Entry) -> String {
    let object = Object::new().text("key", key).bool("is_directory", count.is_some());
    object.number("count", count.unwrap_or(1)).finish()
}
