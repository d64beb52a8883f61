//! One run of a part: its processes, and the rows that it has measured.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use crate::grpc::Connection;
use crate::process::{Usage, exact_cpu_time, reset_peak_memory, written_bytes};
use crate::server::{Server, ServerFeatures, runtime};

/// The limit of each step.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A row ends after such a time in which the processes have needed less than a tenth of a core.
const QUIET_TIME: Duration = Duration::from_millis(15);
/// The time after which a member has begun to commit the writes of a row.
const COMMIT_TIME: Duration = Duration::from_millis(110);
/// The interval at which the peak memory of a command is read.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// The growth of a row's work with the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    Constant = 1,
    Linear = 10,
}

/// The cost of a feature for one server and one size.
#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) work: Work,
    pub(super) cpu: Duration,
    /// The sum of the peaks of the processes.
    pub(super) peak_bytes: u64,
}

/// Dropping it stops its processes, and deletes their files.
pub(super) struct Trial {
    pub(super) is_pintle: bool,
    /// The factor of all inputs.
    pub(super) scale: usize,
    pub(super) dir: PathBuf,
    program: PathBuf,
    pub(super) servers: Vec<Server>,
    /// Proxies and other commands that keep running.
    daemons: RefCell<Vec<Child>>,
    /// The highest peak of the commands in the current row.
    command_peak_bytes: Cell<u64>,
    rows: RefCell<Vec<Row>>,
    tasks: LocalSet,
    runtime: Runtime,
}

impl Trial {
    pub(super) fn new(
        program: &Path,
        is_pintle: bool,
        scale: usize,
        parent: &Path,
    ) -> anyhow::Result<Self> {
        let dir = std::path::absolute(parent.join(format!("features-{}", std::process::id())))?;
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        let (program, runtime) = (std::path::absolute(program)?, runtime()?);
        let (servers, daemons, command_peak_bytes, rows, tasks) = Default::default();
        Ok(Self {
            is_pintle,
            scale,
            dir,
            program,
            servers,
            daemons,
            command_peak_bytes,
            rows,
            tasks,
            runtime,
        })
    }

    pub(super) fn into_rows(self) -> Vec<Row> {
        self.rows.take()
    }

    /// Starts a member of a cluster of its own, with further options. Returns its client URL.
    pub(super) fn start(
        &mut self,
        features: ServerFeatures,
        options: &str,
    ) -> anyhow::Result<String> {
        // The timeout shortens the first election. Without the interval, pintle would commit later.
        let common = "--unsafe-no-fsync --election-timeout=500 --backend-batch-interval=100ms";
        let options = format!("{common} {options}");
        let options = Vec::from_iter(options.split_whitespace().map(str::to_owned));
        let (program, number) = (&self.program, self.servers.len());
        self.servers.push(Server::start_with(program, &self.dir, number, 1, features, &options)?);
        Ok(self.servers[number].endpoint(0).to_owned())
    }

    /// Restarts the first member, so that its caches do not hold the small input where they lack
    /// the large one. Returns a new connection.
    pub(super) fn empty_caches(&mut self) -> anyhow::Result<Connection> {
        let server = &mut self.servers[0];
        server.kill(0)?;
        server.restart(0)?;
        self.prepare(Connection::open(self.servers[0].endpoint(0)))
    }

    /// Starts a proxy of this kind for a member. Returns its URL when it accepts connections.
    pub(super) fn start_proxy(&self, kind: &str, endpoint: &str) -> anyhow::Result<String> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let endpoint = endpoint.trim_prefix("http://");
        self.start_daemon(&format!(
            "etcd {kind} start --endpoints={endpoint} --listen-addr={address}"
        ))?;
        self.prepare(async {
            while tokio::net::TcpStream::connect(address).await.is_err() {
                sleep(QUIET_TIME).await;
            }
            Ok(format!("http://{address}"))
        })
    }

    /// Starts a command that counts in all rows until [`Trial::stop_all`].
    pub(super) fn start_daemon(&self, line: &str) -> anyhow::Result<()> {
        let child = self.command(line)?.spawn().with_context(|| format!("start {line}"))?;
        self.daemons.borrow_mut().push(child);
        Ok(())
    }

    /// Stops all processes. Returns the servers, which still have their files.
    pub(super) fn stop_all(&mut self) -> anyhow::Result<Vec<Server>> {
        for mut daemon in self.daemons.take() {
            daemon.kill()?;
            daemon.wait()?;
        }
        // After SIGTERM, etcd would wait seconds for our connections.
        self.servers.iter_mut().try_for_each(|server| server.kill(0))?;
        Ok(std::mem::take(&mut self.servers))
    }

    /// Returns the command for a line, which begins with `etcd`, `etcdctl`, `etcdutl` or `openssl`.
    /// For pintle, `etcd` has its own commands too.
    fn command(&self, line: &str) -> anyhow::Result<Command> {
        let mut words = line.split_whitespace();
        let (program, first) = match (words.next().unwrap_or_default(), self.is_pintle) {
            ("openssl", _) => (PathBuf::from("/usr/bin/openssl"), None),
            ("etcd", _) => (self.program.clone(), None),
            (tool, true) => (self.program.clone(), Some(tool.trim_prefix("etcd"))),
            (tool, false) => (self.program.with_file_name(tool), None),
        };
        let mut command = Command::new(program);
        command.args(first).args(words).current_dir(&self.dir).env_clear().stdin(Stdio::null());
        command.stdout(File::create(self.dir.join("stdout"))?);
        command.stderr(File::create(self.dir.join("stderr"))?);
        Ok(command)
    }

    /// Runs a command, which must succeed. Its output goes to the file `stdout`.
    pub(super) async fn execute(&self, line: &str) -> anyhow::Result<()> {
        let mut child = self.command(line)?.spawn().with_context(|| format!("start {line}"))?;
        let status = loop {
            sleep(SAMPLE_INTERVAL).await;
            let peak = Usage::of_process(child.id().cast_signed())?.peak_bytes;
            self.command_peak_bytes.update(|highest| highest.max(peak));
            if let Some(status) = child.try_wait()? {
                break status;
            }
        };
        let errors = fs::read_to_string(self.dir.join("stderr"))?;
        ensure!(status.success(), "{line} has ended with {status}: {errors}");
        Ok(())
    }

    /// Takes a step that is not measured. Connections stay open from one step to the next.
    pub(super) fn prepare<T>(
        &self,
        step: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        self.tasks.block_on(&self.runtime, async { timeout(TIMEOUT, step).await? })
    }

    fn pids(&self) -> anyhow::Result<Vec<i32>> {
        let mut pids = Vec::from_iter(self.daemons.borrow().iter().map(|it| it.id().cast_signed()));
        for server in &self.servers {
            pids.extend(server.pids()?);
        }
        Ok(pids)
    }

    /// Measures a step, together with the work that it leaves to the background. If the last row
    /// has the same name, it keeps the lesser CPU time.
    pub(super) fn measure<T>(
        &self,
        name: &str,
        work: Work,
        step: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let pids = self.pids()?;
        let before = self.prepare(cpu_time_when_quiet(&pids))?;
        pids.iter().copied().try_for_each(reset_peak_memory)?;
        self.command_peak_bytes.take();
        let written = || pids.iter().copied().map(written_bytes).sum::<anyhow::Result<u64>>();
        let written_before = written()?;
        let result = self.prepare(step).context(name.to_owned())?;
        if written()? > written_before {
            self.runtime.block_on(async { sleep(COMMIT_TIME).await });
        }
        let pids = self.pids()?;
        let cpu = self.prepare(cpu_time_when_quiet(&pids))? - before;
        let peak_bytes = Usage::total_of(&pids)?.unwrap_or_default().peak_bytes;
        let peak_bytes = peak_bytes + self.command_peak_bytes.take();
        let mut rows = self.rows.borrow_mut();
        let earlier = rows.pop_if(|row| row.name == name);
        let cpu = earlier.map_or(cpu, |earlier| cpu.min(earlier.cpu));
        rows.push(Row { name: name.to_owned(), work, cpu, peak_bytes });
        Ok(result)
    }

    /// Measures a command three times, because the cost of a new process varies widely. `line` gets
    /// the number of the run.
    pub(super) fn measure_command(
        &self,
        name: &str,
        work: Work,
        line: impl Fn(usize) -> String,
    ) -> anyhow::Result<()> {
        (0..3).try_for_each(|run| self.measure(name, work, self.execute(&line(run))))
    }

    /// Measures a step that is taken a number of times, with the numbers from 0 on.
    pub(super) fn repeat<T>(
        &self,
        name: &str,
        work: Work,
        times: usize,
        mut step: impl AsyncFnMut(usize) -> anyhow::Result<T>,
    ) -> anyhow::Result<()> {
        self.measure(name, work, async {
            for number in 0..times {
                step(number).await?;
            }
            Ok(())
        })
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        let stopped = self.stop_all().map(drop);
        if let Err(error) = stopped.and_then(|()| Ok(fs::remove_dir_all(&self.dir)?)) {
            eprintln!("bench: processes or files in {} are left: {error:#}", self.dir.display());
        }
    }
}

/// Waits until the processes are idle. Returns their CPU time, with that of all ended commands.
async fn cpu_time_when_quiet(pids: &[i32]) -> anyhow::Result<Duration> {
    let read = || pids.iter().copied().map(exact_cpu_time).sum::<anyhow::Result<Duration>>();
    let mut cpu = read()?;
    loop {
        sleep(QUIET_TIME).await;
        let earlier = std::mem::replace(&mut cpu, read()?);
        if cpu - earlier < QUIET_TIME / 10 {
            let ended = getrusage(UsageWho::RUSAGE_CHILDREN)?;
            let micros = (ended.user_time() + ended.system_time()).num_microseconds();
            return Ok(cpu + Duration::from_micros(micros.unsigned_abs()));
        }
    }
}
