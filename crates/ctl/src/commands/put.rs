use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_cli::{FlagKind, flag};
use pintle_proto::etcdserverpb::PutRequest;

use super::{Command, KEY_VALUE};
use crate::go_number::parse_int;
use crate::input::too_large;
use crate::{Context, Error};

/// `put`.
pub(super) const COMMAND: Command = Command {
    usage: "put [options] <key> <value>",
    short: "Writes a value to a key",
    long: "Writes a value to a key. Without <value>, all of standard input is the value.\n\
           Write -- in front of a key or value that begins with a dash.",
    group: KEY_VALUE,
    flags: &[
        flag("ignore-lease", FlagKind::Bool, "", "keep the lease of the key, which must exist"),
        flag("ignore-value", FlagKind::Bool, "", "keep the value of the key, which must exist"),
        flag(
            "lease",
            FlagKind::Text,
            "0",
            "delete the key when the lease with this hexadecimal ID ends",
        ),
        flag("prev-kv", FlagKind::Bool, "", "also print the value that was replaced"),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments().clone();
    if context.is_pintle && arguments.words.len() > 2 {
        let example = "pintle put motd \"hello world\"";
        return Err(Error::bad_arguments(format!(
            "put takes a key and one value. Quote a value with spaces: {example}"
        )));
    }
    let reads_input = arguments.words.len() == 1 && !arguments.flags.bool("ignore-value");
    let input = match reads_input {
        true => {
            let limit = context.max_request_bytes()?;
            context.read_to_end(limit).await?.ok_or_else(|| too_large("standard input", limit))?
        }
        false => Vec::new(),
    };
    let request = put_request(&arguments, input)?;
    let client = context.client().await?;
    let reply = client.write(&request).await?;
    context.print(&reply).await
}

/// Returns the request of a `put` with these arguments. `input` is the value if they have none.
pub(super) fn put_request(arguments: &Arguments, input: Vec<u8>) -> Result<PutRequest, Error> {
    let Arguments { flags, words, .. } = arguments;
    let usage =
        || Error::bad_arguments("put command needs 1 argument and input from stdin or 2 arguments");
    let key = arguments.bytes(0).map(Bytes::from).ok_or_else(usage)?;
    let ignore_value = flags.bool("ignore-value");
    let value = match arguments.bytes(1) {
        _ if ignore_value && words.len() > 1 => {
            return Err(Error::bad_arguments(
                "put command needs only 1 argument when 'ignore-value' is set",
            ));
        }
        Some(value) => value,
        None if ignore_value => Vec::new(),
        None if input.is_empty() => return Err(usage()),
        None => input,
    };
    let lease = parse_int(flags.text("lease"), 16).map_err(|reason| {
        Error::bad_arguments(format!("bad lease ID ({reason}), expecting ID in Hex"))
    })?;
    Ok(PutRequest {
        key,
        value: value.into(),
        lease,
        prev_kv: flags.bool("prev-kv"),
        ignore_value,
        ignore_lease: flags.bool("ignore-lease"),
    })
}
