use std::time::Duration;

use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_cli::{FlagKind, flag};
use pintle_print::text::quote;
use pintle_proto::etcdserverpb::DeleteRangeRequest;
use pintle_proto::key_range;
use tokio::time::sleep;

use super::{Command, KEY_VALUE};
use crate::{Context, Error};

/// The time that etcdctl gives to interrupt a deletion between two keys without `--range`.
const PAUSE: Duration = Duration::from_secs(2);

/// `del`.
pub(super) const COMMAND: Command = Command {
    usage: "del [options] <key> [range_end]",
    short: "Deletes one key, or all from <key> up to but not including range_end",
    group: KEY_VALUE,
    flags: &[
        flag("from-key", FlagKind::Bool, "", "delete <key> and every key that sorts after it"),
        flag("prefix", FlagKind::Bool, "", "delete every key that begins with <key>"),
        flag("prev-kv", FlagKind::Bool, "", "print the keys and values that were deleted"),
        flag(
            "range",
            FlagKind::Bool,
            "",
            "confirm that all keys up to range_end are meant, or all keys if <key> is empty",
        ),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments().clone();
    let request = delete_request(&arguments)?;
    check_range(context, &arguments).await?;
    let client = context.client().await?;
    let reply = client.write(&request).await?;
    context.print(&reply).await
}

/// Guards against a deletion that is larger than it looks, unless `--range` confirms it. Somebody
/// who names two keys would lose all others between them, and an unset variable as the prefix
/// stands for all keys. `pintle` refuses both; etcdctl gives the user time to interrupt the first.
pub(super) async fn check_range(context: &mut Context, arguments: &Arguments) -> Result<(), Error> {
    let flags = &arguments.flags;
    if flags.bool("range") {
        return Ok(());
    }
    let key = arguments.bytes(0).unwrap_or_default();
    let is_all_keys = key.is_empty() && (flags.bool("prefix") || flags.bool("from-key"));
    if context.is_pintle && is_all_keys {
        return Err(Error::bad_arguments(
            "the key is empty, so del would delete all keys. If you mean that, add --range",
        ));
    }
    let Some(end) = arguments.bytes(1) else { return Ok(()) };
    // An empty end stands for the key alone.
    if context.is_pintle && end.is_empty() {
        return Ok(());
    }
    if context.is_pintle {
        return Err(Error::bad_arguments(format!(
            "del would delete all keys from {} up to but not including {}. If you mean that, add \
             --range. To delete two keys, use one del for each",
            quote(&key),
            quote(&end)
        )));
    }
    context.write_error_line(format_args!(
        "Warning: Keys between {} and {} will be deleted. Please interrupt the command within \
         next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.",
        quote(&key),
        quote(&end)
    ))?;
    sleep(PAUSE).await;
    Ok(())
}

/// Returns the request of a `del` with these arguments.
pub(super) fn delete_request(arguments: &Arguments) -> Result<DeleteRangeRequest, Error> {
    let Arguments { flags, words, .. } = arguments;
    let (has_prefix, has_from_key) = (flags.bool("prefix"), flags.bool("from-key"));
    let Some(key) = arguments.bytes(0).map(Bytes::from).filter(|_| words.len() <= 2) else {
        return Err(Error::bad_arguments(
            "del command needs one argument as key and an optional argument as range_end",
        ));
    };
    if has_prefix && has_from_key {
        return Err(Error::bad_arguments(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ));
    }
    let range_end = arguments.bytes(1).map(Bytes::from);
    if range_end.is_some() && (has_prefix || has_from_key) {
        return Err(Error::bad_arguments(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        ));
    }
    let (key, range_end) = match (has_prefix, has_from_key) {
        (true, _) => key_range::with_prefix(key),
        (_, true) => key_range::from_key(key),
        _ => (key, range_end.unwrap_or_default()),
    };
    Ok(DeleteRangeRequest { key, range_end, prev_kv: flags.bool("prev-kv") })
}
