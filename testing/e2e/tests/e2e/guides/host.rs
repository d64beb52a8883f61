//! Simulated hosts with an address on loopback, and a directory in place of `/`.

use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{Server, TempDir, in_path, workspace_root};

/// The service of pintle's packages, as far as the guides need it.
const PINTLE_SERVICE: &str = "\
[Service]
EnvironmentFile=/etc/default/etcd
ExecStart=pintle-service
";

/// Replacements for programs of a real host.
const PROGRAMS: &str = "testing/e2e/tests/e2e/guides/bin";

/// Directories of the guides that are in the directory of the host.
const DIRECTORIES: [&str; 4] = ["/etc/", "/var/lib/", "/run/", "/mnt/"];

/// Hosts that reach each other. The guides call them 10.0.0.1 and so on.
pub(super) struct Network {
    pub(super) hosts: Vec<Host>,
    directory: TempDir,
}

impl Network {
    /// Returns hosts on which pintle is installed.
    pub(super) fn new(name: &str, hosts: u8) -> Self {
        let pintle = Server::pintle();
        in_path("openssl");
        in_path("curl");
        let directory = TempDir::new(name);
        let programs = directory.path().join("programs");
        std::fs::create_dir(&programs).expect("the directory can be created");
        let mut install = Command::new(&pintle.path);
        install.arg("install-links").arg(&programs);
        let installed =
            pintle_e2e::run(&mut install, "", directory.path()).expect("pintle can be run");
        assert_eq!(installed.code, 0, "{}", installed.stderr);
        std::os::unix::fs::symlink(&pintle.path, programs.join("pintle")).expect("a new link");
        // No other test has this port, so no other one has these addresses.
        let [high, low] = pintle_e2e::free_port().to_be_bytes();
        let subnet = format!("127.{high}.{low}.");
        let host = |number| Host::new(directory.path(), &subnet, number, &programs);
        Self { hosts: (1..=hosts).map(host).collect(), directory }
    }

    /// Adds a program to the `PATH` of all hosts.
    pub(super) fn install(&self, program: &Path) {
        let name = program.file_name().expect("it is a file");
        let link = self.directory.path().join("programs").join(name);
        std::os::unix::fs::symlink(program, link).expect("a new link");
    }
}

pub(super) struct Host {
    root: PathBuf,
    path: String,
    /// Texts of the guides, and those that replace them.
    replacements: Vec<(String, String)>,
}

impl Host {
    fn new(parent: &Path, subnet: &str, number: u8, programs: &Path) -> Self {
        let root = parent.join(format!("{subnet}{number}"));
        let bin = workspace_root().join(PROGRAMS);
        let path = std::env::var("PATH").unwrap_or_default();
        let pintle = programs.join("pintle").display().to_string();
        let loopback = format!("{subnet}{}", 100 + number);
        let mut replacements = vec![
            ("10.0.0.".to_owned(), subnet.to_owned()),
            // Each host has a loopback address of its own.
            ("127.0.0.1".to_owned(), loopback.clone()),
            // Members check the source address of peers, which is the real 127.0.0.1 here.
            (format!("IP:{loopback}"), format!("IP:{loopback},IP:127.0.0.1")),
            ("/usr/bin/pintle".to_owned(), pintle),
        ];
        let directories = DIRECTORIES.iter();
        let in_root = |name: &&str| ((*name).to_owned(), format!("{}{name}", root.display()));
        replacements.extend(directories.map(in_root));
        let path = format!("{}:{}:{path}", bin.display(), programs.display());
        let host = Self { root, path, replacements };
        host.write("/etc/systemd/system/pintle.service", PINTLE_SERVICE);
        host.write("/etc/default/etcd", "# settings of the package\n");
        std::fs::create_dir_all(host.file("/var/lib/etcd")).expect("a new directory");
        host
    }

    /// Returns the address that other hosts use.
    pub(super) fn address(&self) -> &str {
        let name = self.root.file_name().and_then(|name| name.to_str());
        name.expect("the directory is called like the address")
    }

    /// Returns the path of a file, whose name begins with one of [`DIRECTORIES`].
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.root.join(name.trim_start_matches('/'))
    }

    /// Returns a text of a guide with the addresses and paths of this host.
    pub(super) fn localize(&self, text: &str) -> String {
        let replace = |text: String, (from, to): &(String, String)| text.replace(from, to);
        self.replacements.iter().fold(text.to_owned(), replace)
    }

    /// Writes a file with the addresses and paths of this host.
    pub(super) fn write(&self, name: &str, text: &str) {
        let file = self.file(name);
        std::fs::create_dir_all(file.parent().expect("it is in a directory")).expect("writable");
        std::fs::write(file, self.localize(text)).expect("the file can be written");
    }

    /// Runs commands of a guide in a new shell. Returns their output.
    pub(super) fn run(&self, commands: &str) -> String {
        let script = self.localize(commands);
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", &script]).current_dir(&self.root);
        command.env("PATH", &self.path).env("ROOT", &self.root).env("XDG_CONFIG_HOME", &self.root);
        let output = pintle_e2e::run(&mut command, "", &self.root).expect("bash can be started");
        let (out, errors) = (output.stdout, output.stderr);
        assert_eq!(output.code, 0, "{script}\n{out}\n{errors}\n{}", self.logs());
        eprintln!("$ {}\n{out}{errors}", commands.trim().replace('\n', "\n  "));
        out
    }

    /// Returns the ends of the logs of all services.
    fn logs(&self) -> String {
        let mut logs = String::new();
        for file in self.run_files("log") {
            let log = std::fs::read(&file).unwrap_or_default();
            let log = String::from_utf8_lossy(&log).into_owned();
            let lines: Vec<_> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(20)..].join("\n");
            logs.push_str(&format!("{} ends with:\n{tail}\n", file.display()));
        }
        logs
    }

    /// Returns the files with this extension that the services of the host have.
    fn run_files(&self, extension: &str) -> Vec<PathBuf> {
        let files = std::fs::read_dir(self.root.join("run")).into_iter().flatten().flatten();
        let files = files.map(|entry| entry.path());
        files.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for file in self.run_files("pid") {
            let service = file.file_stem().unwrap_or_default();
            let mut stop = Command::new(workspace_root().join(PROGRAMS).join("systemctl"));
            stop.arg("stop").arg(service).env("PATH", &self.path).env("ROOT", &self.root);
            let stopped = stop.status();
            if !std::thread::panicking() {
                assert!(stopped.is_ok_and(|status| status.success()), "{service:?} still runs");
            }
        }
    }
}
