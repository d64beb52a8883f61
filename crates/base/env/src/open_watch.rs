//! Detects with inotify that other programs have a file open, whatever their user or container.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::Clock;
use crate::Unpoisoned as _;

/// The longest time for which a file counts as open. Some programs never close it.
const MAX_OPEN_TIME: Duration = Duration::from_secs(3600);

/// The inotify instance of the process. Closing one takes about 10 ms, and a killed process closes
/// its highest descriptors first. So there is only one, created before the connections whose end
/// tells the other members that their leader has died.
static INOTIFY: Mutex<Option<Inotify>> = Mutex::new(None);

struct Inotify {
    descriptor: OwnedFd,
    /// The watched files, by their watch descriptors.
    files: BTreeMap<i32, OpenHandles>,
    /// The watch descriptor of the directory of each watched file. Files may share one.
    directories: Vec<i32>,
}

#[derive(Default)]
struct OpenHandles {
    count: usize,
    /// The time at which the first of them was noticed.
    since: Option<Duration>,
}

/// Counts the handles of a file that are opened and closed after the watch is created. A file can
/// have one watch at a time.
#[derive(Debug)]
pub(crate) struct OpenWatch {
    id: i32,
    directory_id: i32,
    clock: Box<dyn Clock>,
}

impl OpenWatch {
    pub(crate) fn new(file: &fs::File, clock: Box<dyn Clock>) -> io::Result<Self> {
        // The file may have been renamed since it was opened.
        let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        let mut instance = instance();
        let instance = match &mut *instance {
            Some(instance) => instance,
            none => {
                let descriptor = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
                none.insert(Inotify { descriptor, files: BTreeMap::new(), directories: Vec::new() })
            }
        };
        let events = WatchFlags::OPEN | WatchFlags::CLOSE;
        // Linux merges equal events that follow each other. Those of the directory separate them.
        let directory_id =
            inotify::add_watch(&instance.descriptor, path.with_file_name("."), events)?;
        instance.directories.push(directory_id);
        let id = inotify::add_watch(&instance.descriptor, path, events)
            .inspect_err(|_| instance.release_directory(directory_id))?;
        instance.files.insert(id, OpenHandles::default());
        Ok(Self { id, directory_id, clock })
    }

    /// Returns whether a handle is open. Linux keeps 16,384 events between two calls.
    pub(crate) fn is_open(&self) -> bool {
        let Some(instance) = &mut *instance() else { return false };
        instance.read_events();
        let Some(handles) = instance.files.get_mut(&self.id) else { return false };
        let now = self.clock.now();
        if handles.count > 0 && now >= *handles.since.get_or_insert(now) + MAX_OPEN_TIME {
            *handles = OpenHandles::default();
        }
        handles.count > 0
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        let Some(instance) = &mut *instance() else { return };
        instance.files.remove(&self.id);
        // The watch of a removed file has ended already.
        let _ = inotify::remove_watch(&instance.descriptor, self.id);
        instance.release_directory(self.directory_id);
    }
}

impl Inotify {
    /// Ends the watch of a directory, unless another file needs it.
    fn release_directory(&mut self, id: i32) {
        if let Some(at) = self.directories.iter().position(|it| *it == id) {
            self.directories.swap_remove(at);
        }
        if !self.directories.contains(&id) {
            let _ = inotify::remove_watch(&self.descriptor, id);
        }
    }

    fn read_events(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let mut events = inotify::Reader::new(&self.descriptor, &mut buffer);
        while let Ok(event) = events.next() {
            let Some(handles) = self.files.get_mut(&event.wd()) else { continue };
            if event.events().contains(ReadFlags::OPEN) {
                handles.count += 1;
            } else if handles.count > 1 {
                handles.count -= 1;
            } else {
                *handles = OpenHandles::default();
            }
        }
    }
}

fn instance() -> MutexGuard<'static, Option<Inotify>> {
    INOTIFY.lock().unpoisoned()
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;
    use crate::ManualClock;

    #[test]
    fn the_watch_of_a_directory_ends_with_that_of_its_last_file() {
        let dir = TempDir::new("open-watch");
        let files = ["a", "b"].map(|name| fs::File::create(dir.join(name)).unwrap());
        let watches =
            files.map(|file| OpenWatch::new(&file, Box::new(ManualClock::default())).unwrap());
        let line = format!("inotify wd:{:x} ", watches[0].directory_id);
        let descriptor = instance().as_ref().unwrap().descriptor.as_raw_fd();
        let path = format!("/proc/self/fdinfo/{descriptor}");
        let is_watched = || fs::read_to_string(&path).unwrap().contains(&line);
        for watch in watches {
            assert!(is_watched());
            drop(watch);
        }
        assert!(!is_watched());
    }

    #[test]
    fn a_file_is_open_until_its_last_handle_closes_or_an_hour_has_passed() {
        let (dir, clock) = (TempDir::new("open-watch"), ManualClock::default());
        let own = fs::File::create(dir.join("received")).unwrap();
        fs::rename(dir.join("received"), dir.join("db")).unwrap();
        fs::hard_link(dir.join("db"), dir.join("link")).unwrap();
        let watch = OpenWatch::new(&own, Box::new(clock.clone())).unwrap();
        let _unrelated = fs::File::create(dir.join("other")).unwrap();
        assert!(!watch.is_open());
        for handle in ["db", "db", "link"].map(|name| fs::File::open(dir.join(name)).unwrap()) {
            assert!(watch.is_open());
            drop(handle);
        }
        assert!(!watch.is_open());
        let _forgotten = fs::File::open(dir.join("db")).unwrap();
        assert!(watch.is_open());
        clock.advance(MAX_OPEN_TIME);
        assert!(!watch.is_open());
    }
}
