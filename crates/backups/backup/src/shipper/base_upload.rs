//! The upload of one base.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::Disk;
use pintle_proto::Message as _;
use pintle_state::Image;

use super::ShipperOptions;
use crate::manifest::Manifest;
use crate::store::Sealed;
use crate::{BaseName, Directory, Error, Origin, Store, Target as _};

/// The time for which an upload may keep the pages of the db file from being used again.
const MAX_HOLD_TIME: Duration = Duration::from_secs(30);
/// The space that a spool leaves to the member, beside twice its own size.
const RESERVED_BYTES: u64 = 1 << 30;

/// A local directory for the rest of a base whose upload is slow. Nothing else may use it.
#[derive(Debug, Clone)]
pub struct Spool {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
}

#[derive(Debug)]
pub(super) struct BaseUpload {
    name: BaseName,
    manifest: Manifest,
    /// `None` once the remaining parts are in the spool.
    source: Option<Source>,
    spool: Option<Spool>,
    /// `None` once the spool was tried.
    spool_at: Option<Duration>,
    /// The time of its start, or of its last upload.
    progress_at: Duration,
    /// The number of uploaded objects. The last one is the manifest.
    uploaded: u64,
    unsent: Option<Sealed>,
}

#[derive(Debug)]
struct Source {
    image: Image,
    snapshot: Vec<u8>,
}

impl BaseUpload {
    pub(super) fn new(
        name: BaseName,
        origin: Option<Origin>,
        image: Image,
        options: &ShipperOptions,
        now: Duration,
    ) -> Self {
        let (snapshot, state) = (image.snapshot().encode_to_vec(), image.options());
        let manifest = Manifest {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            db_bytes: image.db().image_len(),
            snapshot_bytes: snapshot.len() as u64,
            part_bytes: options.object_bytes,
            min_lease_ttl: state.min_lease_ttl,
            max_learners: state.max_learners,
            persist_checkpoints: state.persist_checkpoints,
            v2_history_len: state.v2_history_len,
            origin,
        };
        let (source, spool) = (Some(Source { image, snapshot }), options.spool.clone());
        let (spool_at, progress_at) = (Some(now + MAX_HOLD_TIME), now);
        Self { name, manifest, source, spool, spool_at, progress_at, uploaded: 0, unsent: None }
    }

    pub(super) fn parts(&self) -> u64 {
        self.manifest.parts()
    }

    pub(super) fn db_bytes(&self) -> u64 {
        self.manifest.db_bytes
    }

    pub(super) fn lacks_only_manifest(&self) -> bool {
        self.uploaded == self.manifest.parts()
    }

    /// Uploads the next object. Returns whether the base is complete.
    pub(super) fn upload_next(&mut self, store: &Store) -> Result<bool, Error> {
        let sealed = match self.unsent.take() {
            Some(sealed) => sealed,
            None => self.object(store, self.uploaded)?,
        };
        store.put(self.unsent.insert(sealed))?;
        (self.uploaded, self.unsent) = (self.uploaded + 1, None);
        Ok(self.uploaded > self.manifest.parts())
    }

    /// Notes that the target has taken one of its objects.
    pub(super) fn note_progress(&mut self, now: Duration) {
        self.progress_at = now;
    }

    /// Returns whether it still holds pages of the db file, and the target has long taken nothing.
    pub(super) fn is_stuck(&self, now: Duration) -> bool {
        self.source.is_some() && now >= self.progress_at + MAX_HOLD_TIME
    }

    /// Moves the remaining parts to the spool if the upload takes long, and there is room.
    pub(super) fn spool_if_slow(&mut self, store: &Store, now: Duration) {
        let is_due = self.spool_at.take_if(|at| *at <= now).is_some();
        let Some(spool) = self.spool.as_ref().filter(|_| is_due) else { return };
        let rest = self.uploaded..self.manifest.parts();
        let bytes = (rest.end - rest.start) * self.manifest.part_bytes.get();
        let space = spool.path.ancestors().find_map(|dir| spool.disk.space(dir));
        if space.is_some_and(|space| space.available_bytes < 2 * bytes + RESERVED_BYTES) {
            return;
        }
        let spooled = rest.into_iter().try_for_each(|number| {
            let Sealed { bytes, .. } = self.object(store, number)?;
            spool.files().put(&number.to_string(), bytes).map_err(Error::file(&spool.path))
        });
        match spooled {
            Ok(()) => self.source = None,
            Err(error) => {
                tracing::warn!(%error, "cannot spool a backup; its pages stay in the db file");
                spool.clear();
            }
        }
    }

    fn object(&self, store: &Store, number: u64) -> Result<Sealed, Error> {
        let Self { name, manifest, .. } = self;
        if number == manifest.parts() {
            return Ok(store.seal(name.to_string(), &manifest.encode()));
        }
        let Some(Source { image, snapshot }) = &self.source else {
            let spool = self.spool.as_ref().expect("only a spool replaces the source");
            let bytes = spool.files().get(&number.to_string()).map_err(Error::file(&spool.path))?;
            return Ok(Sealed { name: name.part(number), bytes });
        };
        let part_bytes = manifest.part_bytes.get();
        if let Some(at) = number.checked_sub(manifest.db_parts()) {
            let part = snapshot.chunks(part_bytes as usize).nth(at as usize);
            return Ok(store.seal(name.part(number), part.unwrap_or_default()));
        }
        let offset = number * part_bytes;
        let mut part = vec![0; part_bytes.min(manifest.db_bytes - offset) as usize];
        image.db().read_image(offset, &mut part)?;
        Ok(store.seal(name.part(number), &part))
    }
}

impl Drop for BaseUpload {
    fn drop(&mut self) {
        self.spool.iter().filter(|_| self.source.is_none()).for_each(Spool::clear);
    }
}

impl Spool {
    fn files(&self) -> Directory {
        Directory::new(Arc::clone(&self.disk), self.path.clone())
    }

    /// Removes the directory, if it exists.
    pub fn clear(&self) {
        // The next spool overwrites what is left.
        let _ = self.disk.remove_dir_all(&self.path);
    }
}
