//! Installs the packages in a minimal Debian system, and runs the server as systemd would.
//!
//! `packaging/linux/debian-root.sh` creates the system. `PINTLE_DEBIAN_ROOT` is its directory, by
//! default `target/debian-root`. Each test works on a copy.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use pintle_e2e::{RunningCommand, Server, TempDir, free_port, workspace_root};
use pintle_testkit::require;

/// Builds the packages from the program under test, in a new directory.
fn packages() -> TempDir {
    require("nfpm", workspace_root().join("target/tools/bin/nfpm").exists());
    let output = TempDir::new("packages");
    let input = TempDir::new("program");
    let mut xtask = Command::new(pintle_e2e::xtask());
    xtask.args(["dist", "packages", "--program"]).arg(stripped(&Server::pintle(), input.path()));
    run(xtask.arg("--output").arg(output.path()));
    output
}

/// Copies a server into a directory without its debug information, which takes long to compress.
pub(crate) fn stripped(server: &Server, directory: &Path) -> PathBuf {
    let copy = directory.join("pintle");
    run(Command::new("strip").arg("-o").arg(&copy).arg(&server.path));
    copy
}

/// Returns the only file in a directory whose name has this beginning and end.
fn find(directory: &Path, start: &str, end: &str) -> PathBuf {
    let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    let found: Vec<_> = names.filter(|it| it.starts_with(start) && it.ends_with(end)).collect();
    assert_eq!(found.len(), 1, "{start}*{end} in {}: {found:?}", directory.display());
    directory.join(&found[0])
}

/// Runs a program and returns its output and errors. It must succeed.
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {}\n{text}", output.status);
    text
}

/// A copy of the Debian system, with the package of pintle in `/packages`.
struct Debian {
    _directory: TempDir,
    packages: TempDir,
    root: PathBuf,
}

impl Debian {
    fn new(name: &str) -> Self {
        let original = pintle_testkit::configured_path("PINTLE_DEBIAN_ROOT", "target/debian-root");
        require("root", rustix::process::geteuid().is_root());
        require("a Debian system", original.exists());
        let packages = packages();
        let directory = TempDir::new(name);
        let root = directory.join("root");
        // The dot makes `cp` follow a link to the directory.
        let files = original.join(".");
        run(Command::new("cp").args(["--archive", "--reflink=auto"]).arg(files).arg(&root));
        fs::copy(find(packages.path(), "pintle_", ".deb"), root.join("packages/pintle.deb"))
            .unwrap();
        Self { _directory: directory, packages, root }
    }

    /// Adds a script to a command, for a shell in the system.
    fn add_script<'a>(&self, command: &'a mut Command, script: &str) -> &'a mut Command {
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        command.arg(&self.root).args(["/bin/sh", "-ec", script]).env_clear();
        command.envs([("PATH", path), ("DEBIAN_FRONTEND", "noninteractive"), ("LC_ALL", "C")])
    }

    /// Runs a script, which sees only its own processes.
    fn run(&self, script: &str) -> String {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--pid", "--fork", "--kill-child"]);
        command.arg(format!("--mount-proc={}", self.root.join("proc").display())).arg("chroot");
        run(self.add_script(&mut command, script))
    }

    /// Checks that none of these paths exists, not even as a broken link. They may have wildcards.
    fn assert_absent(&self, paths: &str) {
        assert_eq!(self.run(&format!("ls -d {paths} 2>/dev/null || true")), "");
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.root.join(path)).unwrap()
    }

    /// Returns the command of a unit as a script: its user, directory, settings and `ExecStart`.
    fn command_of(&self, unit: &str) -> String {
        let text = self.read(unit).replace("\\\n", " ");
        let values = |key: &str| -> Vec<String> {
            let lines = text.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            lines.map(str::to_owned).collect()
        };
        let mut script = "set -a\n".to_owned();
        for line in values("Environment") {
            script.push_str(&format!("{}\n", line.replace("%H", "host")));
        }
        for file in values("EnvironmentFile") {
            let file = file.trim_start_matches('-').replace("%p", "etcd");
            script.push_str(&format!("[ ! -e {file} ] || . {file}\n"));
        }
        for directory in values("WorkingDirectory") {
            script.push_str(&format!("cd {directory}\n"));
        }
        // systemd and the shell have the same quotes, and both split $DAEMON_ARGS.
        let command = values("ExecStart").concat().replace("$$", "$");
        let user = values("User").concat();
        script.push_str(&format!(
            "exec setpriv --reuid={user} --regid={user} --init-groups {command}"
        ));
        script
    }

    /// Starts the command of a unit, and waits until it has notified systemd.
    fn start(&self, unit: &str) -> RunningCommand {
        let path = self.root.join("run/notify");
        let _ = fs::remove_file(&path);
        let socket = UnixDatagram::bind(&path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let mut command = Command::new("chroot");
        self.add_script(&mut command, &self.command_of(unit)).env("NOTIFY_SOCKET", "/run/notify");
        let running = RunningCommand::start(&mut command, "", &self.root).unwrap();
        let mut message = [0; 100];
        match socket.recv(&mut message) {
            Ok(size) => assert_eq!(&message[..size], b"READY=1"),
            Err(error) => panic!("{unit}: {error}\n{}", running.stderr()),
        }
        running
    }
}

/// An operator installs pintle beside a running etcd, switches over, and removes both.
#[test]
#[ignore = "needs root"]
fn the_package_continues_with_the_data_and_settings_of_debians_etcd() {
    let debian = Debian::new("takeover-package");
    debian.run("dpkg --install /packages/etcd-*.deb");
    let (client, peer) = (free_port(), free_port());
    let settings = format!(
        "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:{client}\n\
         ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:{client}\n\
         ETCD_LISTEN_PEER_URLS=http://127.0.0.1:{peer}\n\
         DAEMON_ARGS=\"--heartbeat-interval=50 --election-timeout=500\"\n"
    );
    debian.write("etc/default/etcd", &settings);
    let etcdctl = format!("ETCDCTL_API=3 etcdctl --endpoints=127.0.0.1:{client}");
    let etcd = debian.start("lib/systemd/system/etcd.service");
    debian.run(&format!("{etcdctl} put color blue"));

    // Nothing of etcd changes, whether it runs or not.
    let output = debian.run("dpkg --install /packages/pintle.deb");
    assert!(output.contains("not started: the service etcd is installed"), "{output}");
    assert!(output.contains("systemctl disable --now etcd\n"), "{output}");
    let changed = debian.run("dpkg --verify etcd-server etcd-client || true");
    assert!(changed.lines().all(|line| line.ends_with(" /etc/default/etcd")), "{changed}");
    assert!(debian.run("etcdutl version").contains("etcdutl version: 3.7"));
    assert!(debian.run(&format!("{etcdctl} get color")).contains("blue"));
    etcd.interrupt().unwrap();

    let output = debian.run("dpkg --remove etcd-server etcd-client");
    assert!(debian.run("etcd --version").contains("pintle"), "{output}");
    let pintle = debian.start("lib/systemd/system/pintle.service");
    assert!(debian.run(&format!("{etcdctl} get color")).contains("blue"));
    debian.run(&format!("{etcdctl} put color green"));
    pintle.interrupt().unwrap();

    let list = "find /var/lib/etcd -exec stat --format='%n %U %a %s' {} +; id etcd";
    let data = debian.run(list);
    assert!(data.contains("/var/lib/etcd/default/member/snap/db etcd"), "{data}");
    debian.run("dpkg --remove pintle && dpkg --purge pintle");
    assert_eq!(debian.run(list), data);
    assert_eq!(debian.read("etc/default/etcd"), settings);
    debian.assert_absent("/usr/bin/etcd* /usr/bin/pintle /etc/systemd/system/etcd.service");

    // The sample config file continues with the same data.
    debian.run("dpkg --install /packages/pintle.deb");
    let urls = format!(
        "listen-client-urls: http://127.0.0.1:{client}\n\
         advertise-client-urls: http://127.0.0.1:{client}\n\
         listen-peer-urls: http://127.0.0.1:{peer}\n"
    );
    let sample = debian.read("usr/share/doc/pintle/pintle.conf.yml");
    debian.write("etc/etcd/etcd.conf.yml", &(sample + &urls));
    let pintle = debian.start("lib/systemd/system/pintle.service");
    assert!(debian.run(&format!("{etcdctl} get color")).contains("green"));
    pintle.interrupt().unwrap();

    // A config file without the data directory gives no empty store.
    debian.write("etc/etcd/etcd.conf.yml", &urls);
    debian.write("tmp/service", &debian.command_of("lib/systemd/system/pintle.service"));
    let refused = debian.run("timeout 30 sh /tmp/service || true");
    assert!(refused.contains("set the option data-dir to /var/lib/etcd/default."), "{refused}");
}

#[test]
#[ignore = "needs root"]
fn a_new_installation_is_enabled_and_reads_the_config_file() {
    let debian = Debian::new("new-package");
    let install = "cp /bin/sleep /tmp/etcd; /tmp/etcd 60 & dpkg --install /packages/pintle.deb";
    let output = debian.run(install);
    assert!(output.contains("not started: etcd runs as process"), "{output}");
    debian.run("test ! -e /etc/systemd/system/etcd.service && dpkg --purge pintle");

    let output = debian.run("dpkg --install /packages/pintle.deb");
    assert!(!output.contains("not started"), "{output}");
    debian.run("test -e /etc/systemd/system/etcd.service");
    debian.run("test -e /etc/systemd/system/multi-user.target.wants/pintle.service");
    assert!(debian.run("stat --format='%U %a' /var/lib/etcd").contains("etcd 700"));

    // Debian's packages can be installed later, and their programs come first.
    debian.run("dpkg --install /packages/etcd-client*.deb && test ! -L /usr/bin/etcdctl");
    debian.run("dpkg --remove etcd-client && test -L /usr/bin/etcdctl && etcdctl version");

    let (client, peer) = (free_port(), free_port());
    let config = format!(
        "name: configured\n\
         listen-client-urls: http://127.0.0.1:{client}\n\
         advertise-client-urls: http://127.0.0.1:{client}\n\
         listen-peer-urls: http://127.0.0.1:{peer}\n\
         initial-cluster: configured=http://localhost:2380\n"
    );
    debian.write("etc/etcd/etcd.conf.yml", &config);
    let _pintle = debian.start("lib/systemd/system/pintle.service");
    let members = debian.run(&format!("etcdctl --endpoints=127.0.0.1:{client} member list"));
    assert!(members.contains("configured"), "{members}");
    debian.run("test -d /var/lib/etcd/configured.etcd");
}

/// RPM installs into the Debian system and runs the scripts of the package there. It knows none of
/// the system's packages, so it cannot check dependencies.
#[test]
#[ignore = "needs rpm"]
fn the_rpm_can_be_installed_upgraded_and_removed() {
    let program = pintle_e2e::in_path("rpm");
    let debian = Debian::new("rpm-package");
    let package = find(debian.packages.path(), "pintle-", ".rpm").display().to_string();
    let rpm = |arguments: &[&str]| {
        let mut rpm = Command::new(&program);
        run(rpm.arg("--root").arg(&debian.root).args(["--nodeps", "--nosignature"]).args(arguments))
    };
    rpm(&["--install", &package]);
    assert_eq!(rpm(&["--verify", "pintle"]), "");
    assert!(debian.run("stat --format='%U %a' /var/lib/etcd").contains("etcd 700"));
    let (client, peer) = (free_port(), free_port());
    let settings = format!(
        "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:{client}\n\
         ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:{client}\n\
         ETCD_LISTEN_PEER_URLS=http://127.0.0.1:{peer}\n"
    );
    debian.write("etc/etcd/etcd.conf", &settings);
    let etcdctl = format!("etcdctl --endpoints=127.0.0.1:{client}");
    let pintle = debian.start("lib/systemd/system/pintle.service");
    debian.run(&format!("{etcdctl} put color blue"));

    rpm(&["--upgrade", "--replacepkgs", &package]);
    assert!(debian.run(&format!("{etcdctl} get color")).contains("blue"));
    pintle.interrupt().unwrap();

    let list = "find /var/lib/etcd -exec stat --format='%n %U %a %s' {} +; id etcd";
    let data = debian.run(list);
    rpm(&["--erase", "pintle"]);
    assert_eq!(debian.run(list), data);
    assert_eq!(debian.read("etc/etcd/etcd.conf"), settings);
    debian.assert_absent("/usr/bin/etcd* /usr/bin/pintle /usr/share/pintle /usr/share/doc/pintle");
}

#[test]
#[ignore = "needs nfpm"]
fn the_rpm_and_the_tarball_have_the_same_files() {
    let directory = packages();
    let packages = directory.path();
    run(Command::new("sha256sum").current_dir(packages).args(["--check", "SHA256SUMS"]));
    let tarball = run(Command::new("tar").arg("-tf").arg(find(packages, "pintle-", ".tar.gz")));
    let files = tarball.lines().filter_map(|line| line.split_once('/'));
    let mut files: Vec<_> = files.map(|(_, path)| path).filter(|it| !it.ends_with('/')).collect();
    files.retain(|path| !path.is_empty());
    for file in [
        "bin/pintle",
        "share/bash-completion/completions/pintle",
        "share/man/man1/pintle.1.gz",
        "share/doc/pintle/LICENSE",
        "lib/systemd/system/pintle.service",
    ] {
        assert!(files.contains(&file), "{file} is not in {files:?}");
    }

    let rpm = pintle_e2e::in_path("rpm");
    let query = |arguments: &[&str]| {
        let mut rpm = Command::new(&rpm);
        run(rpm
            .args(["-qp", "--nosignature"])
            .args(arguments)
            .arg(find(packages, "pintle-", ".rpm")))
    };
    let list = query(&["--queryformat", "[%{FILENAMES} %{FILEMODES:perms} %{FILEUSERNAME}\\n]"]);
    assert!(list.contains("/usr/bin/pintle -rwxr-xr-x root\n"), "{list}");
    assert!(list.contains("/usr/share/pintle/setup -rwxr-xr-x root\n"), "{list}");
    for file in files {
        assert!(list.contains(&format!("/usr/{file} ")), "{file} is not in {list}");
    }
    assert!(query(&["--scripts"]).contains("/usr/share/pintle/setup"));
}
