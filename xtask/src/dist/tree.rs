//! The files that packages install in `/usr`, and that the tarball contains.
//!
//! ```text
//!   bin/pintle
//!   lib/systemd/system/pintle.service
//!   share/doc/pintle/          license, licenses of dependencies, manual, sample config file
//!   share/man/man1/            pages of the server, of etcdctl and of etcdutl
//!   share/pintle/completions/  of etcdctl and etcdutl
//!   share/pintle/monitoring/   rules for Prometheus, dashboard for Grafana
//! ```

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, bail};

use super::components::Component;
use super::{Release, licenses};
use crate::command::{cargo, run_command};

/// Files to copy, with their places.
const FILES: [(&str, &str); 3] = [
    ("packaging/linux/pintle.service", "lib/systemd/system/pintle.service"),
    ("packaging/helm/pintle/files/alerts.yaml", "share/pintle/monitoring/alerts.yaml"),
    ("packaging/helm/pintle/files/dashboard.json", "share/pintle/monitoring/dashboard.json"),
];
/// Files and directories for `share/doc/pintle`. They keep their paths, so that links work.
const DOCUMENTS: [&str; 8] = [
    "LICENSE",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "README.md",
    "CHANGELOG.md",
    "COMPAT.md",
    "SECURITY.md",
    "docs",
];

/// The other programs in pintle: the subcommand, the name and a description.
const TOOLS: [(&str, &str, &str); 2] = [
    ("ctl", "etcdctl", "client for etcd and pintle"),
    ("utl", "etcdutl", "tool for snapshots and stopped members of etcd and pintle"),
];

/// Returns the time of the release in seconds: `SOURCE_DATE_EPOCH`, or the time of the program.
pub(super) fn time(release: &Release) -> anyhow::Result<i64> {
    if let Ok(time) = std::env::var("SOURCE_DATE_EPOCH") {
        return time.parse().with_context(|| format!("SOURCE_DATE_EPOCH is {time:?}"));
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
    let help = run_program(release, &["--help"])?;
    let page = manual_page(release, "pintle", "server compatible with etcd", &[("", &help)]);
    fs::write(manual.join("pintle.1"), page)?;
    for (command, name, description) in TOOLS {
        for shell in ["bash", "zsh", "fish"] {
            let script = run_program(release, &[command, "completion", shell])?;
            fs::write(completions.join(format!("{name}.{shell}")), script)?;
        }
        let mut sections = Vec::new();
        for path in commands(&run_program(release, &[command, "completion", "bash"])?) {
            let arguments: Vec<_> = path.split(' ').skip(1).collect();
            let help = [&[command][..], &arguments, &["--help"]].concat();
            sections.push((path.clone(), run_program(release, &help)?));
        }
        let sections: Vec<_> =
            sections.iter().map(|(path, help)| (path.as_str(), help.as_str())).collect();
        let page = manual_page(release, name, description, &sections);
        fs::write(manual.join(format!("pintle-{command}.1")), page)?;
    }
    let pages = ["pintle.1", "pintle-ctl.1", "pintle-utl.1"];
    run_command(Command::new("gzip").current_dir(manual).args(["-9", "--no-name"]).args(pages))
}

/// Copies a file, or all files below a directory.
fn copy(from: &Path, to: &Path, mode: u32) -> anyhow::Result<()> {
    if from.is_dir() {
        return fs::read_dir(from)?.try_for_each(|entry| {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()), mode)
        });
    }
    let parent = to.parent().context("the path is that of a file")?;
    fs::create_dir_all(parent)?;
    fs::copy(from, to).with_context(|| format!("copying {}", from.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}

/// Returns what the program prints; a part of the help goes to standard error. If the program is
/// for another architecture, cargo builds one for this machine.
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

/// Returns all commands from a script for bash, such as `etcdctl lease grant`. In the script, each
/// has a line such as `etcdctl/lease/grant) names='--help' ;;`.
fn commands(completion: &str) -> Vec<String> {
    let rows = completion.lines().filter_map(|line| line.trim().split_once(") names='"));
    rows.map(|(path, _)| path.replace('/', " ")).collect()
}

/// Returns a manual page with the help texts of commands.
fn manual_page(
    release: &Release,
    name: &str,
    description: &str,
    sections: &[(&str, &str)],
) -> String {
    let title = name.to_uppercase();
    let version = &release.version;
    let mut page = format!(
        ".TH {title} 1 \"\" \"pintle {version}\"\n.SH NAME\n{name} \\- {description}\n\
         .SH DESCRIPTION\n"
    );
    for (command, help) in sections {
        if !command.is_empty() {
            page.push_str(&format!(".SS {command}\n"));
        }
        page.push_str(".nf\n");
        for line in help.lines() {
            // A line that starts with one of these characters would be a request.
            let mark = if line.starts_with(['.', '\'']) { "\\&" } else { "" };
            let line = line.replace('\\', "\\e").replace('-', "\\-");
            page.push_str(&format!("{mark}{line}\n"));
        }
        page.push_str(".fi\n");
    }
    page.push_str(
        ".SH FILES\n/usr/share/doc/pintle/docs/README.md\n\
         .SH SEE ALSO\n.BR pintle (1),\n.BR pintle\\-ctl (1),\n.BR pintle\\-utl (1)\n",
    );
    page
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_are_those_of_the_completion_script() {
        let script = "    etcdctl) names='get lease' ;;\n    etcdctl/lease) names='grant' ;;\n";
        assert_eq!(super::commands(script), ["etcdctl", "etcdctl lease"]);
    }
}
