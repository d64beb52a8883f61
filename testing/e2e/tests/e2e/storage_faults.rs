//! Damaged files, full disks, and data directories that are in use or unusable. A member either
//! starts with all acknowledged writes, or logs the error and exits. After the repair all data is
//! there.

mod check;
mod damaged_files;
mod data_dir;
mod full_disk;

use std::fs;
use std::path::{Path, PathBuf};

use pintle_e2e::GrpcClient;
use pintle_proto::etcdserverpb::{HashKvRequest, RangeResponse};

use crate::comparison::{Session, with_timeout};

/// Flags that keep changes in the log and out of the db file, even if the process is killed.
const LOG_ONLY: [&str; 2] = ["--backend-batch-interval=10m", "--backend-batch-limit=1000000"];

/// All keys of a member, and their hash.
#[derive(Debug, PartialEq)]
struct Contents {
    all: RangeResponse,
    hash: u32,
}

async fn contents(session: &Session) -> Contents {
    let mut all =
        with_timeout("all keys", session.grpc.call(&pintle_e2e::all_keys(0))).await.unwrap();
    // The term increases with each start.
    all.header.as_mut().expect("a reply has a header").raft_term = 0;
    let hash =
        with_timeout("a hash", session.grpc.call(&HashKvRequest { revision: 0 })).await.unwrap();
    Contents { all, hash: hash.hash }
}

/// Restarts the member on the current files. Returns its log if it does not start, which
/// `utl check` must have predicted.
async fn restart(session: &mut Session) -> Result<(), String> {
    let server = session.server.clone();
    let verdict = (server.name == "pintle").then(|| crate::verdicts::check(&session.member, &[]));
    let started = session.member.restart(&server);
    if let Some(verdict) = verdict {
        assert_eq!(verdict.code, i32::from(started.is_err()), "{verdict:?}, {started:?}");
    }
    let log = session.member.log();
    let panicked = session.server.name == "pintle" && log.contains("panicked at");
    assert!(!panicked, "{}", session.member.log_tail());
    if started.is_ok() {
        session.grpc = GrpcClient::connect(session.member.address()).await.unwrap();
        return Ok(());
    }
    let status = session.member.exit_status().expect("a member that does not become ready exits");
    if session.server.name == "pintle" {
        assert_eq!(status.code(), Some(1), "{}", session.member.log_tail());
    }
    Err(log)
}

/// Returns the last error or fatal line of a log.
fn last_error(log: &str) -> String {
    let bad =
        |line: &&str| line.contains("\"level\":\"fatal\"") || line.contains("\"level\":\"error\"");
    log.lines().rfind(bad).unwrap_or_default().to_owned()
}

/// The original content of a file.
struct FileBackup {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl FileBackup {
    fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), bytes: fs::read(path).unwrap() }
    }

    /// Writes the file with a modification.
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.bytes.clone();
        change(&mut bytes);
        fs::write(&self.path, bytes).unwrap();
    }

    fn restore(&self) {
        fs::write(&self.path, &self.bytes).unwrap();
    }
}

fn db_path(session: &Session) -> PathBuf {
    session.member.data_dir().join("member/snap/db")
}

/// Returns the newest segment of the write-ahead log.
fn newest_segment(session: &Session) -> PathBuf {
    let folder = fs::read_dir(session.member.data_dir().join("member/wal")).unwrap();
    let paths = folder.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|end| end == "wal")).max().unwrap()
}

/// Returns the length without the zeros at the end.
fn data_len(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}
