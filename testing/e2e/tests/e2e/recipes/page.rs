//! Runs the code blocks of a page, and compares their standard output with the page.
//!
//! | block | content |
//! |---|---|
//! | `console` | commands that end. Later blocks see the variables that they set |
//! | `console running` | the last command keeps running. It prints its output without the blocks below |
//! | `console later` | the last command keeps running. Its output depends on the blocks below |
//! | `console eventually` | commands that are repeated until they print this output |
//! | `console continued [WORD]` | more output of the last running block, or of the last one with this word |
//! | a language and a file name | a file |

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{RunningCommand, Server, TempDir, free_port};

use crate::takeover::documented_commands::code_blocks;
use crate::v2::tour::{DOCUMENTED_ADDRESS, session_script};

/// The time limit of a command.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// The port of the DNS server in the pages.
const DOCUMENTED_DNS_PORT: &str = "10053";

/// Returns the pages in a directory, as paths below `docs/`.
pub(super) fn pages_in(directory: &str) -> Vec<String> {
    let entries =
        std::fs::read_dir(pintle_e2e::workspace_root().join("docs").join(directory)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}/{name}")).collect()
}

/// Returns the language and the file name from the words after an opening fence.
fn file_name(info: &str) -> Option<(&str, &str)> {
    info.split_once(' ').filter(|(language, _)| *language != "console")
}

/// Runs pages at the same time, each with a new member. They can call `pintle` and `programs`.
pub(super) fn run_pages(pages: &[String], programs: &[&Path]) {
    assert!(!pages.is_empty());
    let pintle = &Server::pintle();
    std::thread::scope(|scope| {
        for page in pages {
            // A panic prints the name of its thread.
            let thread = std::thread::Builder::new().name(page.clone());
            thread.spawn_scoped(scope, move || run_page(pintle, page, programs)).unwrap();
        }
    });
}

fn run_page(pintle: &Server, page: &str, programs: &[&Path]) {
    let temp_dir = TempDir::new("page");
    let (dir, bin) = (temp_dir.path(), temp_dir.path().join("bin"));
    std::fs::create_dir(&bin).unwrap();
    std::os::unix::fs::symlink(&pintle.path, bin.join("pintle")).unwrap();
    for program in programs {
        std::os::unix::fs::symlink(program, bin.join(program.file_name().unwrap())).unwrap();
    }
    std::fs::write(dir.join("variables"), "").unwrap();
    let [high, low] = free_port().to_be_bytes();
    let (address, dns_port) = (format!("127.{high}.{low}.1:2379"), free_port().to_string());
    // The pages begin where the quick start does.
    let dev = start_shell(&format!("TMPDIR=. exec pintle dev --address {address}"), dir, &address);
    let is_ready = || dev.stdout().contains("Ctrl-C").then_some(());
    assert!(pintle_e2e::wait_until(TIMEOUT, is_ready).is_some(), "{}", dev.stderr());
    let mut running: Vec<(RunningCommand, Vec<String>)> = Vec::new();
    for (info, text) in code_blocks(page) {
        let text = text.replace(DOCUMENTED_DNS_PORT, &dns_port);
        let text = text.replace(DOCUMENTED_ADDRESS, &address);
        if let Some((_, name)) = file_name(&info) {
            let path = dir.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        } else if let Some(word) = info.strip_prefix("console continued") {
            let block = running.iter_mut().rfind(|(_, lines)| lines.concat().contains(word.trim()));
            let (shell, expected) = block.expect("such a block is running");
            expected.extend(mask(&text));
            wait_for(shell, expected);
        } else if let Some(kind) = info.strip_prefix("console") {
            let shell = run_block(kind.trim(), &text, dir, &address);
            running.extend(shell.map(|shell| (shell, mask(&text))));
        }
    }
    for (shell, expected) in &running {
        wait_for(shell, expected);
    }
    drop(running);
    assert_eq!(dev.interrupt().unwrap().code, 0);
}

/// Runs a block in a shell of its own. Returns the shell if its last command keeps running.
fn run_block(kind: &str, text: &str, dir: &Path, address: &str) -> Option<RunningCommand> {
    let (mut script, expected) = (session_script(text, DOCUMENTED_ADDRESS), mask(text));
    if matches!(kind, "running" | "later") {
        // Without a shell around it, the last command ends when it is dropped.
        let last = script.rfind("\nEND\n").expect("there is a command") + "\nEND\n".len();
        script.insert_str(last, "exec ");
        let shell = start_shell(&script, dir, address);
        let last_command = expected.iter().rposition(|line| line.starts_with("$ ")).unwrap_or(0);
        let printed_now = if kind == "later" { last_command + 1 } else { expected.len() };
        wait_for(&shell, &expected[..printed_now]);
        return Some(shell);
    }
    assert!(matches!(kind, "" | "eventually"), "unknown block `console {kind}`");
    script.push_str("export -p > variables\n");
    let run = || start_shell(&script, dir, address).wait(TIMEOUT).unwrap();
    let matches = || (mask(&run().stdout) == expected).then_some(());
    if kind.is_empty() || pintle_e2e::wait_until(TIMEOUT, matches).is_none() {
        let output = run();
        assert_eq!(mask(&output.stdout), expected, "{}", output.stderr);
    }
    None
}

fn start_shell(script: &str, dir: &Path, address: &str) -> RunningCommand {
    let path = format!("{}/bin:{}", dir.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!("set -a; . ./variables\n{script}")]).current_dir(dir);
    shell.env_clear().env("HOME", dir).env("PATH", path).env("ETCDCTL_ENDPOINTS", address);
    RunningCommand::start(&mut shell, "", dir).unwrap()
}

/// Waits until a command has printed these lines. More may follow.
fn wait_for(shell: &RunningCommand, expected: &[String]) {
    let has_printed = || mask(&shell.stdout()).starts_with(expected).then_some(());
    if pintle_e2e::wait_until(TIMEOUT, has_printed).is_none() {
        assert_eq!(mask(&shell.stdout()), expected, "{}", shell.stderr());
    }
}

/// Returns the lines that are not empty, without the IDs of leases.
fn mask(text: &str) -> Vec<String> {
    // Keys have the ID without leading zeros. Its first four digits depend on the member.
    let is_id =
        |word: &str| matches!(word.len(), 12..=16) && word.bytes().all(|b| b.is_ascii_hexdigit());
    let mask_line = |line: &str| {
        let words = line.split(['/', ' ']).map(|word| if is_id(word) { "ID" } else { word });
        words.collect::<Vec<_>>().join(" ")
    };
    text.lines().filter(|line| !line.is_empty()).map(mask_line).collect()
}

#[test]
fn a_lease_id_with_a_leading_zero_is_masked() {
    assert_eq!(mask("leaders/fb3a2cfef516001 12"), ["leaders ID 12"]);
}
