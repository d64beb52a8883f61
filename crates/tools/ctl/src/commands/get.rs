use std::io::IsTerminal as _;

use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_cli::{Flag, FlagKind, Flags, did_you_mean, flag};
use pintle_client::ClusterClient;
use pintle_print::Format;
use pintle_print::kv::Values;
use pintle_print::text::quote;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};
use pintle_proto::{key_range, rpc};
use tokio::time::{Instant, timeout_at};

use super::{Command, KEY_VALUE, refuse_with, without_last};
use crate::{Context, Error};

const ORDERS: [&str; 2] = ["ASCEND", "DESCEND"];
const SORT_TARGETS: [&str; 5] = ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"];

const FLAGS: &[Flag] = &[
    flag(
        "consistency",
        FlagKind::Text,
        "l",
        "l: confirmed by a quorum; s: from the member alone, possibly outdated",
    )
    .values(&["l", "s"]),
    flag(
        "count-only",
        FlagKind::Bool,
        "",
        "print the number of keys instead of the keys; needs -w fields",
    ),
    flag("from-key", FlagKind::Bool, "", "read <key> and every key that sorts after it"),
    flag("keys-only", FlagKind::Bool, "", "leave out the values"),
    flag("limit", FlagKind::Int, "", "return at most this many keys; 0 returns all"),
    flag("max-create-rev", FlagKind::Int, "", "leave out keys created after this revision"),
    flag("max-mod-rev", FlagKind::Int, "", "leave out keys last changed after this revision"),
    flag("min-create-rev", FlagKind::Int, "", "leave out keys created before this revision"),
    flag("min-mod-rev", FlagKind::Int, "", "leave out keys last changed before this revision"),
    flag("order", FlagKind::Text, "", "sort direction: ASCEND, unless DESCEND is given")
        .values(&ORDERS),
    flag("prefix", FlagKind::Bool, "", "read every key that begins with <key>"),
    flag("print-value-only", FlagKind::Bool, "", "leave out the keys; applies to -w simple"),
    flag(
        "rev",
        FlagKind::Int,
        "",
        "read the keys as they were at this revision; 0 is the current one",
    ),
    flag("sort-by", FlagKind::Text, "", "field to sort by: KEY, VALUE, VERSION, CREATE or MODIFY")
        .values(&SORT_TARGETS),
    flag("stream", FlagKind::Bool, "", "receive the keys in parts; -w simple prints each part"),
    flag(
        "raw",
        FlagKind::Bool,
        "",
        "print only the bytes of one value; exit with 7 without the key",
    ),
];

/// `get`.
pub(super) const COMMAND: Command = Command {
    usage: "get [options] <key> [range_end]",
    short: "Reads one key, or all from <key> up to but not including range_end",
    group: KEY_VALUE,
    flags: without_last(FLAGS, 1),
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// `get` under the name `pintle`.
pub(super) const OWN_COMMAND: Command =
    Command { flags: FLAGS, run: Some(|context| Box::pin(run_own(context))), ..COMMAND };

async fn run_own(context: &mut Context) -> Result<(), Error> {
    if !context.flags().bool("raw") {
        return run(context).await;
    }
    let others = ["prefix", "from-key", "keys-only", "count-only", "write-out", "hex", "decode"];
    refuse_with(context.flags(), "raw", &others)?;
    let request = range_request(context.arguments())?;
    if !request.range_end.is_empty() {
        return Err(Error::bad_arguments("--raw prints one value: give one key"));
    }
    let client = context.client().await?;
    let Some(kv) = client.read(&request).await?.kvs.pop() else {
        suggest_prefix(context, &client, &request).await?;
        return Err(Error::key_condition(format!("there is no key {}", quote(&request.key))));
    };
    context.write(&kv.value)
}

/// Tells a person who has found nothing whether other keys begin with the key.
async fn suggest_prefix(
    context: &mut Context,
    client: &ClusterClient,
    request: &RangeRequest,
) -> Result<(), Error> {
    if !context.is_pintle || !std::io::stdout().is_terminal() || !request.range_end.is_empty() {
        return Ok(());
    }
    let (key, range_end) = key_range::with_prefix(request.key.clone());
    let key = key_range::key_after(&key);
    let below = RangeRequest { key, range_end, count_only: true, ..request.clone() };
    // The user may lack the permission.
    let begin = match client.read(&below).await.map_or(0, |reply| reply.count) {
        0 => return Ok(()),
        1 => "1 key begins".to_owned(),
        count => format!("{count} keys begin"),
    };
    let key = quote(&request.key);
    context.write_error_line(format_args!("{begin} with {key}: add --prefix, or use `pintle ls`."))
}

async fn run(context: &mut Context) -> Result<(), Error> {
    let request = range_request(context.arguments())?;
    let client = context.client().await?;
    if !context.flags().bool("stream") {
        let reply = client.read(&request).await?;
        print(context, &reply).await?;
        if reply.count == 0 {
            suggest_prefix(context, &client, &request).await?;
        }
        return Ok(());
    }
    // The other formats begin with the header, which comes with the last part.
    let prints_parts = context.style().await?.format == Format::Simple;
    let (mut deadline, mut reply) = (context.deadline(), RangeResponse::default());
    let mut stream = within(deadline, client.stream(rpc::RANGE_STREAM)).await?;
    stream.send_last(&request)?;
    while let Some(part) = within(deadline, stream.next()).await? {
        append(&mut reply, part.range_response.unwrap_or_default());
        if prints_parts {
            // The time for the output does not count against --command-timeout.
            let start = Instant::now();
            print(context, &std::mem::take(&mut reply)).await?;
            deadline += start.elapsed();
        }
    }
    print(context, &reply).await
}

async fn within<T>(
    deadline: Instant,
    call: impl Future<Output = Result<T, pintle_client::Error>>,
) -> Result<T, pintle_client::Error> {
    timeout_at(deadline, call).await.unwrap_or(Err(pintle_client::Error::Timeout))
}

async fn print(context: &mut Context, reply: &RangeResponse) -> Result<(), Error> {
    let format = context.style().await?.format;
    if context.flags().bool("count-only") && format != Format::Fields {
        return Err(Error::bad_arguments("--count-only is only for `--write-out=fields`"));
    }
    if !context.flags().bool("print-value-only") {
        return context.print(reply).await;
    }
    if format != Format::Simple {
        return Err(Error::bad_arguments("print-value-only is only for `--write-out=simple`"));
    }
    context.print(&Values(reply)).await
}

/// Adds a part of a streamed reply.
fn append(reply: &mut RangeResponse, part: RangeResponse) {
    reply.kvs.extend(part.kvs);
    reply.header = part.header.or(reply.header);
    reply.more |= part.more;
    reply.count = reply.count.max(part.count);
}

/// Returns the request of a `get` with these arguments.
pub(super) fn range_request(arguments: &Arguments) -> Result<RangeRequest, Error> {
    let Arguments { flags, .. } = arguments;
    let (has_prefix, has_from_key) = (flags.bool("prefix"), flags.bool("from-key"));
    let Some(key) = arguments.bytes(0).map(Bytes::from) else {
        return Err(Error::bad_arguments(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    };
    if has_prefix && has_from_key {
        return Err(both("--prefix", "--from-key"));
    }
    if flags.bool("keys-only") && flags.bool("count-only") {
        return Err(both("--keys-only", "--count-only"));
    }
    let serializable = is_serializable(flags.text("consistency"))?;
    let range_end = arguments.bytes(1).map(Bytes::from);
    if range_end.is_some() && (has_prefix || has_from_key) {
        return Err(Error::bad_arguments(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        ));
    }
    let (sort_order, sort_target) = sorting(flags)?;
    let (key, range_end) = match (has_prefix, has_from_key) {
        (true, _) => key_range::with_prefix(key),
        (_, true) => key_range::from_key(key),
        _ => (key, range_end.unwrap_or_default()),
    };
    let (min_create_revision, max_create_revision) = bounds(flags, "create-rev", "CreateRev")?;
    let (min_mod_revision, max_mod_revision) = bounds(flags, "mod-rev", "ModRev")?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: flags.int("limit"),
        revision: flags.int("rev").max(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: flags.bool("keys-only"),
        count_only: flags.bool("count-only"),
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

fn both(one: &str, other: &str) -> Error {
    Error::bad_arguments(format!(
        "`{one}` and `{other}` cannot be set at the same time, choose one"
    ))
}

/// Returns whether `--consistency` asks for a serializable read.
pub(super) fn is_serializable(consistency: &str) -> Result<bool, Error> {
    match consistency {
        "s" => Ok(true),
        "l" => Ok(false),
        _ => Err(Error::bad_feature(format!("unknown consistency flag {consistency:?}"))),
    }
}

fn sorting(flags: &Flags) -> Result<(SortOrder, SortTarget), Error> {
    let (order, target) = (flags.text("order"), flags.text("sort-by"));
    let sort_order = match order.to_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" => SortOrder::None,
        _ => {
            let similar = did_you_mean(order, ORDERS.into_iter());
            return Err(Error::bad_feature(format!("bad sort order {order}{similar}")));
        }
    };
    let sort_target = match target.to_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => {
            let similar = did_you_mean(target, SORT_TARGETS.into_iter());
            return Err(Error::bad_feature(format!("bad sort target {target}{similar}")));
        }
    };
    // Replies are in the order of keys anyway. With an order, the server would first read all keys.
    match (sort_order, sort_target) {
        (SortOrder::Ascend, SortTarget::Key) => Ok((SortOrder::None, SortTarget::Key)),
        sorting => Ok(sorting),
    }
}

/// Returns the revisions of `--min-FLAG` and `--max-FLAG`; 0 for none.
fn bounds(flags: &Flags, flag: &str, shown: &str) -> Result<(i64, i64), Error> {
    let min = flags.int(&format!("min-{flag}"));
    let max = flags.int(&format!("max-{flag}"));
    if max > 0 && min > max {
        let text = format!("getMin{shown}(={min}) > getMax{shown}(={max})");
        return Err(Error::bad_feature(text));
    }
    Ok((min.max(0), max.max(0)))
}
