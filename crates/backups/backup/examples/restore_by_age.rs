//! Measures restores of the newest state from buckets that are a day and a month old.
//!
//! A simulated member takes a write each second, with the default intervals, and prunes nothing.
//! Another run takes over each day. The argument is the `pintle` that restores, from a bucket in
//! memory that this program serves on loopback.

use std::collections::BTreeMap;
use std::error::Error;
use std::ffi::OsStr;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pintle_backup::{
    Buffer, Identity, Keys, Merging, Shipper, ShipperOptions, Store, Target, Visitor,
};
use pintle_env::{Clock as _, ManualClock, Random, RealClock, SimDisk};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    CompactionRequest, InternalRaftRequest, PutRequest, RequestHeader,
};
use pintle_proto::raftpb::{ConfState, Entry};
use pintle_state::{Image, SnapshotInfo, State};

const DAY: u64 = 86_400;
/// The time from the last takeover to the disaster: half of the intervals of bases and of merges.
const LAST_SECONDS: u64 = 3 * 3600 + 300;
const ROUNDS: usize = 5;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A bucket in memory.
#[derive(Debug, Default)]
struct Bucket {
    objects: Mutex<BTreeMap<String, Bytes>>,
    requests: AtomicU64,
}

struct Member(State);

fn main() -> Result<()> {
    let pintle = std::env::args_os().nth(1).ok_or("the argument is the path of pintle")?;
    let mut out = io::stdout();
    writeln!(out, "| age | ms | requests | peak MiB |\n|---|--:|--:|--:|")?;
    for days in [1, 30] {
        let bucket = Arc::new(Bucket::default());
        fill(&bucket, days)?;
        let port = serve(Arc::clone(&bucket))?;
        let mut rounds = (0..ROUNDS).map(|_| restore(&pintle, port)).collect::<Result<Vec<_>>>()?;
        rounds.sort_unstable();
        let (time, peak_kib) = rounds[ROUNDS / 2];
        let requests = bucket.requests.load(Relaxed) / ROUNDS as u64;
        writeln!(out, "| {days} d | {} | {requests} | {} |", time.as_millis(), peak_kib >> 10)?;
    }
    Ok(())
}

fn fill(bucket: &Arc<Bucket>, days: u64) -> Result<()> {
    let disk = Arc::new(SimDisk::new(0));
    let backend =
        pintle_mvcc::Backend::open(disk, Path::new("/db"), pintle_bolt::Options::default())?;
    let mut member = Member(State::open(backend, pintle_state::Options::default())?);
    member.0.set_conf_state(ConfState::default());
    let (clock, store) =
        (ManualClock::default(), Store::new(Arc::clone(bucket) as _, Keys::default()));
    let buffer = Buffer::new(Arc::new(clock.clone()), 64 << 20);
    let mut tap = pintle_backup::tap(vec![buffer.clone()], member.0.views());
    let options = ShipperOptions {
        identity: Identity::default(),
        log_interval: Duration::from_secs(1),
        full_interval: Duration::from_secs(6 * 3600),
        search_interval: Duration::from_secs(5),
        max_log_bytes: 1 << 30,
        object_bytes: pintle_backup::object_bytes(),
        merging: Merging { max_count: 600, uses_windows: true, deletes: true },
        spool: None,
        label: None,
    };
    for day in 0..=days {
        let mut shipper =
            Shipper::new(store.clone(), buffer.clone(), options.clone(), Random::new(day));
        for _ in 0..if day < days { DAY } else { LAST_SECONDS } {
            tap(member.write()?, &member.0);
            clock.advance(Duration::from_secs(1));
            while shipper.step(&mut member)?.is_zero() {}
        }
    }
    Ok(())
}

impl Member {
    /// Rewrites one of a thousand keys. Every five minutes, it compacts instead.
    fn write(&mut self) -> Result<Entry> {
        let index = self.0.applied().index + 1;
        let header = Some(RequestHeader { id: index, ..RequestHeader::default() });
        let mut request = InternalRaftRequest { header, ..Default::default() };
        if index.is_multiple_of(300) {
            let revision = self.0.views().reader.current_revision();
            request.compaction = Some(CompactionRequest { revision, physical: false });
        } else {
            let (key, value) = ((index % 1000).to_string().into(), vec![0; 100].into());
            request.put = Some(PutRequest { key, value, ..PutRequest::default() });
        }
        let data = Some(request.encode_to_vec().into());
        let entry = Entry { index: Some(index), term: Some(1), r#type: Some(0), data };
        if let Some(mut job) = self.0.apply_stored(&entry)? {
            while job.step(10_000)? == pintle_mvcc::CompactionProgress::More {}
            self.0.seal();
            self.0.views().backend.commit_sealed()?;
        }
        Ok(entry)
    }
}

impl pintle_backup::Member for Member {
    fn applied(&self) -> u64 {
        self.0.applied().index
    }

    fn is_up_to_date(&mut self) -> bool {
        true
    }

    fn add_entry(&mut self) {}

    fn poll_image(&mut self) -> Option<Image> {
        self.0.seal();
        self.0.views().backend.commit_sealed().ok()?;
        Some(Image::new(SnapshotInfo::of(&self.0)?, &self.0))
    }
}

/// Returns the time and the peak memory in KiB of one restore.
fn restore(pintle: &OsStr, port: u16) -> Result<(Duration, u64)> {
    let dir = std::env::temp_dir().join(format!("restore-by-age-{}", std::process::id()));
    let (clock, mut command) = (RealClock::new(), Command::new(pintle));
    command.args(["backup", "restore", &format!("s3://bucket?endpoint=http://127.0.0.1:{port}")]);
    command.envs([("AWS_ACCESS_KEY_ID", "unused"), ("AWS_SECRET_ACCESS_KEY", "unused")]);
    let mut child = command.arg("--data-dir").arg(&dir).stdout(Stdio::null()).spawn()?;
    let mut peak_kib = 0;
    let status = loop {
        let text = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak_kib =
            line.and_then(|it| it.split_whitespace().next()?.parse().ok()).unwrap_or(peak_kib);
        if let Some(status) = child.try_wait()? {
            break status;
        }
        std::thread::park_timeout(Duration::from_millis(2));
    };
    let time = clock.now();
    std::fs::remove_dir_all(&dir).map_err(|_| format!("the restore has ended with {status}"))?;
    Ok((time, peak_kib))
}

/// Answers downloads and listings in the way of S3, until the process ends. Returns the port.
fn serve(bucket: Arc<Bucket>) -> io::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let bucket = Arc::clone(&bucket);
            std::thread::spawn(move || bucket.answer_all(&stream));
        }
    });
    Ok(port)
}

impl Bucket {
    fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer_all(&self, mut stream: &TcpStream) -> io::Result<()> {
        for line in BufReader::new(stream).lines() {
            let line = line?.replace("%2F", "/");
            let Some(url) = line.strip_prefix("GET /bucket").and_then(|it| it.split(' ').next())
            else {
                continue;
            };
            self.requests.fetch_add(1, Relaxed);
            let body = match url.split_once('?') {
                Some((_, query)) => self.page(query).into(),
                None => self.get(&url[1..])?,
            };
            let head = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nETag: \"1\"\r\n\
                 Last-Modified: Thu, 01 Jan 1970 00:00:00 GMT\r\n\r\n",
                body.len()
            );
            stream.write_all(&[head.as_bytes(), &body].concat())?;
        }
        Ok(())
    }

    fn page(&self, query: &str) -> String {
        let value = |name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or("");
        let after = value("continuation-token=").max(value("start-after="));
        let (names, mut page) = (self.names(value("prefix="), after, 1001), String::new());
        for name in names.iter().take(1000) {
            let rest = "<Size>1</Size><LastModified>1970-01-01T00:00:00Z</LastModified>";
            let _ = write!(page, "<Contents><Key>{name}</Key>{rest}</Contents>");
        }
        if names.len() > 1000 {
            let _ = write!(page, "<NextContinuationToken>{}</NextContinuationToken>", names[999]);
        }
        format!("<ListBucketResult>{page}</ListBucketResult>")
    }

    fn names(&self, prefix: &str, after: &str, limit: usize) -> Vec<String> {
        let objects = self.objects();
        let names = objects.range(prefix.max(after).to_owned()..).map(|(name, _)| name);
        let names = names.filter(|name| *name != after).take_while(|name| name.starts_with(prefix));
        names.take(limit).cloned().collect()
    }
}

impl Target for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.objects().insert(name.to_owned(), bytes);
        Ok(())
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        self.objects().get(name).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        let _ =
            self.names(&format!("{directory}/"), start, usize::MAX).into_iter().try_for_each(visit);
        Ok(())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        names.iter().for_each(|name| drop(self.objects().remove(name)));
        Ok(())
    }
}
