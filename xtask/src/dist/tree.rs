//! The files that packages install in `/usr`, and that the tarball contains.
//!
//! ```text
//!   bin/pintle
//!   lib/systemd/system/pintle.service
//!   share/doc/pintle/          license, licenses of dependencies, manual, sample config file
//!   share/man/man1/            pages of pintle, etcdctl and etcdutl
//!   share/pintle/completions/  of the same three
//!   share/pintle/monitoring/   rules for Prometheus, dashboard for Grafana
//! ```

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, bail};

use super::components::Component;
use super::{Release, licenses, toolchain};
use crate::command::{cargo, run_command};

/// Files to copy, with their places.
const FILES: [(&str, &str); 3] = [
    ("packaging/linux/pintle.service", "lib/systemd/system/pintle.service"),
    ("packaging/helm/pintle/files/alerts.yaml", "share/pintle/monitoring/alerts.yaml"),
    ("packaging/helm/pintle/files/dashboard.json", "share/pintle/monitoring/dashboard.json"),
];
/// The files that running the examples of the manual leaves behind. They are not copied.
const BUILD_OUTPUT: [&str; 6] =
    ["target", "venv", "__pycache__", ".pytest_cache", "node_modules", "Cargo.lock"];
/// Files and directories for `share/doc/pintle`. They keep their paths, so that links work.
const DOCUMENTS: [&str; 9] = [
    "LICENSE",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "TESTING.md",
    "README.md",
    "CHANGELOG.md",
    "COMPAT.md",
    "SECURITY.md",
    "docs",
];

/// The names of the program, each with its man page and the arguments that select it.
const PROGRAMS: [(&str, &str, &[&str]); 3] = [
    ("pintle", "pintle.1", &[]),
    ("etcdctl", "pintle-ctl.1", &["ctl"]),
    ("etcdutl", "pintle-utl.1", &["utl"]),
];
/// The places where shells look for the completion of `pintle`. Those for the names of etcd's
/// programs are linked at the installation, since other packages may have them.
const COMPLETIONS: [(&str, &str); 4] = [
    ("bash", "share/bash-completion/completions/pintle"),
    ("fish", "share/fish/vendor_completions.d/pintle.fish"),
    ("zsh", "share/zsh/vendor-completions/_pintle"),
    ("zsh", "share/zsh/site-functions/_pintle"),
];

/// Returns the time of the release in seconds: that of the sources, or else that of the program.
pub(super) fn time(release: &Release) -> anyhow::Result<i64> {
    if let Some(time) = toolchain::source_time(&release.root)? {
        return Ok(time);
    }
    let modified = fs::metadata(&release.program)?.modified()?;
    Ok(i64::try_from(modified.duration_since(UNIX_EPOCH)?.as_secs())?)
}

/// Writes the files to a new directory, except those of [`write_help`].
pub(super) fn write(
    release: &Release,
    directory: &Path,
    components: &[Component],
) -> anyhow::Result<()> {
    for (from, to) in FILES {
        copy(&release.root.join(from), &directory.join(to), 0o644)?;
    }
    copy(&release.program, &directory.join("bin/pintle"), 0o755)?;
    let documents = directory.join("share/doc/pintle");
    for name in DOCUMENTS {
        copy(&release.root.join(name), &documents.join(name), 0o644)?;
    }
    let sample = release.root.join("docs/reference/pintle.conf.yml");
    copy(&sample, &documents.join("pintle.conf.yml"), 0o644)?;
    Ok(fs::write(directory.join(licenses::FILE), licenses::text(components))?)
}

/// Writes the manual pages and completion scripts that the program of a release prints.
pub(super) fn write_help(release: &Release, directory: &Path) -> anyhow::Result<()> {
    let completions = directory.join("share/pintle/completions");
    fs::create_dir_all(&completions)?;
    let manual = directory.join("share/man/man1");
    fs::create_dir_all(&manual)?;
    for (name, page, arguments) in PROGRAMS {
        fs::write(manual.join(page), run_program(release, &["man-page", name])?)?;
        for shell in ["bash", "zsh", "fish"] {
            let script = run_program(release, &[arguments, &["completion", shell]].concat())?;
            fs::write(completions.join(format!("{name}.{shell}")), script)?;
        }
    }
    for (shell, place) in COMPLETIONS {
        copy(&completions.join(format!("pintle.{shell}")), &directory.join(place), 0o644)?;
    }
    let pages = PROGRAMS.map(|(_, page, _)| page);
    run_command(Command::new("gzip").current_dir(manual).args(["-9", "--no-name"]).args(pages))
}

/// Copies a file, or all files below a directory.
pub(super) fn copy(from: &Path, to: &Path, mode: u32) -> anyhow::Result<()> {
    if from.is_dir() {
        return fs::read_dir(from)?.try_for_each(|entry| {
            let entry = entry?;
            if BUILD_OUTPUT.iter().any(|name| entry.file_name() == *name) {
                return Ok(());
            }
            copy(&entry.path(), &to.join(entry.file_name()), mode)
        });
    }
    let parent = to.parent().context("the path is that of a file")?;
    fs::create_dir_all(parent)?;
    fs::copy(from, to).with_context(|| format!("copying {}", from.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}

/// Returns what the program prints. If the program is for another architecture, cargo builds one
/// for this machine.
fn run_program(release: &Release, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(&release.program);
    if release.architecture.rust_name() != std::env::consts::ARCH {
        command = cargo(&release.root, "run --quiet --package pintle --");
    }
    let output = command.args(arguments).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("starting {}", release.program.display()))?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    if !output.status.success() {
        bail!("pintle {} failed: {}\n{text}", arguments.join(" "), output.status);
    }
    Ok(text)
}
