//! Layers of an image: files in a compressed tar archive.

use std::collections::BTreeMap;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest as _, Sha256};
use tar::{EntryType, Header};

/// The files of a layer by path, without a leading `/`.
#[derive(Debug, Default)]
pub(super) struct Layer {
    entries: BTreeMap<String, Entry>,
}

#[derive(Debug)]
struct Entry {
    content: Content,
    mode: u32,
    owner: u32,
}

#[derive(Debug)]
enum Content {
    Directory,
    File(Vec<u8>),
    /// A symbolic link with this target.
    Link(String),
}

/// A compressed layer.
#[derive(Debug, Clone)]
pub(super) struct PackedLayer {
    pub(super) blob: Blob,
    /// The digest of the archive before compression, by which container engines name the layer.
    pub(super) diff_id: String,
}

/// A part of an image that other parts refer to by its digest.
#[derive(Debug, Clone)]
pub(super) struct Blob {
    pub(super) content: Vec<u8>,
    /// For example `sha256:2c26b4...`.
    pub(super) digest: String,
}

impl Blob {
    pub(super) fn new(content: Vec<u8>) -> Self {
        Self { digest: digest(&content), content }
    }
}

impl Layer {
    /// Adds a file of root.
    pub(super) fn file(&mut self, path: &str, mode: u32, content: impl Into<Vec<u8>>) {
        self.add(path, Entry { content: Content::File(content.into()), mode, owner: 0 });
    }

    /// Adds a directory of this user.
    pub(super) fn directory(&mut self, path: &str, mode: u32, owner: u32) {
        self.add(path, Entry { content: Content::Directory, mode, owner });
    }

    /// Adds a symbolic link.
    pub(super) fn link(&mut self, path: &str, target: &str) {
        self.add(path, Entry { content: Content::Link(target.to_owned()), mode: 0o777, owner: 0 });
    }

    fn add(&mut self, path: &str, entry: Entry) {
        let path = path.trim_start_matches('/');
        for (end, _) in path.match_indices('/') {
            let parent = Entry { content: Content::Directory, mode: 0o755, owner: 0 };
            self.entries.entry(path[..end].to_owned()).or_insert(parent);
        }
        self.entries.insert(path.to_owned(), entry);
    }

    /// Packs the files, sorted by path and without times.
    pub(super) fn pack(&self) -> anyhow::Result<PackedLayer> {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            let mut header = Header::new_gnu();
            header.set_mode(entry.mode);
            header.set_uid(entry.owner.into());
            header.set_gid(0);
            header.set_mtime(0);
            header.set_size(0);
            match &entry.content {
                Content::Directory => {
                    header.set_entry_type(EntryType::Directory);
                    archive.append_data(&mut header, format!("{path}/"), &[][..])?;
                }
                Content::File(content) => {
                    header.set_size(content.len().try_into()?);
                    archive.append_data(&mut header, path, &content[..])?;
                }
                Content::Link(target) => {
                    header.set_entry_type(EntryType::Symlink);
                    archive.append_link(&mut header, path, target)?;
                }
            }
        }
        let archive = archive.into_inner()?;
        let mut compressed = GzEncoder::new(Vec::new(), Compression::default());
        compressed.write_all(&archive)?;
        Ok(PackedLayer { blob: Blob::new(compressed.finish()?), diff_id: digest(&archive) })
    }
}

fn digest(content: &[u8]) -> String {
    let digits: Vec<String> =
        Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{}", digits.concat())
}
