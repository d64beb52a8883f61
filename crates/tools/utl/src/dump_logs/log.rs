use std::path::Path;

use pintle_env::Disk;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{Entry, HardState};
use pintle_wal::{Decoder, Record, RecordType, StoredEntries};

use crate::Error;

/// The content of a log, as far as it can be read. Entries may be missing.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The ids of member and cluster.
    pub(super) metadata: Metadata,
    /// The last hard state.
    pub(super) hard_state: HardState,
    /// The entries that were not overwritten later, by ascending index.
    pub(super) entries: StoredEntries,
    /// The damage at which the log ends.
    pub(super) damage: Option<pintle_wal::Error>,
}

impl Log {
    /// Reads the entries after an index. A torn record at the end is no damage.
    pub(super) fn read(disk: &dyn Disk, dir: &Path, after: u64) -> Result<Self, Error> {
        let mut decoder = Decoder::open(disk, dir)?;
        let mut log = Self::default();
        loop {
            let added = match decoder.next() {
                Ok(None) => break,
                Ok(Some(record)) => {
                    log.add(record, &decoder, after).map_err(|source| pintle_wal::Error::Decode {
                        what: "a record",
                        segment: decoder.segment().to_owned(),
                        offset: decoder.offset(),
                        source,
                    })
                }
                Err(error) if error.is_unexpected_eof() => break,
                Err(error) => Err(error),
            };
            if let Err(error) = added {
                log.damage = Some(error);
                break;
            }
        }
        Ok(log)
    }

    fn add(
        &mut self,
        record: Record,
        decoder: &Decoder,
        after: u64,
    ) -> Result<(), pintle_proto::DecodeError> {
        match record.kind {
            RecordType::Metadata => self.metadata = Metadata::decode(record.data)?,
            RecordType::State => self.hard_state = HardState::decode(record.data)?,
            RecordType::Entry => {
                let entry = Entry::decode(record.data)?;
                // A new leader overwrites the entries that it does not have.
                if entry.index() > after {
                    self.entries.push(&entry, decoder);
                } else {
                    self.entries = StoredEntries::default();
                }
            }
            _ => {}
        }
        Ok(())
    }
}
