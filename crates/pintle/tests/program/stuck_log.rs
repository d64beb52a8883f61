//! A log output that nobody reads stops neither a process, nor its other outputs, nor its exit.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use pintle_testkit::TempDir;
use rustix::io::ioctl_fionbio;
use rustix::process::{Pid, Signal, kill_process};

#[expect(clippy::disallowed_methods, reason = "another process cannot wake this one")]
fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn full_pipe(is_blocking: bool) -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, mut writer) = io::pipe()?;
    ioctl_fionbio(&writer, true)?;
    while writer.write(b"\n").is_ok() {}
    ioctl_fionbio(&writer, !is_blocking)?;
    Ok((reader, writer))
}

/// The program, with a full pipe as its standard error. Dropping it kills the process.
struct Process {
    child: Child,
    stderr: PipeReader,
    directory: TempDir,
}

impl Process {
    fn start(arguments: &str, is_blocking: bool) -> io::Result<Process> {
        let (directory, (stderr, pipe)) = (TempDir::new("stuck-log"), full_pipe(is_blocking)?);
        let mut command = Command::new(env!("CARGO_BIN_EXE_pintle"));
        command.args(arguments.split_whitespace()).env_clear().current_dir(directory.path());
        Ok(Process { child: command.stderr(pipe).spawn()?, stderr, directory })
    }

    /// Starts a member that also logs to a file, and to a device that refuses every line.
    fn member(is_blocking: bool) -> io::Result<Process> {
        let arguments = "--unsafe-no-fsync --log-outputs=stderr,log,/dev/full \
            --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0 \
            --listen-peer-urls=http://127.0.0.1:0";
        Process::start(arguments, is_blocking)
    }

    fn log_file(&self) -> String {
        std::fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    /// Waits until the member serves clients, and returns its address.
    fn address(&self) -> String {
        wait_for("the member to serve", || {
            let log = self.log_file();
            let line = log.lines().find(|line| line.contains("serving client traffic"))?;
            let line: serde_json::Value = serde_json::from_str(line).ok()?;
            line["address"].as_str().map(str::to_owned)
        })
    }

    fn terminate(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?)
    }

    fn exit_status(&mut self) -> ExitStatus {
        wait_for("the exit", || self.child.try_wait().expect("it is our child"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn get(address: &str, path: &str) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(address).ok()?, String::new());
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
    stream.read_to_string(&mut response).ok().map(|_| response)
}

#[test]
fn a_member_serves_counts_lost_lines_and_stops() -> io::Result<()> {
    let mut member = Process::member(true)?;
    let address = member.address();
    wait_for("health", || get(&address, "/health").filter(|it| it.contains(r#""health":"true""#)));
    wait_for("the count of lost lines", || {
        let metrics = get(&address, "/metrics")?;
        let count =
            metrics.lines().find_map(|it| it.strip_prefix("pintle_log_dropped_lines_total"));
        (count? != " 0").then_some(())
    });
    member.terminate()?;
    assert_eq!(member.exit_status().signal(), Some(Signal::TERM.as_raw()));
    assert!(member.log_file().contains("closed etcd server"));
    Ok(())
}

#[test]
fn a_reader_that_returns_during_the_exit_gets_all_lines() -> io::Result<()> {
    for is_blocking in [true, false] {
        let (mut member, mut stderr) = (Process::member(is_blocking)?, String::new());
        member.address();
        member.terminate()?;
        wait_for("the stop", || member.log_file().contains("closed etcd server").then_some(()));
        member.stderr.read_to_string(&mut stderr)?;
        // Lines of different threads may be in another order.
        let log = member.log_file();
        assert!(log.lines().all(|line| stderr.contains(line)), "{}", stderr.trim());
    }
    Ok(())
}

#[test]
fn a_failed_start_ends_the_process() -> io::Result<()> {
    let failing = [
        "--election-timeout=1",
        "grpc-proxy start --experimental-leasing-prefix=a",
        "gateway start --endpoints=127.0.0.1:1 --listen-addr=127.0.0.1:port",
    ];
    for process in failing.map(|arguments| Process::start(arguments, true)) {
        assert_eq!(process?.exit_status().code(), Some(1));
    }
    Ok(())
}
