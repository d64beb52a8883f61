use std::path::{Path, PathBuf};

use pintle_cli::{FlagKind, flag};
use pintle_print::Format;

use super::{Command, Context, Failure, print_lines};
use crate::dump_db;

pub(super) const COMMAND: Command = Command {
    usage: "dump-db <subcommand>",
    short: "Prints the content of a db file as text, like etcd-dump-db",
    commands: &[
        Command {
            usage: "list-bucket <data dir or db file>",
            short: "Prints the name of each bucket",
            run: Some(list_bucket),
            ..Command::EMPTY
        },
        Command {
            usage: "iterate-bucket <data dir or db file> <bucket>",
            short: "Prints the records of a bucket, the last one first",
            flags: &[
                flag(
                    "decode",
                    FlagKind::Bool,
                    "",
                    "show the fields of records instead of their bytes",
                ),
                flag(
                    "limit",
                    FlagKind::Uint(64),
                    "",
                    "print at most this many records; 0 prints all",
                ),
            ],
            run: Some(iterate_bucket),
            ..Command::EMPTY
        },
        Command {
            usage: "scan-keys <data dir or db file> <start revision>",
            short: "Lists all changes of keys from a revision on, also of damaged files",
            run: Some(scan_keys),
            ..Command::EMPTY
        },
        Command {
            usage: "kubernetes <data dir or db file> <key prefix>",
            short: "Prints the current objects of Kubernetes as YAML",
            run: Some(kubernetes),
            ..Command::EMPTY
        },
        Command {
            usage: "hash <data dir or db file>",
            short: "Prints a checksum of all buckets",
            run: Some(hash),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

fn list_bucket(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path] = words(context, ["data dir or db file"])?;
    let db = find_db(context, &path)?;
    print_lines(context.output, |out| dump_db::list_buckets(&context.opener, &db, out))
}

fn iterate_bucket(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path, bucket] = words(context, ["data dir or db file", "bucket"])?;
    let db = find_db(context, &path)?;
    let flags = &context.arguments.flags;
    let options = (flags.uint("limit"), flags.bool("decode"));
    let bucket = bucket.to_string_lossy();
    print_lines(context.output, |out| {
        dump_db::iterate_bucket(&context.opener, &db, &bucket, options, out)
    })
}

fn scan_keys(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path, revision] = words(context, ["data dir or db file", "start revision"])?;
    let db = find_db(context, &path)?;
    let revision = revision.to_string_lossy();
    let start = pintle_goformat::parse_int(&revision)
        .map_err(|_| Failure::failed(format!("{revision:?} is not a revision")))?;
    print_lines(context.output, |out| dump_db::scan_keys(&*context.opener.disk, &db, start, out))
}

fn kubernetes(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path, prefix] = words(context, ["data dir or db file", "key prefix"])?;
    let db = find_db(context, &path)?;
    let prefix = prefix.as_os_str().as_encoded_bytes();
    let format = match context.style()?.format {
        Format::Json => pintle_print::kubernetes::json_line,
        _ => pintle_print::kubernetes::document,
    };
    print_lines(context.output, |out| {
        dump_db::print_objects(&context.opener, &db, prefix, format, out)
    })
}

fn hash(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path] = words(context, ["data dir or db file"])?;
    let db = find_db(context, &path)?;
    let hash = dump_db::hash_db(&context.opener, &db)?;
    Ok(writeln!(context.output, "db path: {}\nHash: {hash}", db.display())?)
}

/// Returns the arguments, of which there must be as many as names.
fn words<const N: usize>(context: &Context<'_>, names: [&str; N]) -> Result<[PathBuf; N], Failure> {
    let words: Vec<_> = context.arguments.words.iter().map(PathBuf::from).collect();
    let found = words.len();
    words.try_into().map_err(|_| {
        let names = names.join(" and ");
        Failure::failed(format!("Must provide {N} argument(s), {names} (got {found})"))
    })
}

/// Returns the path of the db file, which must exist.
fn find_db(context: &Context<'_>, path: &Path) -> Result<PathBuf, Failure> {
    let db = dump_db::find_db(&*context.opener.disk, path);
    context.opener.check_exists(&db)?;
    Ok(db)
}
