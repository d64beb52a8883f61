use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use crate::facts::Fact;
use crate::names::ROOT;
use crate::segment::MergedSegment;
use crate::{Error, Keys, RunId, Target, Visitor, object};

/// The most objects that are downloaded at the same time. Most are small, so the time of a
/// restore is that of their round trips.
const PARALLEL_READS: usize = 8;
/// The size of the content of objects, unless memory is short.
pub(crate) const MAX_OBJECT_BYTES: NonZeroU64 = NonZeroU64::new(16 << 20).expect("it is not zero");
/// The number of objects in one request to delete.
const DELETE_BATCH: usize = 250;

/// A target with the keys of its objects.
#[derive(Debug, Clone)]
pub struct Store {
    target: Arc<dyn Target>,
    keys: Arc<Mutex<Keys>>,
    place: String,
    /// The last segment that was read in the place of one that it has replaced.
    pub(crate) last_merged: Arc<Mutex<Option<MergedSegment>>>,
    /// The last index at which the logs of two runs were compared without a difference.
    pub(crate) agreements: Arc<Mutex<BTreeMap<[RunId; 2], u64>>>,
}

/// An object that is ready for its upload. A retry sends the same bytes.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) name: String,
    pub(crate) bytes: Bytes,
}

impl Store {
    pub fn new(target: Arc<dyn Target>, keys: Keys) -> Self {
        let (place, last_merged, agreements) = Default::default();
        Self { target, keys: Arc::new(keys.into()), place, last_merged, agreements }
    }

    /// Sets the text by which a restored member knows this target again.
    pub fn with_place(self, place: String) -> Self {
        Self { place, ..self }
    }

    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// Returns the same target with other keys.
    pub fn with_keys(&self, keys: Keys) -> Self {
        Self { keys: Arc::new(keys.into()), ..self.clone() }
    }

    pub fn keys(&self) -> Keys {
        self.keys.lock().unpoisoned().clone()
    }

    /// Changes the keys, also those of its clones.
    pub fn set_keys(&self, keys: Keys) {
        *self.keys.lock().unpoisoned() = keys;
    }

    pub(crate) fn has_key(&self) -> bool {
        self.keys().first().is_some()
    }

    /// Returns whether the objects of a run are known to be missing. It sends no request.
    pub(crate) fn lacks_run(&self, run: RunId) -> bool {
        self.target.lacks_directory(&format!("{ROOT}/{run}"))
    }

    /// Ends the calls of all threads, as far as the target can.
    pub fn cancel(&self) {
        self.target.cancel();
    }

    pub(crate) fn seal(&self, name: String, content: &[u8]) -> Sealed {
        self.seal_frames(name, object::compress(content))
    }

    pub(crate) fn seal_frames(&self, name: String, frames: Vec<u8>) -> Sealed {
        Sealed { bytes: object::seal(&self.keys(), &name, frames), name }
    }

    /// Returns the object of a fact. It is not encrypted, so that all members send the same bytes.
    pub(crate) fn seal_fact(fact: Fact) -> Sealed {
        let name = fact.to_string();
        Sealed { bytes: object::seal(&Keys::default(), &name, object::compress(b"")), name }
    }

    pub(crate) fn put_fact(&self, fact: Fact) -> Result<(), Error> {
        self.put(&Self::seal_fact(fact))
    }

    /// Uploads an object. A bucket that replaces no objects refuses it if an earlier attempt has
    /// arrived, and only its reply was lost.
    pub(crate) fn put(&self, Sealed { name, bytes }: &Sealed) -> Result<(), Error> {
        let is_there = || self.target.get(name).is_ok_and(|stored| stored == bytes);
        match self.target.put(name, bytes.clone()) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied && is_there() => Ok(()),
            uploaded => uploaded.map_err(failure("upload", name)),
        }
    }

    /// Returns the verified content of an object.
    pub(crate) fn read(&self, name: &str) -> Result<Bytes, Error> {
        match self.target.get(name) {
            Ok(bytes) => object::open(&self.keys(), name, &bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::Missing(name.into())),
            Err(error) => Err(failure("download", name)(error)),
        }
    }

    pub(crate) fn list(
        &self,
        directory: &str,
        start: &str,
        visit: Visitor<'_>,
    ) -> Result<(), Error> {
        self.target.list(directory, start, visit).map_err(failure("list", directory))
    }

    /// Returns the first name after `start` in a directory.
    pub(crate) fn next_name(&self, directory: &str, start: &str) -> Result<Option<String>, Error> {
        let mut next = None;
        let listed = self.target.list_first(directory, start, &mut |name| {
            next = Some(name).filter(|name| name.as_str() > start);
            if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        listed.map_err(failure("list", directory)).map(|()| next)
    }

    /// Like [`Store::list`], but returns all names.
    pub(crate) fn names(&self, directory: &str, start: &str) -> Result<Vec<String>, Error> {
        list_names(&*self.target, directory, start).map_err(failure("list", directory))
    }

    /// Tries all that backups need of the target, with an object that no run and no listing of a
    /// backup has. Returns the results of writing, listing, reading and deleting it.
    pub fn try_all_calls(&self, random: u64) -> [io::Result<()>; 4] {
        let (target, directory) = (&self.target, format!("check/{random:016x}"));
        let name = format!("{directory}/object");
        let content = self.seal(name.clone(), b"").bytes;
        let written = target.put(&name, content.clone());
        let expect = |is_right: bool, problem: &str| match is_right || written.is_err() {
            true => Ok(()),
            false => Err(io::Error::other(problem)),
        };
        let list = |start: &str, problem| {
            expect(list_names(&**target, &directory, start)?.contains(&name), problem)
        };
        let listed = list("", "the new object is not listed").and_then(|()| {
            let start = format!("{directory}/0");
            list(&start, "a listing with start-after lacks the new object")
        });
        let read = match target.get(&name) {
            Err(error) if error.kind() == ErrorKind::NotFound => expect(false, "it is not there"),
            read => read.and_then(|bytes| expect(bytes == content, "it has other bytes")),
        };
        [written, listed, read, target.delete(&[name])]
    }

    /// Deletes groups of objects, each only after the one before it.
    pub fn delete(&self, groups: &[Vec<String>], on_deleted: &dyn Fn(u64)) -> Result<(), Error> {
        for names in groups.iter().flat_map(|group| group.chunks(DELETE_BATCH)) {
            self.target.delete(names).map_err(failure("delete", &names[0]))?;
            on_deleted(names.len() as u64);
        }
        Ok(())
    }
}

/// Returns the size of the content of new objects that the memory limit allows.
pub fn object_bytes() -> NonZeroU64 {
    let bytes = NonZeroU64::new(pintle_env::bulk_buffer_bytes() as u64 / 2);
    bytes.expect("a buffer is not empty").min(MAX_OBJECT_BYTES)
}

/// Returns the number of downloads that fit into an eighth of the memory, at least 1. Each holds
/// its object up to three times: encrypted, compressed and plain.
fn parallel_reads(object_bytes: NonZeroU64, memory_limit: Option<u64>) -> usize {
    let fitting = memory_limit.unwrap_or(u64::MAX) / 8 / 3 / object_bytes;
    fitting.clamp(1, PARALLEL_READS as u64) as usize
}

/// Passes the results of `read` to `take` in the order of the names, with their positions. The next
/// few are read in the meantime. Ends at the first error.
pub(crate) fn read_each<Name: Sync, Content: Send>(
    names: &[Name],
    object_bytes: NonZeroU64,
    read: impl Fn(&Name) -> Result<Content, Error> + Sync,
    mut take: impl FnMut(usize, Content) -> Result<(), Error>,
) -> Result<(), Error> {
    let parallel = parallel_reads(object_bytes, pintle_env::memory_limit());
    std::thread::scope(|scope| {
        let read = &read;
        let start = |name| std::thread::Builder::new().spawn_scoped(scope, move || read(name));
        let mut reads = names.iter().map(start).enumerate();
        let mut running: VecDeque<_> = reads.by_ref().take(parallel).collect();
        while let Some((position, started)) = running.pop_front() {
            let content = match started {
                Ok(thread) => thread.join().expect("no read panics"),
                // The system has refused a thread.
                Err(_) => read(&names[position]),
            };
            take(position, content?)?;
            running.extend(reads.next());
        }
        Ok(())
    })
}

fn list_names(target: &dyn Target, directory: &str, start: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    target.list(directory, start, &mut |name| {
        names.push(name);
        ControlFlow::Continue(())
    })?;
    Ok(names)
}

fn failure(action: &'static str, name: &str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Target { action, name: name.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::{MAX_OBJECT_BYTES, parallel_reads};

    #[test]
    fn less_memory_allows_fewer_downloads() {
        let limits = [Some(128 << 20), Some(1 << 30), Some(4 << 30), None];
        assert_eq!(limits.map(|limit| parallel_reads(MAX_OBJECT_BYTES, limit)), [1, 2, 8, 8]);
    }
}
