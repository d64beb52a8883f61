//! Copies the db file of a snapshot and checks its checksum in the same pass.

use std::io;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};

use pintle_env::{Access, BulkWriter, Disk};
use sha2::{Digest as _, Sha256};

use crate::checksum::{CHUNK_BYTES, DIGEST_BYTES, has_checksum};
use crate::{Error, RestoreError};

/// The number of chunks that may wait for the hash.
const WAITING_CHUNKS: usize = 4;

/// Is called with the number of copied bytes, and with their total.
pub type OnCopied<'a> = &'a dyn Fn(u64, u64);

/// Copies a snapshot without its checksum.
pub fn copy_snapshot(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    skip_hash_check: bool,
    on_copied: OnCopied<'_>,
) -> Result<(), Error> {
    let source = disk.open(from, Access::Read).map_err(Error::file("open", from))?;
    let len = source.len().map_err(Error::file("stat", from))?;
    let has_digest = has_checksum(len);
    if !has_digest && !skip_hash_check {
        return Err(RestoreError::ChecksumMissing.into());
    }
    let content_len = if has_digest { len - DIGEST_BYTES } else { len };
    // An empty file would become a valid db without keys.
    if content_len == 0 {
        return Err(RestoreError::Empty(from.to_owned()).into());
    }
    let target = disk.open(to, Access::Create).map_err(Error::file("open", to))?;
    // A full disk is noticed here and not after minutes.
    target.allocate(content_len).map_err(Error::file("write", to))?;
    let mut target = BulkWriter::new(target);
    let found = std::thread::scope(|scope| {
        let (sender, receiver) = sync_channel::<Vec<u8>>(WAITING_CHUNKS);
        // Buffers are used again, because the first use of memory costs as much as a copy.
        let (unused, free) = channel();
        let hasher =
            std::thread::Builder::new().spawn_scoped(scope, move || hash(&receiver, &unused));
        let hasher = hasher.map_err(|cause| pintle_env::ThreadError::wrap("hash", cause));
        let hasher = hasher.map_err(Error::file("read", from))?;
        let mut copied = 0;
        while copied < content_len {
            let mut chunk = free.try_recv().unwrap_or_default();
            chunk.resize(CHUNK_BYTES.min(content_len - copied) as usize, 0);
            source.read_exact_at(&mut chunk, copied).map_err(Error::file("read", from))?;
            target.write_all(&chunk).map_err(Error::file("write", to))?;
            copied += chunk.len() as u64;
            on_copied(copied, content_len);
            // This fails only if the other thread has ended, which the join below reports.
            let _ = sender.send(chunk);
        }
        drop(sender);
        target.finish().map_err(Error::file("write", to))?;
        hasher.join().map_err(|_| Error::file("read", from)(io::Error::other("cannot hash it")))
    })?;
    if !has_digest {
        return Ok(());
    }
    let mut expected = [0; DIGEST_BYTES as usize];
    source.read_exact_at(&mut expected, content_len).map_err(Error::file("read", from))?;
    if expected == found {
        return Ok(());
    }
    if skip_hash_check {
        tracing::warn!("the snapshot does not match its checksum: keys and values may be wrong");
        return Ok(());
    }
    Err(RestoreError::ChecksumMismatch { expected, found }.into())
}

/// Returns the hash of all chunks, and each chunk when it is no longer needed.
fn hash(chunks: &Receiver<Vec<u8>>, unused: &Sender<Vec<u8>>) -> [u8; DIGEST_BYTES as usize] {
    let mut hash = Sha256::new();
    for chunk in chunks {
        hash.update(&chunk);
        // After the last chunk, nobody waits for it.
        let _ = unused.send(chunk);
    }
    hash.finalize().into()
}
