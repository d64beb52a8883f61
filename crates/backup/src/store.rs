use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::Bytes;

use crate::names::ROOT;
use crate::{Error, Keys, ListedObject, Target, object};

/// The number of objects that are downloaded at the same time. Most are small, so the time of a
/// restore is that of their round trips.
const PARALLEL_READS: usize = 8;
/// The number of objects in one request to delete.
const DELETE_BATCH: usize = 250;

/// A target with the keys of its objects.
#[derive(Debug, Clone)]
pub struct Store {
    target: Arc<dyn Target>,
    keys: Keys,
}

/// An object that is ready for its upload. A retry sends the same bytes.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) name: String,
    pub(crate) bytes: Bytes,
}

impl Store {
    pub fn new(target: Arc<dyn Target>, keys: Keys) -> Self {
        Self { target, keys }
    }

    /// Ends the calls of all threads, as far as the target can.
    pub fn cancel(&self) {
        self.target.cancel();
    }

    pub(crate) fn seal(&self, name: String, content: &[u8]) -> Sealed {
        Sealed { bytes: object::seal(&self.keys, &name, content), name }
    }

    pub(crate) fn put(&self, Sealed { name, bytes }: &Sealed) -> Result<(), Error> {
        self.target.put(name, bytes.clone()).map_err(failure("upload", name))
    }

    /// Returns the verified content of an object.
    pub(crate) fn read(&self, name: &str) -> Result<Bytes, Error> {
        match self.target.get(name) {
            Ok(bytes) => object::open(&self.keys, name, &bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::Missing(name.into())),
            Err(error) => Err(failure("download", name)(error)),
        }
    }

    /// Passes the contents of objects to `take` in their order, with their positions in `names`.
    /// The next few are read in the meantime. Ends at the first error.
    pub(crate) fn read_each(
        &self,
        names: &[String],
        mut take: impl FnMut(usize, Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        std::thread::scope(|scope| {
            let mut reads = names.iter().map(|name| scope.spawn(|| self.read(name))).enumerate();
            let mut running: VecDeque<_> = reads.by_ref().take(PARALLEL_READS).collect();
            while let Some((position, read)) = running.pop_front() {
                take(position, read.join().expect("no read panics")?)?;
                running.extend(reads.next());
            }
            Ok(())
        })
    }

    pub(crate) fn list(&self) -> Result<Vec<ListedObject>, Error> {
        self.target.list(ROOT).map_err(failure("list", ROOT))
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
        let listed = target.list(&directory).and_then(|objects| {
            expect(objects.iter().any(|it| it.name == name), "the new object is not listed")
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

fn failure(action: &'static str, name: &str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Target { action, name: name.to_owned(), source }
}
