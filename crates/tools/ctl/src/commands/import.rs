//! `import`: puts the keys of a file.
//!
//! The guarantee: it writes nothing before it has checked the whole file, and changes no key that
//! exists unless it is told to. It writes no key that is as in the file already, so it can be
//! repeated after any interruption.
//!
//! It needs 16 bytes of memory per key, and never gives the key of a lock or an election its lease.
//! If the cluster refuses a key, some later keys may be written already. A dry run cannot predict
//! that.

mod batch;
mod checked_file;

use futures_util::StreamExt as _;
use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::KeyWriter;
use pintle_print::Format;
use pintle_print::json::Object;
use pintle_print::progress::{Progress, Unit};
use pintle_print::text::quote;

use self::batch::{Importer, LeaseRule, Outcome};
use self::checked_file::{CheckedFile, Selection};
use super::export::prefix_flag;
use super::{Command, KEY_VALUE, refuse_with, without_last};
use crate::key_file::{Encoding, ReadOptions};
use crate::{Context, Error};

const FLAGS: &[Flag] = &[
    flag("dest-prefix", FlagKind::Path, "", "replaces --prefix, or the prefix of the export"),
    flag("dry-run", FlagKind::Bool, "", "only list what would change"),
    flag(
        "encoding",
        FlagKind::Text,
        "",
        "of a list that you made: text, base64, or consul if only the values are base64",
    )
    .values(&["text", "base64", "consul"]),
    flag("keep-existing", FlagKind::Bool, "", "keys with another value are no error"),
    flag("leases", FlagKind::Text, "skip", "keys with a lease: skip, keep (if it exists) or drop")
        .values(&["skip", "keep", "drop"]),
    flag("overwrite", FlagKind::Bool, "", "replace keys that exist with another value"),
    flag("prefix", FlagKind::Path, "", "import only the keys that begin with this"),
    flag("map", FlagKind::Bool, "", "the file is a map in JSON or YAML; nested maps become paths"),
];

/// `import`.
pub(super) const COMMAND: Command = Command {
    usage: "import [options] <file>",
    short: "Puts the keys of a file of export, get -w json or consul kv export",
    long: "Checks the whole file, and then puts its keys. The file - is standard input.\n\
           Keys that exist with another value are listed and stay, unless you use --overwrite.\n\
           After an interruption, run the same command again.",
    group: KEY_VALUE,
    flags: without_last(FLAGS, 1),
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

/// `import` under the name `pintle`.
pub(super) const OWN_COMMAND: Command = Command {
    short: "Puts the keys of a JSON or YAML map, or of a file of export or consul kv export",
    flags: FLAGS,
    ..COMMAND
};

/// The number of keys with each [`Outcome`].
type Counts = [u64; 5];

async fn run(context: &mut Context) -> Result<(), Error> {
    let (arguments, flags) = (context.arguments(), context.flags());
    let path = arguments.bytes(0).filter(|_| arguments.words.len() == 1);
    let path =
        path.ok_or_else(|| Error::bad_arguments("import needs one argument: the file, or -"))?;
    let [is_dry_run, overwrites, keeps_existing] =
        ["dry-run", "overwrite", "keep-existing"].map(|it| flags.bool(it));
    if overwrites && keeps_existing {
        return Err(Error::bad_arguments("--overwrite and --keep-existing exclude each other"));
    }
    refuse_with(flags, "map", &["encoding", "leases"])?;
    let is_map = context.is_pintle && flags.bool("map");
    let leases = LeaseRule::parse(flags.text("leases"))?;
    let encoding = parse_encoding(flags.text("encoding"))?;
    let is_json = match context.style().await?.format {
        Format::Simple => false,
        Format::Json => true,
        other => return Err(Error::bad_feature(format!("{other} not supported as output format"))),
    };
    let (prefix, dest_prefix) =
        (prefix_flag(context, "prefix")?, prefix_flag(context, "dest-prefix")?);
    let (client, max_request_bytes) = context.client_for_bulk().await?;
    let options = ReadOptions { is_map, encoding, max_request_bytes };
    let mut file = CheckedFile::read(&path, options, Selection { prefix, dest_prefix })?;
    file.notes(leases).into_iter().try_for_each(|note| context.write_error_line(note))?;
    let writer = KeyWriter::new(client, is_dry_run);
    let importer = Importer { writer, lease_rule: leases, overwrites, is_dry_run };
    let counts = import_all(context, &importer, &mut file, !is_json).await?;
    context.write(summary(counts, is_dry_run, is_json).as_bytes())?;
    match counts[Outcome::Differs as usize] {
        count if count > 0 && !is_dry_run && !keeps_existing => Err(Error::failed(format!(
            "{count} keys exist with another value or lease, and were not changed: use --overwrite \
             or --keep-existing"
        ))),
        _ => Ok(()),
    }
}

fn parse_encoding(name: &str) -> Result<Option<Encoding>, Error> {
    match Encoding::parse(name) {
        None if !name.is_empty() => Err(Error::bad_arguments(format!(
            "--encoding must be text, base64 or consul, not {name:?}"
        ))),
        encoding => Ok(encoding),
    }
}

async fn import_all(
    context: &mut Context,
    importer: &Importer,
    file: &mut CheckedFile,
    lists_keys: bool,
) -> Result<Counts, Error> {
    let label = if importer.is_dry_run { "Comparing keys" } else { "Importing keys" };
    let (progress, mut counts) =
        (Progress::new(label, Unit::Items, Some(file.keys)), Counts::default());
    let batches = std::iter::from_fn(|| file.next_batch().transpose());
    let mut results =
        KeyWriter::run_batches(batches.map(async |batch| importer.import(batch?).await));
    while let Some(outcomes) = results.next().await {
        let mut lines = String::new();
        for (key, outcome) in outcomes? {
            counts[outcome as usize] += 1;
            let action = match outcome {
                Outcome::Created if importer.is_dry_run => "create",
                Outcome::Overwritten if importer.is_dry_run => "overwrite",
                Outcome::Skipped => "skip",
                Outcome::Differs => "differs",
                _ => continue,
            };
            lines += &format!("{action} {}\n", quote(&key));
        }
        if lists_keys && !lines.is_empty() {
            progress.hide_during(|| context.write(lines.as_bytes()))?;
        }
        progress.set(counts.iter().sum());
    }
    Ok(counts)
}

fn summary(counts: Counts, is_dry_run: bool, is_json: bool) -> String {
    if is_json {
        let fields =
            ["created", "overwritten", "unchanged", "different", "skipped"].into_iter().zip(counts);
        let object = Object::new().bool("dry_run", is_dry_run);
        return fields.fold(object, |object, (name, count)| object.number(name, count)).line();
    }
    let [created, overwritten, unchanged, different, skipped] = counts;
    let (create, overwrite) =
        if is_dry_run { ("Would create", "overwrite") } else { ("Created", "overwrote") };
    format!(
        "{create} {created} keys and {overwrite} {overwritten}. Not written: {unchanged} that are \
         equal, {different} that differ, {skipped} because of their lease.\n"
    )
}
