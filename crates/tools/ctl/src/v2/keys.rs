//! The commands that read and write keys.

use http::Method;
use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::V2Node;
use pintle_v2store::MAX_FORM_LEN;

use super::client::{Client, KeysReply};
use super::{failed, reply};
use crate::commands::Command;
use crate::{Context, Error};

const TTL: Flag = flag("ttl", FlagKind::Int, "", "delete it after this many seconds; 0 keeps it");
const SORT: Flag = flag("sort", FlagKind::Bool, "", "sort by key");
const QUORUM: Flag =
    flag("quorum", FlagKind::Bool, "", "have a quorum confirm that the result is current")
        .letter('q');

pub(super) const MK: Command = Command {
    usage: "mk <key> <value>",
    short: "Creates a key; fails if it exists",
    flags: &[
        flag(
            "in-order",
            FlagKind::Bool,
            "",
            "treat <key> as a directory, and name the new key with a rising number",
        ),
        TTL,
    ],
    run: Some(|context| Box::pin(mk(context))),
    ..Command::EMPTY
};

pub(super) const MKDIR: Command = Command {
    usage: "mkdir <key>",
    short: "Creates a directory; fails if it exists",
    flags: &[TTL],
    run: Some(|context| Box::pin(write_dir(context, &[("prevExist", "false")]))),
    ..Command::EMPTY
};

pub(super) const RM: Command = Command {
    usage: "rm <key>",
    short: "Deletes a key; directories need --dir or --recursive",
    flags: &[
        flag("dir", FlagKind::Bool, "", "also accept an empty directory"),
        flag(
            "recursive",
            FlagKind::Bool,
            "",
            "also accept a directory, and delete everything in it",
        )
        .letter('r'),
        flag("with-value", FlagKind::Text, "", "only if the key has this value"),
        flag("with-index", FlagKind::Int, "", "only if the key was last changed at this index"),
    ],
    run: Some(|context| Box::pin(rm(context))),
    ..Command::EMPTY
};

pub(super) const RMDIR: Command = Command {
    usage: "rmdir <key>",
    short: "Deletes an empty directory or a key",
    run: Some(|context| Box::pin(remove(context, &[("dir", "true")]))),
    ..Command::EMPTY
};

pub(super) const GET: Command = Command {
    usage: "get <key>",
    short: "Prints a key's value",
    flags: &[SORT, QUORUM],
    run: Some(|context| Box::pin(get(context))),
    ..Command::EMPTY
};

pub(super) const LS: Command = Command {
    usage: "ls [key]",
    short: "Lists the keys in a directory",
    flags: &[
        SORT,
        flag("recursive", FlagKind::Bool, "", "also list the directories below it").letter('r'),
        flag("p", FlagKind::Bool, "", "mark directories with a final /"),
        QUORUM,
    ],
    run: Some(|context| Box::pin(ls(context))),
    ..Command::EMPTY
};

pub(super) const SET: Command = Command {
    usage: "set <key> <value>",
    short: "Writes a value to a key, which may exist or not",
    long: "Write -- in front of the key if the value begins with a dash.",
    flags: &[
        TTL,
        flag("swap-with-value", FlagKind::Text, "", "only if the key has this value"),
        flag(
            "swap-with-index",
            FlagKind::Int,
            "",
            "only if the key was last changed at this index",
        ),
    ],
    run: Some(|context| Box::pin(set(context))),
    ..Command::EMPTY
};

pub(super) const SETDIR: Command = Command {
    usage: "setdir <key>",
    short: "Creates a directory, in place of a key if there is one",
    flags: &[TTL],
    run: Some(|context| Box::pin(write_dir(context, &[]))),
    ..Command::EMPTY
};

pub(super) const UPDATE: Command = Command {
    usage: "update <key> <value>",
    short: "Changes a key's value; fails if there is no such key",
    flags: &[TTL],
    run: Some(|context| Box::pin(write(context, Method::PUT, &[("prevExist", "true")]))),
    ..Command::EMPTY
};

pub(super) const UPDATEDIR: Command = Command {
    usage: "updatedir <key> <value>",
    short: "Changes the TTL of a directory",
    flags: &[TTL],
    run: Some(|context| Box::pin(write_dir(context, &[("prevExist", "true")]))),
    ..Command::EMPTY
};

async fn mk(context: &mut Context) -> Result<(), Error> {
    match context.flags().bool("in-order") {
        true => write(context, Method::POST, &[]).await,
        false => write(context, Method::PUT, &[("prevExist", "false")]).await,
    }
}

async fn set(context: &mut Context) -> Result<(), Error> {
    let value = context.flags().text("swap-with-value").to_owned();
    let index = context.flags().int("swap-with-index").to_string();
    write(context, Method::PUT, &conditions(&value, &index)).await
}

async fn rm(context: &mut Context) -> Result<(), Error> {
    let flags = context.flags();
    let (value, index) = (flags.text("with-value").to_owned(), flags.int("with-index").to_string());
    let mut parameters = conditions(&value, &index);
    parameters.extend(
        ["dir", "recursive"].into_iter().filter(|name| flags.bool(name)).map(|name| (name, "true")),
    );
    remove(context, &parameters).await
}

/// Returns the conditions that are set, for the last value and the index of the last change.
fn conditions<'a>(value: &'a str, index: &'a str) -> Vec<(&'static str, &'a str)> {
    let value = Some(("prevValue", value)).filter(|(_, value)| !value.is_empty());
    value.into_iter().chain(Some(("prevIndex", index)).filter(|(_, index)| *index != "0")).collect()
}

async fn get(context: &mut Context) -> Result<(), Error> {
    let key = key(context)?;
    let reply = read(context, &key, &["quorum"]).await?;
    if reply.event.node.dir {
        return Err(Error::with_code(1, format!("{}: is a directory", reply.event.node.key)));
    }
    reply::print(context, &reply)
}

async fn ls(context: &mut Context) -> Result<(), Error> {
    let key = key(context).unwrap_or_default();
    let reply = read(context, &key, &["recursive", "quorum"]).await?;
    if !reply::is_simple(context) {
        return reply::print(context, &reply);
    }
    let node = &reply.event.node;
    let marks_dirs = context.flags().bool("p");
    let mut names = String::new();
    match node.dir {
        true => list_nodes(&node.nodes, marks_dirs, &mut names),
        false => names = format!("{}\n", node.key),
    }
    context.write(names.as_bytes())
}

fn list_nodes(nodes: &[V2Node], marks_dirs: bool, names: &mut String) {
    for node in nodes {
        let end = if node.dir && marks_dirs { "/" } else { "" };
        names.push_str(&format!("{}{end}\n", node.key));
        list_nodes(&node.nodes, marks_dirs, names);
    }
}

/// Reads a node. `options` are flags that are also parameters of the request.
async fn read(context: &mut Context, key: &str, options: &[&str]) -> Result<KeysReply, Error> {
    let client = Client::new(context).await?;
    let flags = context.flags();
    let options = options.iter().filter(|name| flags.bool(name)).map(|name| (*name, "true"));
    let sorted = flags.bool("sort").then_some(("sorted", "true"));
    let parameters: Vec<_> = options.chain(sorted).collect();
    client.keys(context, Method::GET, key, &parameters).await
}

/// Writes the value of a file, which is the second argument or else standard input.
async fn write(
    context: &mut Context,
    method: Method,
    parameters: &[(&str, &str)],
) -> Result<(), Error> {
    let key = key(context)?;
    let client = Client::new(context).await?;
    let value = match context.arguments().text(1) {
        Some(value) => value.into_owned(),
        None => read_value(context).await?,
    };
    if value.is_empty() && context.arguments().words.len() < 2 {
        return Err(failed(1, "value required"));
    }
    let ttl = context.flags().int("ttl").to_string();
    let parameters = [&[("value", &*value)][..], parameters, &ttl_parameter(&ttl)].concat();
    let reply = client.keys(context, method, &key, &parameters).await?;
    reply::print(context, &reply)
}

/// Reads all of standard input. The JSON replies of the v2 API cannot hold other bytes than UTF-8.
async fn read_value(context: &mut Context) -> Result<String, Error> {
    let input = context.read_to_end(MAX_FORM_LEN).await?.ok_or_else(|| {
        failed(1, format!("standard input has more than the {MAX_FORM_LEN} bytes of a v2 request"))
    })?;
    String::from_utf8(input).map_err(|error| {
        let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
        let line = valid.filter(|byte| **byte == b'\n').count() + 1;
        let problem = "a v2 value must be UTF-8; convert it, or encode it with base64";
        failed(1, format!("standard input, line {line}: {problem}"))
    })
}

async fn write_dir(context: &mut Context, parameters: &[(&str, &str)]) -> Result<(), Error> {
    let key = key(context)?;
    let client = Client::new(context).await?;
    let ttl = context.flags().int("ttl").to_string();
    let parameters = [&[("dir", "true")][..], parameters, &ttl_parameter(&ttl)].concat();
    let reply = client.keys(context, Method::PUT, &key, &parameters).await?;
    match reply::is_simple(context) {
        true => Ok(()),
        false => reply::print(context, &reply),
    }
}

async fn remove(context: &mut Context, parameters: &[(&str, &str)]) -> Result<(), Error> {
    let key = key(context)?;
    let client = Client::new(context).await?;
    let reply = client.keys(context, Method::DELETE, &key, parameters).await?;
    match reply.event.node.dir && reply::is_simple(context) {
        true => Ok(()),
        false => reply::print(context, &reply),
    }
}

/// Returns the parameter for a TTL, unless it is zero or negative.
fn ttl_parameter(ttl: &str) -> Vec<(&'static str, &str)> {
    let is_set = ttl != "0" && !ttl.starts_with('-');
    is_set.then_some(("ttl", ttl)).into_iter().collect()
}

/// Returns the first argument. Bytes that are not UTF-8 are escaped; the client restores them.
pub(super) fn key(context: &Context) -> Result<String, Error> {
    let key = context.arguments().bytes(0).ok_or_else(|| failed(1, "key required"))?;
    Ok(pintle_proto::byte_text::escape(&key).into_owned())
}
