//! The process and the program of a member that systemd runs on this host.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::options::{is_server, split_at_zeros};
use crate::Error;
use crate::setup::at;

/// A running member.
pub(super) struct Process {
    pub(super) id: u32,
    /// The path from which it was started.
    pub(super) program: PathBuf,
    /// Whether that path has another file by now.
    pub(super) is_replaced: bool,
}

/// The kinds of a program file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Program {
    /// etcd, with its version, such as `3.5.21`.
    Etcd(String),
    Pintle,
}

impl Process {
    /// Returns the member among the main process of a service and its descendants.
    pub(super) fn of_service(service: &str) -> Result<Option<Self>, Error> {
        let mut queue = VecDeque::from_iter(main_process(service)?);
        while let Some(id) = queue.pop_front() {
            let process = Self::read(id).filter(|it| is_server(&it.program.to_string_lossy()));
            if process.as_ref().is_some_and(Self::has_files_of_host) {
                return Ok(process);
            }
            queue.extend(process_ids().filter(|other| parent_of(*other) == Some(id)));
        }
        Ok(None)
    }

    fn read(id: u32) -> Option<Self> {
        let link = fs::read_link(format!("/proc/{id}/exe")).ok()?;
        let deleted = link.to_str()?.strip_suffix(" (deleted)").map(PathBuf::from);
        Some(Self { id, is_replaced: deleted.is_some(), program: deleted.unwrap_or(link) })
    }

    pub(super) fn dir(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}", self.id))
    }

    /// In a container, the paths of a process mean other files.
    fn has_files_of_host(&self) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        identity(&self.dir().join("root")) == identity(Path::new("/"))
    }

    /// Returns a variable with which it was started.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let variables = fs::read(self.dir().join("environ")).ok()?;
        let prefix = format!("{name}=");
        let value = split_at_zeros(&variables).find_map(|it| it.strip_prefix(prefix.as_bytes()))?;
        Some(String::from_utf8_lossy(value).into_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the other services and processes that use its program.
    pub(super) fn other_users(&self, service: &str) -> Result<Vec<String>, Error> {
        let own = show(service, "Id")?;
        let is_program = |word| Path::new(word).canonicalize().is_ok_and(|it| it == self.program);
        let units = show("*.service", "Id,ExecStart")?;
        let sharing = units.split("\n\n").filter(|unit| {
            let mut words = unit.split([' ', '=', ';', '"', '\'', '\n']);
            let is_other = property(unit, "Id") != property(&own, "Id");
            is_other && words.any(|word| word.starts_with('/') && is_program(word))
        });
        let services = Vec::from_iter(sharing.map(|unit| property(unit, "Id").to_owned()));
        if !services.is_empty() {
            return Ok(services);
        }
        let others = process_ids().filter(|id| *id != self.id).filter_map(Self::read);
        let sharing = others.filter(|it| it.program == self.program && it.has_files_of_host());
        Ok(sharing.map(|it| format!("the process {}", it.id)).collect())
    }

    /// Returns the complaint of an etcd that does not know all flags of this process.
    pub(super) fn refusal_of_flags(&self, etcd: &Path) -> Result<Option<String>, Error> {
        let path = self.dir().join("cmdline");
        let arguments = fs::read(&path).map_err(at(&path))?;
        let arguments = split_at_zeros(&arguments).skip(1).map(String::from_utf8_lossy);
        // etcd prints its version only after it has parsed all flags, and then does nothing else.
        let mut command = version_command(etcd)?;
        let output = command.args(arguments.map(String::from)).output().map_err(at(etcd))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        Ok((!output.status.success()).then(|| errors.lines().next().unwrap_or_default().to_owned()))
    }
}

impl Program {
    /// Asks a program for its version. Returns `None` if there is no such file.
    pub(super) fn at(path: &Path) -> Result<Option<Self>, Error> {
        if !path.try_exists().map_err(at(path))? {
            return Ok(None);
        }
        let output = version_command(path)?.output().map_err(at(path))?;
        let text = String::from_utf8_lossy(&output.stdout);
        match text.lines().find_map(|line| line.strip_prefix("etcd Version: ")) {
            Some(_) if text.contains("pintle") => Ok(Some(Self::Pintle)),
            Some(version) => Ok(Some(Self::Etcd(version.to_owned()))),
            None => Err(Error::failed(format!("{} prints no version of etcd", path.display()))),
        }
    }
}

/// Returns the main process of a service; `None` if that is stopped.
pub(super) fn main_process(service: &str) -> Result<Option<u32>, Error> {
    let unit = show(service, "LoadState,MainPID")?;
    if property(&unit, "LoadState") != "loaded" {
        return Err(Error::failed(format!(
            "systemd has no service {service}: name yours in --service, or in a playbook in \
                 pintle_service"
        )));
    }
    Ok(property(&unit, "MainPID").parse().ok().filter(|id| *id != 0))
}

/// Returns whether a file has the program that runs this command.
pub(super) fn is_this_program(path: &Path) -> Result<bool, Error> {
    let own = Path::new("/proc/self/exe");
    let size = |path| fs::metadata(path).map(|it| it.len()).map_err(at(path));
    let read = |path| fs::read(path).map_err(at(path));
    Ok(size(path)? == size(own)? && read(path)? == read(own)?)
}

/// The program runs as the owner of its file, who must not get the rights of root.
fn version_command(path: &Path) -> Result<Command, Error> {
    let owner = fs::metadata(path).map_err(at(path))?;
    let mut command = Command::new(path);
    command.uid(owner.uid()).gid(owner.gid()).env_clear().stdin(Stdio::null());
    command.arg0("etcd").arg("--version");
    Ok(command)
}

/// Returns properties of the units with a name or a pattern, with an empty line between two units.
fn show(unit: &str, properties: &str) -> Result<String, Error> {
    let mut systemctl = Command::new("systemctl");
    systemctl.args(["show", "--all", &format!("--property={properties}"), "--", unit]);
    let output = systemctl.output().map_err(at(Path::new("systemctl")))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(Error::failed(format!("systemctl show {unit}: {}", errors.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn property<'a>(unit: &'a str, name: &str) -> &'a str {
    unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
}

fn process_ids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn parent_of(id: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok())
}
