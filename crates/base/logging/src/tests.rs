use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::tz::{Offset, TimeZone};
use pintle_env::{Clock, ManualClock, Unpoisoned as _};
use pintle_goformat::{GoDuration, json_list};
use tracing_subscriber::layer::SubscriberExt;

use crate::layer::{ZapLayer, caller};
use crate::output::Outputs;
use crate::rotation::{RotatingFile, Rotation};
use crate::{Format, Level, LogConfig, Logger};

/// 2026-01-02T03:04:05.678901Z
const UNIX: Duration = Duration::from_micros(1_767_323_045_678_901);

struct LogCapture {
    logger: Logger,
    clock: ManualClock,
    bytes: Arc<Mutex<Vec<u8>>>,
    _subscriber: tracing::subscriber::DefaultGuard,
}

impl LogCapture {
    fn new(level: Level, format: Format, zone: TimeZone) -> LogCapture {
        let clock = ManualClock::default();
        clock.advance(UNIX);
        let bytes = Arc::new(Mutex::new(Vec::new()));
        let outputs = Outputs::memory(Arc::clone(&bytes));
        let logger = Logger::new(Arc::new(clock.clone()), level, format, outputs, zone);
        let subscriber = tracing_subscriber::registry().with(ZapLayer::new(logger.clone()));
        LogCapture {
            logger,
            clock,
            bytes,
            _subscriber: tracing::subscriber::set_default(subscriber),
        }
    }

    fn json() -> LogCapture {
        LogCapture::new(Level::Debug, Format::Json, TimeZone::UTC)
    }

    fn text(&self) -> String {
        let bytes = std::mem::take(&mut *self.bytes.lock().unpoisoned());
        String::from_utf8(bytes).expect("valid UTF-8")
    }

    /// Returns the captured lines, with source line numbers replaced by 1.
    fn lines(&self) -> Vec<String> {
        let unnumbered = |line: &str| match line.split_once("logging/tests.rs:") {
            Some((before, after)) => {
                let rest = after.trim_start_matches(|letter: char| letter.is_ascii_digit());
                format!("{before}logging/tests.rs:1{rest}")
            }
            None => line.to_owned(),
        };
        self.text().lines().map(unnumbered).collect()
    }
}

#[test]
fn a_json_line_equals_zaps() {
    let capture = LogCapture::json();
    tracing::warn!(
        "key \u{1}\\" = "t\tab",
        urls = %json_list(["a", "b"]),
        none = %json_list([""; 0]),
        count = 3_u64,
        on = true,
        took = %GoDuration::from_std(Duration::from_millis(60_500)),
        error = %"disk on fire",
        "took \"long\"\n"
    );
    assert_eq!(
        capture.lines(),
        ["{\"level\":\"warn\",\"ts\":\"2026-01-02T03:04:05.678901Z\",\
          \"caller\":\"logging/tests.rs:1\",\"msg\":\"took \\\"long\\\"\\n\",\
          \"key \\u0001\\\\\":\"t\\tab\",\"urls\":[\"a\",\"b\"],\"none\":[],\"count\":3,\
          \"on\":true,\"took\":\"1m0.5s\",\"error\":\"disk on fire\"}"]
    );
}

#[test]
fn the_console_format_has_tab_separated_columns() {
    let capture = LogCapture::new(Level::Info, Format::Console, TimeZone::fixed(Offset::MAX));
    tracing::info!("plain");
    tracing::info!(n = 1_u64, l = %json_list(["a:\"b\",c\\", ""]), "with fields");
    let lines = capture.lines();
    assert_eq!(lines[0], "2026-01-03T05:04:04.678901+2559\tinfo\tlogging/tests.rs:1\tplain");
    let fields = r#"{"n": 1, "l": ["a:\"b\",c\\", ""]}"#;
    assert!(lines[1].ends_with(&format!("\tinfo\tlogging/tests.rs:1\twith fields\t{fields}")));
}

#[test]
fn a_time_zone_offset_has_a_sign_and_no_colon() {
    let zone = TimeZone::fixed(
        Offset::from_seconds(-(9 * 3600 + 30 * 60)).expect("the offset is in range"),
    );
    let capture = LogCapture::new(Level::Info, Format::Json, zone);
    tracing::info!("m");
    assert!(capture.lines()[0].contains("\"ts\":\"2026-01-01T17:34:05.678901-0930\""));
}

#[test]
fn tracing_events_become_the_same_lines() {
    let capture = LogCapture::json();
    let urls = vec!["http://a:1".to_owned(), "quo\"te".to_owned()];
    let error = std::io::Error::other("no");
    let id = format_args!("{:x}", 255);
    tracing::info!("local-member-id" = %id, urls = %json_list(&urls), n = -3, "hello");
    tracing::error!(
        took = %GoDuration::from_std(Duration::from_micros(8167)),
        %error,
        f = 0.5,
        "failed {}",
        1
    );
    tracing::info!(target: "raft", "became leader");
    tracing::warn!(
        none = %json_list(Vec::<String>::new()),
        on = false,
        text = "[\"a\"]",
        odd = ?[1, 2]
    );
    let lines = capture.lines();
    let header = |level: &str, logger: &str| {
        format!(
            "{{\"level\":\"{level}\",\"ts\":\"2026-01-02T03:04:05.678901Z\",{logger}\
             \"caller\":\"logging/tests.rs:1\",\"msg\":"
        )
    };
    let info = header("info", "");
    assert_eq!(
        lines,
        [
            format!(
                "{info}\"hello\",\"local-member-id\":\"ff\",\
                 \"urls\":[\"http://a:1\",\"quo\\\"te\"],\"n\":-3}}"
            ),
            format!(
                "{}\"failed 1\",\"took\":\"8.167ms\",\"error\":\"no\",\"f\":0.5}}",
                header("error", "")
            ),
            format!("{}\"became leader\"}}", header("info", "\"logger\":\"raft\",")),
            format!(
                "{}\"\",\"none\":[],\"on\":false,\"text\":\"[\\\"a\\\"]\",\"odd\":\"[1, 2]\"}}",
                header("warn", "")
            ),
        ]
    );
}

#[test]
fn drops_events_below_the_level_and_of_noisy_crates() {
    let capture = LogCapture::new(Level::Info, Format::Json, TimeZone::UTC);
    tracing::debug!("quiet");
    tracing::info!(target: "h2::codec", "chatter");
    tracing::warn!(target: "h2::codec", "trouble");
    let lines = capture.lines();
    assert_eq!(lines.len(), 1);
    assert!(lines[0].contains("trouble") && !lines[0].contains("\"logger\""));
    let fatal = LogCapture::new(Level::Fatal, Format::Json, TimeZone::UTC);
    tracing::warn!("quiet");
    tracing::error!(fatal = true, "the end");
    tracing::error!("quiet too");
    let lines = fatal.lines();
    assert_eq!(lines.len(), 1);
    assert!(lines[0].starts_with("{\"level\":\"fatal\"") && lines[0].ends_with("\"the end\"}"));
}

#[test]
fn samples_repeated_messages_within_each_second() {
    let capture = LogCapture::json();
    let flood = |times| {
        for _ in 0..times {
            tracing::info!("again");
        }
        capture.lines().len()
    };
    assert_eq!(flood(100), 100);
    assert_eq!(flood(250), 2);
    tracing::warn!("again");
    assert_eq!(capture.lines().len(), 1);
    capture.clock.advance(Duration::from_secs(1));
    assert_eq!(flood(150), 100);
}

#[test]
fn the_caller_is_the_last_directory_and_the_file() {
    assert_eq!(caller("crates/member/node/src/boot.rs", 7), "node/boot.rs:7");
    assert_eq!(caller("crates/store/mvcc/src/watch/hub.rs", 7), "watch/hub.rs:7");
    assert_eq!(caller("/r/h2-0.4.20/src/codec/mod.rs", 1), "codec/mod.rs:1");
    assert_eq!(caller("main.rs", 1), "main.rs:1");
}

fn directory(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("pintle-log-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&path);
    std::fs::create_dir_all(&path).expect("the directory can be created");
    path
}

#[test]
fn appends_to_a_log_file_or_names_the_one_that_cannot_be_opened() {
    let directory = directory("file");
    let path = directory.join("etcd.log");
    std::fs::write(&path, b"before\n").expect("the write succeeds");
    let capture = LogCapture::json();
    let name = path.display().to_string();
    let config = |outputs: &str| LogConfig {
        level: Level::Warn,
        format: Format::Json,
        outputs: vec![outputs.into()],
        rotation: None,
    };
    capture.logger.configure(&config(&name)).expect("the file can be opened");
    tracing::info!("too little");
    tracing::warn!("enough");
    let text = std::fs::read_to_string(&path).expect("the text is valid");
    assert!(text.starts_with("before\n{\"level\":\"warn\"") && text.lines().count() == 2);
    let error = capture.logger.configure(&config("")).expect_err("the path is empty");
    assert_eq!(error.to_string(), "open sink \"\": open : no such file or directory");
    std::fs::remove_dir_all(directory).expect("the file can be removed");
}

fn names(directory: &PathBuf) -> Vec<String> {
    let entries = std::fs::read_dir(directory).expect("the directory can be read");
    let mut names: Vec<_> = entries
        .map(|entry| entry.expect("it exists").file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

#[test]
fn rotates_a_full_file_and_removes_old_ones() {
    let directory = directory("rotation");
    let clock = ManualClock::default();
    clock.advance(UNIX);
    let rotation =
        Rotation { max_size_megabytes: 1, max_backups: 2, max_age_days: 3, ..Rotation::default() };
    let path = directory.join("etcd.log");
    let mut file = RotatingFile::new(&path, rotation, Arc::new(clock.clone()));
    std::fs::write(directory.join("etcd-2026-notes.log"), b"not ours").expect("the write succeeds");
    let half = vec![b'x'; 600 * 1024];
    let mut write = || file.write(&half).expect("the write succeeds");
    write();
    write();
    let first = "etcd-2026-01-02T03-04-05.678.log";
    assert_eq!(names(&directory), [first, "etcd-2026-notes.log", "etcd.log"]);
    clock.advance(Duration::from_secs(60));
    write();
    clock.advance(Duration::from_secs(60));
    write();
    // `max_backups` is 2, so the first file is removed.
    assert_eq!(
        names(&directory)[..3],
        [
            "etcd-2026-01-02T03-05-05.678.log",
            "etcd-2026-01-02T03-06-05.678.log",
            "etcd-2026-notes.log"
        ]
    );
    clock.advance(Duration::from_secs(4 * 24 * 3600));
    write();
    // Files older than `max_age_days` are removed, too.
    assert_eq!(
        names(&directory),
        ["etcd-2026-01-06T03-06-05.678.log", "etcd-2026-notes.log", "etcd.log"]
    );
    let length = std::fs::metadata(&path).expect("it exists").len();
    assert_eq!(length, half.len() as u64);
    assert_eq!(clock.now(), clock.unix());
    std::fs::remove_dir_all(directory).expect("the file can be removed");
}

#[test]
fn rotates_a_file_whose_name_is_not_valid_utf8() {
    let directory = directory("latin-1");
    let clock = ManualClock::default();
    clock.advance(UNIX);
    let rotation = Rotation { max_size_megabytes: 1, max_backups: 1, ..Rotation::default() };
    let path = directory.join(OsStr::from_bytes(b"\xe9tcd.log"));
    let mut file = RotatingFile::new(&path, rotation, Arc::new(clock.clone()));
    for _ in 0..4 {
        file.write(&vec![b'x'; 600 * 1024]).expect("the write succeeds");
        clock.advance(Duration::from_secs(60));
    }
    let entries = std::fs::read_dir(&directory).expect("the directory can be read");
    let mut names: Vec<_> = entries.map(|entry| entry.expect("it exists").file_name()).collect();
    names.sort();
    let old = OsStr::from_bytes(b"\xe9tcd-2026-01-02T03-07-05.678.log");
    assert_eq!(names, [old, path.file_name().expect("the path has one")]);
    std::fs::remove_dir_all(directory).expect("the file can be removed");
}

#[test]
fn compresses_old_files_and_counts_them_as_backups() {
    use std::io::Read as _;
    let directory = directory("compression");
    let clock = ManualClock::default();
    clock.advance(UNIX);
    let rotation =
        Rotation { max_size_megabytes: 1, max_backups: 2, compress: true, ..Rotation::default() };
    let path = directory.join("etcd.log");
    let half = vec![b'x'; 600 * 1024];
    for _ in 0..4 {
        // Dropping the file waits until old files are compressed.
        let mut file = RotatingFile::new(&path, rotation.clone(), Arc::new(clock.clone()));
        file.write(&half).expect("the write succeeds");
        clock.advance(Duration::from_secs(60));
    }
    let second = "etcd-2026-01-02T03-06-05.678.log.gz";
    assert_eq!(names(&directory), [second, "etcd-2026-01-02T03-07-05.678.log.gz", "etcd.log"]);
    let mut plain = Vec::new();
    let compressed = std::fs::File::open(directory.join(second)).expect("the file can be opened");
    flate2::read::GzDecoder::new(compressed).read_to_end(&mut plain).expect("valid gzip data");
    assert_eq!(plain, half);
    std::fs::remove_dir_all(directory).expect("the file can be removed");
}

#[test]
fn a_panic_writes_the_queued_lines_before_the_exit() {
    const IS_CHILD: &str = "PINTLE_TEST_PANIC";
    const LINES: usize = 300;
    if std::env::var_os(IS_CHILD).is_some() {
        let logger = Logger::startup(Arc::new(ManualClock::default()));
        logger.start_queues();
        logger.install();
        (0..LINES).for_each(|number| tracing::info!("{number}"));
        panic!("the end");
    }
    let mut child = std::process::Command::new(std::env::current_exe().expect("it exists"));
    child.arg("a_panic_writes_the_queued_lines_before_the_exit").env(IS_CHILD, "1");
    let output = child.output().expect("the process starts");
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stderr).expect("valid UTF-8");
    assert_eq!(text.lines().count(), LINES + 1);
    assert!(text.ends_with("\"msg\":\"the end\"}\n"), "{text}");
}
