//! The log of a member as text, in the format of `etcd-dump-logs`.
//!
//! Files in reading order: `entry`, `stream_decoder`, `log`, `raw`.

mod entry;
mod log;
mod raw;
mod stream_decoder;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::{Path, PathBuf};

use pintle_datadir::MemberDir;
use pintle_env::Disk;
use pintle_proto::raftpb::Snapshot;

use crate::Error;
use entry::{Content, EntryFilter};
use log::Log;
use stream_decoder::StreamDecoder;

pub(crate) use raw::dump_raw_log;

/// The entries of a log to print, and their form.
#[derive(Debug, Clone)]
pub(crate) struct DumpLogsOptions {
    /// The data directory of the member.
    pub(crate) data_dir: PathBuf,
    /// The directory of the log, if it is not in the data directory.
    pub(crate) wal_dir: Option<PathBuf>,
    /// The first entry.
    pub(crate) start: DumpStart,
    /// The index after the last entry.
    pub(crate) end_index: u64,
    /// The names of the types of entries, separated by commas.
    pub(crate) entry_types: String,
    /// A program with its arguments, separated by spaces, that decodes the data of the entries;
    /// empty for none. It reads a line of hexadecimal digits per entry and answers each with a line
    /// `STATUS|TEXT`.
    pub(crate) stream_decoder: String,
}

/// The first entry that is printed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DumpStart {
    /// The first one after the newest snapshot file.
    NewestSnapshot,
    /// The first one after the snapshot file of this name.
    Snapshot(String),
    /// The one with this index.
    Index(u64),
}

impl DumpLogsOptions {
    fn wal_dir(&self) -> PathBuf {
        MemberDir::of(&self.data_dir).wal_dir(self.wal_dir.as_deref())
    }
}

/// Prints the entries of a log. The log may be in use, and is not changed. If it is damaged, the
/// entries before the damage are printed, and the damage is returned as an error.
pub(crate) fn dump_logs(
    disk: &dyn Disk,
    options: &DumpLogsOptions,
    out: &mut dyn Write,
) -> Result<(), Error> {
    let after = print_start(disk, options, out)?;
    let mut log = Log::read(disk, &options.wal_dir(), after)?;
    log.entries.truncate(options.end_index.saturating_sub(1));
    let (metadata, state) = (&log.metadata, &log.hard_state);
    writeln!(
        out,
        "WAL metadata:\nnodeID={:x} clusterID={:x} term={} commitIndex={} vote={:x}",
        metadata.node_id(),
        metadata.cluster_id(),
        state.term(),
        state.commit(),
        state.vote()
    )?;
    writeln!(out, "WAL entries: {}", log.entries.count())?;
    if let Some((index, _)) = log.entries.last() {
        writeln!(out, "lastIndex={index}")?;
    }
    print_entries(&log, options, out)?;
    log.damage.map_or(Ok(()), |damage| Err(damage.into()))
}

/// Prints where the dump starts, and returns the index before the first entry.
fn print_start(
    disk: &dyn Disk,
    options: &DumpLogsOptions,
    out: &mut dyn Write,
) -> Result<u64, Error> {
    let snap_dir = MemberDir::of(&options.data_dir).snap_dir();
    let snapshot = match &options.start {
        DumpStart::Index(index) => {
            writeln!(out, "Start dumping log entries from index {index}.")?;
            return Ok(index.saturating_sub(1));
        }
        DumpStart::Snapshot(name) => Some(pintle_wal::snap::read(disk, &snap_dir.join(name))?),
        DumpStart::NewestSnapshot => newest_snapshot(disk, &snap_dir)?,
    };
    let metadata = snapshot.and_then(|snapshot| snapshot.metadata);
    match &metadata {
        None => writeln!(out, "Snapshot:\nempty")?,
        Some(metadata) => {
            let (term, index) = (metadata.term(), metadata.index());
            let conf_state = metadata.conf_state.clone().unwrap_or_default();
            let nodes: Vec<_> = conf_state.voters.iter().map(|id| format!("{id:x}")).collect();
            let json = pintle_state::conf_state_to_json(&conf_state);
            let (nodes, json) = (nodes.join(" "), String::from_utf8_lossy(&json));
            let line = format!("term={term} index={index} nodes=[{nodes}] confstate={json}");
            writeln!(out, "Snapshot:\n{line}")?;
        }
    }
    writeln!(out, "Start dumping log entries from snapshot.")?;
    Ok(metadata.map_or(0, |metadata| metadata.index()))
}

/// Returns the newest snapshot file that can be read.
fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<Option<Snapshot>, Error> {
    let names = disk.list(dir).map_err(Error::file("open", dir))?;
    let mut newest_first = names.iter().rev().filter(|name| name.ends_with(".snap"));
    Ok(newest_first.find_map(|name| pintle_wal::snap::read(disk, &dir.join(name)).ok()))
}

fn print_entries(log: &Log, options: &DumpLogsOptions, out: &mut dyn Write) -> Result<(), Error> {
    let types = &options.entry_types;
    let filter = EntryFilter::parse(types);
    let mut decoder = match options.stream_decoder.as_str() {
        "" => None,
        command => Some(StreamDecoder::start(command)?),
    };
    let decoded = if decoder.is_some() { "\tdecoder_status\tdecoded_data" } else { "" };
    writeln!(out, "term\t     index\ttype\tdata{decoded}")?;
    let mut count = 0;
    for entry in log.entries.read() {
        let entry = entry?;
        let Some(content) = Content::read(&entry).filter(|content| filter.passes(content)) else {
            continue;
        };
        count += 1;
        write!(out, "{:4}\t{:10}\t{content}", entry.term(), entry.index())?;
        match &mut decoder {
            None => writeln!(out)?,
            Some(decoder) => write!(out, "\t{}", decoder.decode(entry.data())?)?,
        }
    }
    if let Some(decoder) = decoder {
        decoder.finish()?;
    }
    writeln!(out, "\nEntry types ({types}) count is : {count}")?;
    Ok(())
}
