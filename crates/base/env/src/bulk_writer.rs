use std::io;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::File;

/// The number of bytes after which the file is synced for the first time, and then again.
const SYNC_BYTES: u64 = 32 << 20;

/// Writes a large file from its start. A thread syncs it in the meantime, so that the disk is busy
/// from the beginning and the last sync is short.
#[derive(Debug)]
pub struct BulkWriter {
    file: Arc<dyn File>,
    len: u64,
    /// The length at the last sync.
    synced_len: u64,
    syncing: Option<Syncing>,
}

/// The thread that syncs, whenever it is woken.
#[derive(Debug)]
struct Syncing {
    wake: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl BulkWriter {
    /// Starts to write an empty file.
    pub fn new(file: Arc<dyn File>) -> BulkWriter {
        BulkWriter { file, len: 0, synced_len: 0, syncing: None }
    }

    /// Adds bytes at the end.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.len)?;
        self.len += bytes.len() as u64;
        if self.len - self.synced_len >= SYNC_BYTES {
            if self.syncing.is_none() {
                // Without a thread, the last sync only takes longer.
                self.syncing = Syncing::start(Arc::clone(&self.file)).ok();
            }
            // It may still be busy. If it has failed, `finish` reports that.
            if self.syncing.as_ref().is_none_or(|syncing| syncing.wake.try_send(()).is_ok()) {
                self.synced_len = self.len;
            }
        }
        Ok(())
    }

    /// Syncs the rest, and returns the length of the file.
    pub fn finish(self) -> io::Result<u64> {
        if let Some(Syncing { wake, thread }) = self.syncing {
            drop(wake);
            thread.join().map_err(|_| io::Error::other("the thread that syncs has failed"))??;
        }
        self.file.sync_data()?;
        Ok(self.len)
    }
}

impl Syncing {
    fn start(file: Arc<dyn File>) -> io::Result<Syncing> {
        let (wake, wakes) = sync_channel(1);
        let sync = move || wakes.iter().try_for_each(|()| file.sync_data());
        Ok(Syncing { wake, thread: crate::spawn_thread("bulk-sync", sync)? })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Access, Disk as _, DiskCall, SimDisk};

    fn write(disk: &SimDisk) -> io::Result<u64> {
        let file = disk.open(Path::new("/f"), Access::Create)?;
        let mut writer = BulkWriter::new(file);
        for part in 0..5_u8 {
            writer.write_all(&vec![part; 10 << 20])?;
        }
        writer.finish()
    }

    #[test]
    fn everything_is_durable() {
        let disk = SimDisk::new(1);
        assert_eq!(write(&disk).expect("the disk works"), 50 << 20);
        disk.sync_dir(Path::new("/")).expect("the disk works");
        let file = disk.crash().open(Path::new("/f"), Access::Read).expect("the file exists");
        let mut last = [0];
        file.read_exact_at(&mut last, (50 << 20) - 1).expect("the file is complete");
        assert_eq!(last, [4]);
    }

    #[test]
    fn a_failed_sync_in_between_is_reported() {
        let disk = SimDisk::new(1);
        disk.fail(DiskCall::SyncData, "/f", 0);
        write(&disk).expect_err("the disk has failed");
    }
}
