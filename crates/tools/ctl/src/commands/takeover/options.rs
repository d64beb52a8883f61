//! The options of a member that runs already, from its process or from a file.
//!
//! Only systemd knows what a unit amounts to, so a unit with more than plain flags gets the advice
//! to name the process.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use pintle_cli::program::shell_words;
use pintle_goformat::FileText;
use pintle_print::finding::Finding;
use rustix::io::Errno;

use super::server_report::ServerReport;
use crate::Error;

/// The options in a file.
#[derive(Debug, PartialEq, Eq)]
enum Options {
    /// A config file, which the server reads itself.
    ConfigFile,
    /// The variables of an environment file.
    Variables(Vec<(String, String)>),
    /// The flags of a command line.
    Flags(Vec<String>),
}

/// The way to check all options, however they reach etcd.
const USE_PROCESS: &str = "while etcd runs, use --flags-from=/proc/$(pidof etcd)";

/// Lets the server check the options of a process or in a file, without starting it.
pub(super) fn check(path: &Path) -> Result<Vec<Finding>, Error> {
    let findings = if path.is_dir() { check_process(path) } else { check_file(path) };
    findings.map_err(|error| {
        let (path, error) = (path.display(), pintle_goformat::os_error_text(&error));
        Error::failed(format!("cannot check the options in {path}: {error}"))
    })
}

/// Lets the server read the arguments and the variables with which a process was started.
pub(super) fn of_process(dir: &Path) -> io::Result<ServerReport> {
    let not_etcd =
        || io::Error::other("this is not an etcd process: look for one with `pidof etcd`");
    if !dir.join("environ").exists() {
        return Err(not_etcd());
    }
    let (arguments, variables) = (fs::read(dir.join("cmdline"))?, fs::read(dir.join("environ"))?);
    let mut arguments = split_at_zeros(&arguments).map(OsStr::from_bytes);
    if !arguments.next().is_some_and(|program| is_server(&program.to_string_lossy())) {
        return Err(not_etcd());
    }
    let mut server = server_command()?;
    server.args(arguments).current_dir(dir.join("cwd"));
    for variable in split_at_zeros(&variables).filter(|it| is_of_server(it)) {
        let mut parts = variable.splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
        server.envs(parts.next().zip(parts.next()));
    }
    ServerReport::of(&mut server)
}

fn check_process(dir: &Path) -> io::Result<Vec<Finding>> {
    let mut report = of_process(dir)?;
    let sees_other_files =
        fs::read_link(dir.join("ns/mnt")).ok() != fs::read_link("/proc/self/ns/mnt").ok();
    let no_file = pintle_goformat::os_error_text(&Errno::NOENT.into());
    let unchecked =
        report.problems.extract_if(.., |it| sees_other_files && it.text.contains(&no_file));
    let mut findings = Vec::from_iter(unchecked.map(|problem| {
        let text = format!("not all options were checked: {}", problem.text);
        Finding::warning(text, "etcd sees other files: run this in its container")
    }));
    findings.extend(report.findings());
    Ok(findings)
}

/// The arguments of other programs, such as a shell or `docker run`, are not those of etcd.
pub(super) fn is_server(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or_default();
    name.contains("etcd") || name.contains("pintle")
}

/// Returns whether the server looks at a variable. It also reports one in the wrong letter case.
fn is_of_server(variable: &[u8]) -> bool {
    let name = variable.trim_prefix("\u{feff}".as_bytes());
    name.get(..5).is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"ETCD_"))
}

pub(super) fn split_at_zeros(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.trim_suffix(&[0]).split(|byte| *byte == 0)
}

fn check_file(path: &Path) -> io::Result<Vec<Finding>> {
    let bytes = fs::read(path)?;
    let text = FileText::decode(&bytes).text;
    // A continued line goes on after a comment, but ends at an empty line.
    let kept = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    let text = (Vec::from_iter(kept).join("\n") + "\n").replace("\\\n", " ");
    let mut server = server_command()?;
    match Options::read(&text) {
        Options::ConfigFile => run(server.arg("--config-file").arg(path)),
        Options::Variables(variables) => {
            let has_flags = lines(&text).any(|it| variable(it).is_none() && it.contains("--"));
            let text = "not all options were checked, because the file also has flags";
            let warning = has_flags.then(|| Finding::warning(text, USE_PROCESS));
            Ok(run(server.envs(variables))?.into_iter().chain(warning).collect())
        }
        Options::Flags(flags) => match other_source(&text, &flags) {
            None => run(server.args(flags)),
            Some(source) => check_some_flags(&flags, &source),
        },
    }
}

/// Describes from where a unit or a manifest gets options that are not among its flags.
fn other_source(text: &str, flags: &[String]) -> Option<String> {
    let files: Vec<_> = lines(text).filter_map(|it| it.strip_prefix("EnvironmentFile=")).collect();
    let sets_variable = |line: &str| line.contains("ETCD_") || line.starts_with("envFrom:");
    if !files.is_empty() {
        let files: Vec<_> = files.iter().map(|file| file.trim_start_matches('-')).collect();
        Some(format!("the environment file {}", files.join(" and ")))
    } else if lines(text).any(sets_variable) {
        Some("variables, such as those of Environment lines".to_owned())
    } else if !are_literal(flags) {
        Some("variables, another program or other files".to_owned())
    } else {
        None
    }
}

/// Returns whether there are flags, and whether etcd gets them as they are written.
fn are_literal(flags: &[String]) -> bool {
    !flags.is_empty() && flags.iter().all(|flag| !flag.contains(['$', '%']) && flag != "-c")
}

/// Checks flags that are only a part of the options. A refusal may be due to the missing part.
fn check_some_flags(flags: &[String], source: &str) -> io::Result<Vec<Finding>> {
    let text = format!("not all options were checked, because some come from {source}");
    let remedy = format!("{USE_PROCESS}. Otherwise, pass a file with all options");
    if flags.is_empty() {
        return Ok(vec![Finding::error(text, remedy)]);
    }
    let mut report = ServerReport::of(server_command()?.args(flags))?;
    if !report.has_problems() {
        return Ok(report.findings().into_iter().chain([Finding::warning(text, remedy)]).collect());
    }
    let mut findings = vec![Finding::error(text, remedy)];
    for problem in std::mem::take(&mut report.problems) {
        if are_literal(flags) || problem.unknown_flag.as_ref().is_some_and(|flag| flag != "-c") {
            findings.push(problem.error("the flags alone would be refused"));
        }
    }
    findings.extend(report.findings().into_iter().filter(|_| are_literal(flags)));
    Ok(findings)
}

/// Returns the command that checks options, without the variables of this process.
fn server_command() -> io::Result<Command> {
    // The server is this program, whatever name it is called by.
    let mut server = Command::new(std::env::current_exe()?);
    server.arg0("pintle").arg("--check-config=json");
    for (name, _) in std::env::vars_os() {
        if is_of_server(name.as_encoded_bytes()) {
            server.env_remove(name);
        }
    }
    Ok(server)
}

fn run(server: &mut Command) -> io::Result<Vec<Finding>> {
    Ok(ServerReport::of(server)?.findings())
}

impl Options {
    /// Finds out which kind of file it is.
    fn read(text: &str) -> Options {
        let lines: Vec<&str> = lines(text).collect();
        // Of a unit, only the line with the program. A later one replaces an earlier one.
        let mut settings = lines.iter().rev().filter_map(|line| line.split_once('='));
        if let Some((_, command)) = settings.find(|(name, _)| name.trim_end() == "ExecStart") {
            let words = shell_words(command.trim_start().trim_start_matches('-'));
            let starts_server = words.iter().take_while(|it| !is_flag(it)).any(|it| is_server(it));
            return Options::Flags(if starts_server { flags_of(command) } else { Vec::new() });
        }
        let variables: Vec<_> = lines.iter().filter_map(|line| variable(line)).collect();
        if !variables.is_empty() {
            return Options::Variables(variables);
        }
        if lines.contains(&"[Service]") {
            return Options::Flags(Vec::new());
        }
        // The arguments of a container are a list.
        let items = lines.iter().filter_map(|line| line.strip_prefix("- "));
        let items = items.flat_map(shell_words).filter(|word| is_flag(word));
        let items: Vec<String> = items.collect();
        if !items.is_empty() {
            return Options::Flags(items);
        }
        let flags = flags_of(&lines.join(" "));
        if flags.is_empty() { Options::ConfigFile } else { Options::Flags(flags) }
    }
}

/// Returns the lines that are neither empty nor comments.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';']))
}

/// Returns the words of a command line from the first flag on.
fn flags_of(command: &str) -> Vec<String> {
    shell_words(command).into_iter().skip_while(|word| !is_flag(word)).collect()
}

/// Parses a line of an environment file, such as `ETCD_NAME="m0"`, with or without `export`.
fn variable(line: &str) -> Option<(String, String)> {
    let line = line.trim_prefix("export ");
    let (name, value) = line.split_once('=').filter(|(name, _)| name.starts_with("ETCD_"))?;
    let value = value.trim();
    let quoted = ['"', '\'']
        .iter()
        .find_map(|quote| value.strip_prefix(*quote).and_then(|value| value.strip_suffix(*quote)));
    Some((name.to_owned(), quoted.unwrap_or(value).to_owned()))
}

/// Returns whether a word is a flag. A config file has none.
fn is_flag(word: &str) -> bool {
    let name = word.strip_prefix('-').map(|rest| rest.trim_prefix('-'));
    name.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_alphabetic()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_the_kind_of_a_file() {
        let flags = |flags: &[&str]| Options::Flags(flags.iter().map(|&it| it.into()).collect());
        let variables = vec![("ETCD_NAME".to_owned(), "m 0".to_owned())];
        for (text, expected) in [
            ("---\nname: m0\n# --x\ninitial-cluster: a=http://b-c:1\n", Options::ConfigFile),
            ("# x\nexport ETCD_NAME=\"m 0\"\nOTHER=1\n", Options::Variables(variables)),
            ("etcd --name 'm 0'\n  -debug\n", flags(&["--name", "m 0", "-debug"])),
            (
                "[Service]\nUser=etcd\nExecStart=/usr/bin/etcd --name=\"m 0\"\nRestart=always --x",
                flags(&["--name=m 0"]),
            ),
            (
                "kind: Pod\nspec:\n  - command:\n    - etcd\n    - --name=m0\n    - \"--debug\"\n",
                flags(&["--name=m0", "--debug"]),
            ),
        ] {
            assert_eq!(Options::read(text), expected, "{text}");
        }
    }
}
