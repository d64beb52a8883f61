use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::{ClusterClient, Error as CallError, has_revision};
use pintle_print::text::quote;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, PutResponse, RequestOp, TxnRequest,
};

use super::{Command, KEY_VALUE, refuse_with, without_last};
use crate::go_number::parse_int;
use crate::input::too_large;
use crate::{Context, Error};

const FLAGS: &[Flag] = &[
    flag("ignore-lease", FlagKind::Bool, "", "keep the lease of the key, which must exist"),
    flag("ignore-value", FlagKind::Bool, "", "keep the value of the key, which must exist"),
    flag(
        "lease",
        FlagKind::Text,
        "0",
        "delete the key when the lease with this hexadecimal ID ends",
    ),
    flag("prev-kv", FlagKind::Bool, "", "also print the value that was replaced"),
    flag("if-absent", FlagKind::Bool, "", "write nothing and exit with 7 if the key exists"),
    flag("ttl", FlagKind::Seconds, "", "delete the key after this time, such as 30s or 2h"),
];

/// `put`.
pub(super) const COMMAND: Command = Command {
    usage: "put [options] <key> <value>",
    short: "Writes a value to a key",
    long: "Writes a value to a key. Without <value>, all of standard input is the value.\n\
           Write -- in front of a key or value that begins with a dash.",
    group: KEY_VALUE,
    flags: without_last(FLAGS, 2),
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// `put` under the name `pintle`.
pub(super) const OWN_COMMAND: Command =
    Command { flags: FLAGS, run: Some(|context| Box::pin(run_own(context))), ..COMMAND };

async fn run(context: &mut Context) -> Result<(), Error> {
    let request = read_request(context).await?;
    let reply = context.client().await?.write(&request).await?;
    context.print(&reply).await
}

async fn run_own(context: &mut Context) -> Result<(), Error> {
    let flags = context.flags();
    if context.arguments().words.len() > 2 {
        let example = "pintle put motd \"hello world\"";
        return Err(Error::bad_arguments(format!(
            "put takes a key and one value. Quote a value with spaces: {example}"
        )));
    }
    refuse_with(flags, "ttl", &["lease", "ignore-lease"])?;
    refuse_with(flags, "if-absent", &["ignore-value", "ignore-lease"])?;
    let (ttl, if_absent) = (flags.int("ttl"), flags.bool("if-absent"));
    if flags.is_given("ttl") && ttl <= 0 {
        return Err(Error::bad_arguments("--ttl must be above 0, such as 30s"));
    }
    let mut request = read_request(context).await?;
    // A format without this output must fail before anything is written.
    context.style().await?.print(&PutResponse::default())?;
    let client = context.client().await?;
    if ttl > 0 {
        // It may be repeated: an unused lease ends by itself.
        request.lease = client.read(&LeaseGrantRequest { ttl, id: 0 }).await?.id;
    }
    let written = match if_absent {
        true => put_if(&client, request.clone(), 0).await,
        false => client.write(&request).await.map(Some),
    };
    // After any other error the key may be there, and the end of its lease would delete it.
    let is_refused = matches!(
        written,
        Ok(None)
            | Err(CallError::Status {
                code: Code::PermissionDenied | Code::InvalidArgument | Code::ResourceExhausted,
                ..
            })
    );
    if ttl > 0 && is_refused {
        // If this fails, the lease still ends by itself.
        let _ = client.read(&LeaseRevokeRequest { id: request.lease }).await;
    }
    let exists = || Error::key_condition(format!("the key {} exists", quote(&request.key)));
    context.print(&written?.ok_or_else(exists)?).await
}

/// Puts a key if its last change has this revision, or for 0 if it is missing.
pub(super) async fn put_if(
    client: &ClusterClient,
    put: PutRequest,
    revision: i64,
) -> Result<Option<PutResponse>, CallError> {
    let compare = vec![has_revision(put.key.clone(), revision)];
    let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
    let reply = client.write(&TxnRequest { compare, success, failure: Vec::new() }).await?;
    Ok(reply.succeeded.then_some(PutResponse { header: reply.header, prev_kv: None }))
}

/// Returns the request of the command. It may take its value from standard input.
async fn read_request(context: &mut Context) -> Result<PutRequest, Error> {
    let arguments = context.arguments().clone();
    let reads_input = arguments.words.len() == 1 && !arguments.flags.bool("ignore-value");
    let input = match reads_input {
        true => {
            let limit = context.max_request_bytes()?;
            context.read_to_end(limit).await?.ok_or_else(|| too_large("standard input", limit))?
        }
        false => Vec::new(),
    };
    if context.is_pintle && reads_input && input.is_empty() {
        let text = "standard input is empty. To store an empty value, write: pintle put KEY ''";
        return Err(Error::bad_arguments(text));
    }
    put_request(&arguments, input)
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
