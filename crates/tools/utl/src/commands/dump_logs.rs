use std::path::{Path, PathBuf};

use pintle_cli::{Flag, FlagKind, flag};

use super::{Command, Context, Failure, print_lines};
use crate::dump_logs::{self, DumpLogsOptions, DumpStart};

/// The flags. As those of etcd-dump-logs, they can begin with a single dash.
pub(crate) const FLAGS: &[Flag] = &[
    flag(
        "end-index",
        FlagKind::Uint(64),
        "18446744073709551615",
        "end before the entry with this index",
    ),
    flag(
        "entry-type",
        FlagKind::Text,
        DEFAULT_TYPES,
        "print only these kinds of entries, separated by commas: Normal, ConfigChange, Request, \
         InternalRaftRequest, IRRPut, IRRRange, IRRTxn, IRRDeleteRange, IRRCompaction, \
         IRRLeaseGrant, IRRLeaseCheckpoint, IRRLeaseRevoke",
    ),
    flag(
        "raw",
        FlagKind::Bool,
        "",
        "print every record of the files, also checksums and overwritten entries",
    ),
    flag(
        "start-index",
        FlagKind::Uint(64),
        "",
        "begin at the entry with this index instead of after the newest snapshot",
    ),
    flag("start-snap", FlagKind::Text, "", "begin after the .snap file with this name"),
    flag(
        "stream-decoder",
        FlagKind::Text,
        "",
        "program that gets each entry as a line of hexadecimal digits, and answers with a line \
         STATUS|TEXT",
    ),
    flag("wal-dir", FlagKind::Path, "", "directory of the log, if it is not in the data directory"),
];

const DEFAULT_TYPES: &str = "Normal,ConfigChange";

pub(super) const COMMAND: Command = Command {
    usage: "dump-logs <data dir>",
    short: "Prints the WAL as text, like etcd-dump-logs",
    flags: FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [data_dir] = context.arguments.words.as_slice() else {
        return Err(Failure::failed("dump-logs requires exactly one argument, the data directory"));
    };
    let flags = &context.arguments.flags;
    let (snapshot, entry_types) = (flags.text("start-snap"), flags.text("entry-type"));
    let start_index = flags.uint("start-index");
    if !snapshot.is_empty() && start_index != 0 {
        return Err(Failure::failed("start-snap and start-index flags cannot be used together."));
    }
    let wal_dir = Some(PathBuf::from(flags.path("wal-dir")));
    let wal_dir = wal_dir.filter(|dir| !dir.as_os_str().is_empty());
    let disk = &*context.opener.disk;
    if flags.bool("raw") {
        let decoder = flags.text("stream-decoder");
        if !snapshot.is_empty() || entry_types != DEFAULT_TYPES || !decoder.is_empty() {
            let text = "Flags --start-snap, --entry-type, --stream-decoder not supported in the \
                        RAW mode.";
            return Err(Failure::failed(text));
        }
        let wal_dir =
            pintle_datadir::MemberDir::of(Path::new(data_dir)).wal_dir(wal_dir.as_deref());
        return print_lines(context.output, |out| {
            dump_logs::dump_raw_log(disk, &wal_dir, start_index, out)
        });
    }
    let start = match snapshot {
        _ if flags.is_given("start-index") => DumpStart::Index(start_index),
        "" => DumpStart::NewestSnapshot,
        name => DumpStart::Snapshot(name.to_owned()),
    };
    let options = DumpLogsOptions {
        data_dir: data_dir.into(),
        wal_dir,
        start,
        end_index: flags.uint("end-index"),
        entry_types: entry_types.to_owned(),
        stream_decoder: flags.text("stream-decoder").to_owned(),
    };
    print_lines(context.output, |out| dump_logs::dump_logs(disk, &options, out))
}
