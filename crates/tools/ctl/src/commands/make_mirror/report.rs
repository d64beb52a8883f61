//! The output of a mirror: etcdctl's numbers on standard output, and messages on standard error.

use std::io::{self, Write as _};
use std::time::Duration;

use pintle_mirror::v3::{Failure, Report};
use pintle_print::progress::{Progress, Unit};
use tokio::time::Instant;

use crate::{Error, Streams};

/// The interval at which the number of copied changes is printed.
const TOTAL_INTERVAL: Duration = Duration::from_secs(30);

/// The output of a mirror.
#[derive(Debug)]
pub(super) struct Output<'a> {
    streams: &'a mut Streams,
    progress: Progress,
    total: u64,
    next_total: Instant,
    /// The number of revisions that are not copied yet.
    behind: i64,
}

impl<'a> Output<'a> {
    pub(super) fn new(streams: &'a mut Streams) -> Output<'a> {
        let progress = Progress::new("Mirroring", Unit::Items, None);
        let next_total = Instant::now() + TOTAL_INTERVAL;
        Output { streams, progress, total: 0, next_total, behind: 0 }
    }
}

impl Report for Output<'_> {
    fn line(&mut self, text: &str) -> io::Result<()> {
        let Output { streams, progress, .. } = self;
        progress.hide_during(|| writeln!(streams.errors, "{text}"))
    }

    fn split_revision(
        &mut self,
        revision: i64,
        changes: usize,
        transactions: usize,
    ) -> io::Result<()> {
        self.line(&format!(
            "revision {revision} has {changes} changes, more than --max-txn-ops: it becomes \
             {transactions} transactions, and so do others like it"
        ))
    }

    fn add(&mut self, changes: usize) -> io::Result<()> {
        self.total += changes as u64;
        self.progress.set(self.total);
        self.tick()
    }

    fn set_behind(&mut self, revisions: i64) {
        self.behind = revisions.max(0);
        self.progress.set_note(&format!("{} revisions behind", self.behind));
    }

    /// Prints the number of copied changes if it is time for that.
    fn tick(&mut self) -> io::Result<()> {
        let now = Instant::now();
        if now < self.next_total {
            return Ok(());
        }
        self.next_total = now + TOTAL_INTERVAL;
        let Output { streams, progress, total, behind, .. } = self;
        progress.hide_during(|| {
            writeln!(streams.output, "{total}")?;
            streams.output.flush()?;
            writeln!(streams.errors, "{behind} revisions behind")
        })
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        let remedy = match failure {
            Failure::Output(error) => return error.into(),
            Failure::Diverged(_) => {
                ". Bring them back to the source, or run the mirror once with --resync to \
                 overwrite and delete them"
            }
            Failure::Running => ": stop it, or choose another --dest-prefix",
            Failure::StartCompacted => "; without --rev, all keys are copied",
            Failure::Overlap => ": choose a --dest-prefix that does not begin with --prefix",
            Failure::Differs(_) => {
                ": stop its other writers, and add --resync to overwrite their changes"
            }
            _ => "",
        };
        Error::failed(format!("{failure}{remedy}"))
    }
}
