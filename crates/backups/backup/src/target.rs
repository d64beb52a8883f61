use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;

/// A place for objects, such as a directory or a bucket. Names are relative to it, with slashes.
/// All calls block.
pub trait Target: Send + Sync + std::fmt::Debug {
    /// Stores an object durably. After an error it is whole or missing.
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()>;
    /// Returns an object. Fails with `NotFound` if there is none of this name.
    fn get(&self, name: &str) -> io::Result<Bytes>;
    /// Passes the names of the objects below a directory to `visit`, about in their order, until
    /// that breaks. It may leave out names that are not after `start`.
    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()>;
    /// Like [`Target::list`], for a caller that needs only the first names.
    fn list_first(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        self.list(directory, start, visit)
    }
    /// Deletes objects, about in their order. Missing ones are no error.
    fn delete(&self, names: &[String]) -> io::Result<()>;
    /// Returns whether a directory is known to be missing, if asking costs no request. A mount can
    /// replace all objects between two uploads, without an error.
    fn lacks_directory(&self, _directory: &str) -> bool {
        false
    }
    /// Makes the calls of all threads fail soon, now and from now on, if the target can.
    fn cancel(&self) {}
}

/// The receiver of a listing, which may be too large for the memory.
pub type Visitor<'a> = &'a mut dyn FnMut(String) -> ControlFlow<()>;
