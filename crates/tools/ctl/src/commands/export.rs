//! `export`: the keys of a prefix at one revision, as JSON lines.

use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use pintle_cli::{FlagKind, flag};
use pintle_client::{Error as CallError, PageReader};
use pintle_print::progress::{Progress, Unit};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};
use pintle_proto::key_range;
use pintle_utl::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG};

use super::history::{FROM_BACKUP, check_time_flag, with_backup};
use super::{Command, KEY_VALUE};
use crate::key_file::Line;
use crate::{Context, Error};

/// The output is written in parts of this size.
const OUTPUT_BYTES: usize = 4 << 20;

/// `export`.
pub(super) const COMMAND: Command = Command {
    usage: "export --prefix <prefix> [options]",
    short: "Writes the keys of a prefix to standard output, for import",
    long: "Writes the keys of a prefix at one revision to standard output, as JSON lines.\n\
           With --from-backup, it reads a backup instead, and needs no cluster.",
    group: KEY_VALUE,
    flags: &[
        BACKUP_KEY_FLAG,
        FROM_BACKUP,
        flag("prefix", FlagKind::Path, "", "beginning of the keys; '' stands for all keys"),
        flag("rev", FlagKind::Uint(63), "0", "revision to export; 0 is the newest"),
        BACKUP_RUN_FLAG,
        flag("to-time", FlagKind::Text, "", "time in the backup to export"),
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

/// Returns the value of a flag that names a prefix, if it was given.
pub(super) fn prefix_flag(context: &Context, name: &str) -> Result<Option<Bytes>, Error> {
    let flags = context.flags();
    let value = flags.path(name);
    // An empty variable of the shell makes the next flag the value, which may be --dry-run.
    if value.as_bytes().starts_with(b"--") {
        return Err(Error::bad_arguments(format!(
            "--{name} needs a prefix, but {value:?} follows it"
        )));
    }
    Ok(flags.is_given(name).then(|| Bytes::copy_from_slice(value.as_bytes())))
}

async fn run(context: &mut Context) -> Result<(), Error> {
    let prefix = prefix_flag(context, "prefix")?.filter(|_| context.arguments().words.is_empty());
    let prefix = prefix.ok_or_else(|| {
        Error::bad_arguments("write export --prefix PREFIX > FILE, or --prefix '' for all keys")
    })?;
    let flags = context.flags();
    let (revision, time) = (flags.uint("rev") as i64, flags.text("to-time").to_owned());
    let has_backup = !flags.text("from-backup").is_empty();
    check_time_flag(context)?;
    let mut pages = PageReader::default();
    if has_backup {
        let state =
            with_backup(context, move |it, run| it.read_state(revision, &time, run)).await?;
        state.meaning.iter().try_for_each(|meaning| context.write_error_line(meaning))?;
        let read = async |range: &RangeRequest| {
            let page = state.range(&pages.request(range)).inspect(|page| pages.adapt(range, page));
            page.map_err(|error| Error::failed(error.to_string()))
        };
        return write_pages(context, prefix, revision, read).await;
    }
    let (client, _) = context.client_for_bulk().await?;
    let read = async |range: &RangeRequest| match pages.read(&client, range).await {
        Err(CallError::Status { code: Code::OutOfRange, message }) => {
            let remedy = "export the newest revision, or use --from-backup URL";
            Err(Error::failed(format!("{message}: {remedy}")))
        }
        page => Ok(page?),
    };
    write_pages(context, prefix, revision, read).await
}

async fn write_pages(
    context: &mut Context,
    prefix: Bytes,
    revision: i64,
    mut read: impl AsyncFnMut(&RangeRequest) -> Result<RangeResponse, Error>,
) -> Result<(), Error> {
    let (key, range_end) = key_range::with_prefix(prefix.clone());
    let mut page = RangeRequest { key, range_end, revision, ..Default::default() };
    let mut reply = read(&page).await?;
    if revision == 0 {
        page.revision = reply.header.unwrap_or_default().revision;
    }
    let (count, mut written, mut leased) = (reply.count.unsigned_abs(), 0, 0);
    let cluster_id = reply.header.map(|header| header.cluster_id);
    let progress = Progress::new("Exporting keys", Unit::Items, Some(count));
    let mut text = Line::header(&prefix, page.revision).encode();
    loop {
        for kv in &reply.kvs {
            leased += u64::from(kv.lease != 0);
            text.extend(Line::of_key(kv).encode());
            if text.len() >= OUTPUT_BYTES {
                progress.hide_during(|| context.write(&std::mem::take(&mut text)))?;
            }
        }
        written += reply.kvs.len() as u64;
        if reply.header.map(|it| it.cluster_id) != cluster_id || (!reply.more && written != count) {
            return Err(Error::failed(
                "the replies do not fit together: the endpoints are of several clusters, or the \
                 cluster was restored during the export",
            ));
        }
        progress.set(written);
        let Some(next) = PageReader::next_key(&reply) else { break };
        page.key = next;
        reply = read(&page).await?;
    }
    drop(progress);
    context.write(&[text, Line::end().encode()].concat())?;
    context.flush()?;
    let revision = page.revision;
    context.write_error_line(format_args!(
        "Exported {count} keys at revision {revision}, {leased} of them with a lease."
    ))
}
