//! The files that packages install in `/usr`, and that the tarball contains.
//!
//! ```text
//!   bin/pintle
//!   lib/systemd/system/pintle.service
//!   share/doc/pintle/          license, licenses of dependencies, guides, sample config file
//!   share/man/man1/            pages of the server, of etcdctl and of etcdutl
//!   share/pintle/completions/  of etcdctl and etcdutl
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, bail};

use super::Release;
use super::sbom::Component;
use crate::command::{cargo, run_command};

/// Files to copy, with their places.
const FILES: [(&str, &str); 6] = [
    ("packaging/linux/pintle.service", "lib/systemd/system/pintle.service"),
    ("LICENSE", "share/doc/pintle/LICENSE"),
    ("crates/console/web/vendor/LICENSES.txt", "share/doc/pintle/console-licenses.txt"),
    ("docs/install.md", "share/doc/pintle/install.md"),
    ("docs/takeover.md", "share/doc/pintle/takeover.md"),
    ("docs/pintle.conf.yml", "share/doc/pintle/pintle.conf.yml"),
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

/// Writes all files to a new directory.
pub(super) fn write(
    release: &Release,
    directory: &Path,
    components: &[Component],
) -> anyhow::Result<()> {
    for (from, to) in FILES {
        copy(&release.root.join(from), &directory.join(to), 0o644)?;
    }
    copy(&release.program, &directory.join("bin/pintle"), 0o755)?;
    let licenses = directory.join("share/doc/pintle/third-party-licenses.txt");
    fs::write(licenses, third_party_licenses(components)?)?;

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

fn copy(from: &Path, to: &Path, mode: u32) -> anyhow::Result<()> {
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
        ".SH FILES\n/usr/share/doc/pintle/install.md\n\
         .SH SEE ALSO\n.BR pintle (1),\n.BR pintle\\-ctl (1),\n.BR pintle\\-utl (1)\n",
    );
    page
}

/// Returns the license files of all dependencies, as their licenses demand. Equal ones are there
/// once.
fn third_party_licenses(components: &[Component]) -> anyhow::Result<String> {
    let mut texts = Vec::<(String, Vec<String>)>::new();
    for component in components.iter().filter(|component| component.checksum.is_some()) {
        let entries = fs::read_dir(&component.directory)?;
        let names: BTreeSet<_> =
            entries.map(|entry| entry.map(|entry| entry.file_name())).collect::<Result<_, _>>()?;
        for name in names {
            let upper = name.to_string_lossy().to_uppercase();
            let path = component.directory.join(&name);
            let is_license =
                ["LICENSE", "LICENCE", "COPYING", "NOTICE"].iter().any(|it| upper.starts_with(it));
            if !is_license || !path.is_file() {
                continue;
            }
            let text = String::from_utf8_lossy(&fs::read(path)?).trim().to_owned();
            let user = format!("{} {}", component.name, component.version);
            match texts.iter_mut().find(|(other, _)| *other == text) {
                Some((_, users)) if users.contains(&user) => {}
                Some((_, users)) => users.push(user),
                None => texts.push((text, vec![user])),
            }
        }
    }
    let sections = texts.iter().map(|(text, users)| {
        let line = "=".repeat(80);
        format!("{line}\n{}\n{line}\n\n{text}\n\n", users.join(", "))
    });
    Ok(sections.collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_are_those_of_the_completion_script() {
        let script = "    etcdctl) names='get lease' ;;\n    etcdctl/lease) names='grant' ;;\n";
        assert_eq!(super::commands(script), ["etcdctl", "etcdctl lease"]);
    }
}
