//! The options of a member that runs already, from the file in which they are.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use pintle_cli::program::shell_words;
use pintle_print::finding::Finding;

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

/// Lets the server check the options in a file, without starting it.
pub(super) fn check(path: &Path) -> Result<Vec<Finding>, Error> {
    let failed = |error: std::io::Error| {
        let (path, error) = (path.display(), pintle_goformat::os_error_text(&error));
        Error::failed(format!("cannot check the options in {path}: {error}"))
    };
    let text = std::fs::read(path).map_err(failed)?;
    // The server is this program, whatever name it is called by.
    let mut server = Command::new(std::env::current_exe().map_err(failed)?);
    server.arg0("pintle").arg("--check-config");
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"ETCD_") {
            server.env_remove(name);
        }
    }
    match Options::read(&String::from_utf8_lossy(&text)) {
        Options::ConfigFile => server.arg("--config-file").arg(path),
        Options::Variables(variables) => server.envs(variables),
        Options::Flags(flags) => server.args(flags),
    };
    let output = server.output().map_err(failed)?;
    let mut findings = problems(&String::from_utf8_lossy(&output.stderr));
    findings.extend(notices(&String::from_utf8_lossy(&output.stdout)));
    if !output.status.success() && findings.is_empty() {
        findings.push(Finding::error("the server cannot check the options", ""));
    }
    Ok(findings)
}

/// Returns an error for each problem that the server has printed. Advice is on the following,
/// indented line.
fn problems(text: &str) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    for line in text.lines() {
        match findings.last_mut().filter(|_| line.starts_with(' ')) {
            Some(finding) => finding.remedy = line.trim().to_owned(),
            None => findings.push(Finding::error(format!("option refused: {line}"), "")),
        }
    }
    findings
}

/// Returns the warnings that the server has printed, and the settings that it ignores.
fn notices(text: &str) -> Vec<Finding> {
    let (mut section, mut findings) = ("", Vec::new());
    for line in text.lines() {
        let Some(setting) = line.strip_prefix("  ") else {
            section = line;
            continue;
        };
        let text = match section {
            "Ignored:" => format!("option without effect: {setting}"),
            "Warnings:" => format!("option: {setting}"),
            _ => continue,
        };
        findings.push(Finding::warning(text, ""));
    }
    findings
}

impl Options {
    /// Finds out which kind of file it is.
    fn read(text: &str) -> Options {
        let text = text.replace("\\\n", " ");
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
        let variables: Vec<_> = lines.iter().filter_map(|line| variable(line)).collect();
        if !variables.is_empty() {
            return Options::Variables(variables);
        }
        // The arguments of a container are a list.
        let items = lines.iter().filter_map(|line| line.strip_prefix("- "));
        let items = items.flat_map(shell_words).filter(|word| is_flag(word));
        let items: Vec<String> = items.collect();
        if !items.is_empty() {
            return Options::Flags(items);
        }
        // Of a unit, only the line with the program.
        let start = lines.iter().find_map(|line| line.strip_prefix("ExecStart="));
        let words = shell_words(&start.map_or_else(|| lines.join(" "), str::to_owned));
        let flags: Vec<_> = words.into_iter().skip_while(|word| !is_flag(word)).collect();
        if flags.is_empty() { Options::ConfigFile } else { Options::Flags(flags) }
    }
}

/// Parses a line of an environment file, such as `ETCD_NAME="m0"`, with or without `export`.
fn variable(line: &str) -> Option<(String, String)> {
    let line = line.strip_prefix("export ").unwrap_or(line);
    let (name, value) = line.split_once('=').filter(|(name, _)| name.starts_with("ETCD_"))?;
    let value = value.trim();
    let quoted = ['"', '\'']
        .iter()
        .find_map(|quote| value.strip_prefix(*quote).and_then(|value| value.strip_suffix(*quote)));
    Some((name.to_owned(), quoted.unwrap_or(value).to_owned()))
}

/// Returns whether a word is a flag. A config file has none.
fn is_flag(word: &str) -> bool {
    let name = word.strip_prefix('-').map(|rest| rest.strip_prefix('-').unwrap_or(rest));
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
            ("etcd --name 'm 0' \\\n  -debug\n", flags(&["--name", "m 0", "-debug"])),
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

    #[test]
    fn reads_the_output_of_the_server() {
        let findings =
            problems("flag provided but not defined: -debug\n    use --log-level\nbad\n");
        let first = "option refused: flag provided but not defined: -debug";
        assert_eq!(
            findings,
            [Finding::error(first, "use --log-level"), Finding::error("option refused: bad", "")]
        );
        let findings =
            notices("Settings:\n  name=x\nIgnored:\n  foo (line 3)\nWarnings:\n  slow\n");
        assert_eq!(
            findings,
            [
                Finding::warning("option without effect: foo (line 3)", ""),
                Finding::warning("option: slow", "")
            ]
        );
    }
}
