use std::io::Write;
use std::path::Path;

use pintle_env::{Access, Disk};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{Entry, EntryType, HardState};
use pintle_proto::{DecodeError, walpb};
use pintle_wal::{Decoder, Record, RecordType};

use crate::Error;

/// Prints all records of all segments in a directory, also of those that a member would not read.
/// Entries, snapshots and commits below `start_index` are left out. After a damage, the rest of the
/// segment is skipped with a warning.
pub(crate) fn dump_raw_log(
    disk: &dyn Disk,
    wal_dir: &Path,
    start_index: u64,
    out: &mut dyn Write,
) -> Result<(), Error> {
    let mut torn = None;
    for name in disk.list(wal_dir).map_err(Error::file("open", wal_dir))? {
        if !name.ends_with(".wal") {
            tracing::warn!("ignoring {name}, which is not a .wal file");
            continue;
        }
        let path = wal_dir.join(&name);
        let file = disk.open(&path, Access::Read).map_err(Error::file("open", &path))?;
        let mut decoder = Decoder::from_files(wal_dir, [(name, file)])?;
        torn = loop {
            match decoder.next() {
                Ok(Some(record)) => {
                    let kind = record.kind;
                    match record_text(record, start_index) {
                        Ok(Some(text)) => writeln!(out, "{text}")?,
                        Ok(None) => {}
                        Err(error) => writeln!(out, "{kind:?}: {error}")?,
                    }
                }
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        if let Some(error) = &torn {
            tracing::warn!("the rest of {} is skipped: {error}", decoder.segment());
        }
    }
    match torn {
        None => writeln!(out, "EOF: All entries were processed.")?,
        Some(error) => {
            writeln!(out, "ErrUnexpectedEOF: The last record might be corrupted, error: {error}.")?
        }
    }
    Ok(())
}

/// Returns the text of a record, or `None` if it is below `start_index`.
fn record_text(record: Record, start_index: u64) -> Result<Option<String>, DecodeError> {
    let data = record.data;
    let (index, text) = match record.kind {
        RecordType::Crc => (u64::MAX, format!("CRC: {}", record.crc)),
        RecordType::Metadata => {
            let metadata = Metadata::decode(data)?;
            let fields = [("NodeID", metadata.node_id), ("ClusterID", metadata.cluster_id)];
            (u64::MAX, format!("Metadata: {}", fields_text(fields)))
        }
        RecordType::State => {
            let state = HardState::decode(data)?;
            let fields = [("term", state.term), ("vote", state.vote), ("commit", state.commit)];
            (state.commit(), format!("HardState: {}", fields_text(fields)))
        }
        RecordType::Snapshot => {
            let snapshot = walpb::Snapshot::decode(data)?;
            let (index, term) = (snapshot.index(), snapshot.term());
            (index, format!("Snapshot: index:{index} term:{term}"))
        }
        RecordType::Entry => {
            let entry = Entry::decode(data)?;
            (entry.index(), entry_text(&entry))
        }
        RecordType::Unknown(kind) => (u64::MAX, format!("Unexpected WAL log type: {kind}")),
    };
    Ok((index >= start_index).then_some(text))
}

/// Returns the fields that are set, in protobuf's text format.
fn fields_text<const N: usize>(fields: [(&str, Option<u64>); N]) -> String {
    let set = fields.into_iter().filter_map(|(name, value)| Some(format!("{name}:{}", value?)));
    set.collect::<Vec<_>>().join(" ")
}

fn entry_text(entry: &Entry) -> String {
    let kind = match entry.r#type() {
        EntryType::EntryNormal => String::new(),
        other => format!(" Type:{}", other.as_str_name()),
    };
    let data = match entry.data() {
        [] => String::new(),
        data => format!(" Data:\"{}\" ", pintle_proto::json::escape_octal(data)),
    };
    format!("Entry: Term:{} Index:{}{kind}{data}", entry.term(), entry.index())
}
