//! The checksum of a snapshot: the SHA-256 of a db file, appended to it.

use std::path::Path;

use pintle_env::{Access, Disk};
use sha2::{Digest as _, Sha256};

use crate::Error;

/// The length of the checksum.
pub(crate) const DIGEST_BYTES: u64 = 32;
/// The length of a db file is a multiple of this.
const SECTOR_BYTES: u64 = 512;
/// The number of bytes that are read at a time.
pub const CHUNK_BYTES: u64 = 1 << 20;

/// Returns whether a file of this length ends with a checksum.
pub fn has_checksum(len: u64) -> bool {
    len % SECTOR_BYTES == DIGEST_BYTES
}

/// Checks the checksum of a snapshot that arrives in chunks of any length.
#[derive(Debug, Default)]
pub struct ChecksumVerifier {
    hash: Sha256,
    /// The last bytes, which are the checksum unless more follow.
    tail: Vec<u8>,
}

impl ChecksumVerifier {
    /// Adds the next bytes.
    pub fn update(&mut self, chunk: &[u8]) {
        let content_len = (self.tail.len() + chunk.len()).saturating_sub(DIGEST_BYTES as usize);
        let from_tail = content_len.min(self.tail.len());
        let (content, tail) = chunk.split_at(content_len - from_tail);
        self.hash.update(self.tail.drain(..from_tail).as_slice());
        self.hash.update(content);
        self.tail.extend_from_slice(tail);
    }

    /// Returns whether the last bytes are the checksum of the others.
    pub fn matches(self) -> bool {
        self.hash.finalize()[..] == self.tail[..]
    }
}

/// Checks the checksum of a snapshot. A db file, which has none, is accepted with a warning.
pub fn verify_checksum(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let file = disk.open(path, Access::Read).map_err(Error::file("open", path))?;
    let len = file.len().map_err(Error::file("stat", path))?;
    if len.is_multiple_of(SECTOR_BYTES) {
        tracing::warn!("the file has no checksum: `snapshot restore` needs --skip-hash-check");
        return Ok(());
    }
    let (mut verifier, mut chunk) = (ChecksumVerifier::default(), Vec::new());
    for offset in (0..len).step_by(CHUNK_BYTES as usize) {
        chunk.resize(CHUNK_BYTES.min(len - offset) as usize, 0);
        file.read_exact_at(&mut chunk, offset).map_err(Error::file("read", path))?;
        verifier.update(&chunk);
    }
    match has_checksum(len) && verifier.matches() {
        true => Ok(()),
        false => Err(Error::WrongChecksum(path.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_does_not_depend_on_the_chunks() {
        let mut sound: Vec<u8> = (0..70).collect();
        sound.extend_from_slice(&Sha256::digest(&sound));
        for len in 1..=sound.len() {
            let matches = |bytes: &[u8]| {
                let mut verifier = ChecksumVerifier::default();
                bytes.chunks(len).for_each(|chunk| verifier.update(chunk));
                verifier.matches()
            };
            let mut damaged = sound.clone();
            damaged[len - 1] ^= 1;
            assert!(matches(&sound) && !matches(&damaged) && !matches(&sound[..len - 1]), "{len}");
        }
    }
}
