//! The command line under the name `pintle`, and the lines of a member on a terminal.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command};

use pintle_testkit::{TempDir, free_port};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

fn command(dir: &TempDir, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pintle"));
    command.args(line.split_whitespace()).env_clear().current_dir(dir.path());
    command
}

/// Asserts the exit code of a command, and a part of its output. Returns all output.
#[track_caller]
fn expect(command: &mut Command, code: i32, part: &str) -> String {
    let output = command.output().expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(part), "{command:?}: {text}");
    text
}

/// Returns what a new terminal shows, and its device.
fn open_terminal() -> (BufReader<File>, File) {
    let mode = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let terminal = openpt(mode).expect("there are terminals");
    unlockpt(&terminal).expect("the terminal is new");
    let device = ioctl_tiocgptpeer(&terminal, mode).expect("the terminal is unlocked");
    (BufReader::new(terminal.into()), device.into())
}

/// A member whose standard error is a terminal.
struct Member {
    process: Child,
    terminal: BufReader<File>,
    /// The flags with which a client reaches it.
    flags: String,
}

impl Member {
    fn start(dir: &TempDir, name: &str, options: &str) -> Self {
        let [client, peer] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let line = format!(
            "--listen-client-urls={client} --advertise-client-urls={client} \
             --listen-peer-urls={peer} {options}"
        );
        let (terminal, device) = open_terminal();
        let process = command(dir, &line).arg0(name).stderr(device).spawn().expect("it starts");
        let flags = format!("--endpoints {client} --command-timeout=1m");
        Self { process, terminal, flags }
    }

    fn read_until(&mut self, part: &str) -> String {
        let mut text = String::new();
        while !text.contains(part) {
            assert!(self.terminal.read_line(&mut text).is_ok_and(|bytes| bytes > 0), "{text}");
        }
        text
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
fn a_new_user_runs_a_member_and_restores_a_key() {
    let dir = TempDir::new("own-name");
    let ok = |line: &str, part| expect(&mut command(&dir, line), 0, part);
    let mut member = Member::start(&dir, "pintle", "--enable-console --name get");
    let greeting = member.read_until("Ready for clients");
    assert!(greeting.contains("/get.etcd") && greeting.contains("/console/"), "{greeting}");
    assert!(!greeting.contains("info") && !greeting.contains("single port"), "{greeting}");
    ok(&format!("{} put color blue", member.flags), "OK");
    ok(&format!("member {} -w json list", member.flags), "\"name\":\"get\"");
    ok(&format!("defrag {}", member.flags), "Finished defragmenting");
    ok(&format!("snapshot save demo.db {}", member.flags), "Snapshot saved");
    assert!(!ok("snapshot restore demo.db --data-dir new.etcd", "").contains("Deprecated"));
    ok("defrag --data-dir new.etcd", "");
    assert_eq!(ok("check new.etcd", ""), ok("utl check new.etcd", ""));
    let mut restored = Member::start(&dir, "pintle", "--data-dir new.etcd");
    restored.read_until("Ready for clients");
    ok(&format!("get color {}", restored.flags), "blue");
}

#[test]
fn the_log_stays_etcds_under_its_name_and_with_log_options() {
    for (name, options) in [("etcd", ""), ("pintle", "--log-level=info")] {
        let dir = TempDir::new("etcd-log");
        let log = Member::start(&dir, name, options).read_until("ready to serve");
        assert!(log.lines().all(|line| line.starts_with("{\"level\"")), "{log}");
    }
}

#[test]
fn the_client_of_a_waiting_member_gets_its_reason() {
    let dir = TempDir::new("waiting");
    let join = format!(
        "--join=http://127.0.0.1:{} --initial-advertise-peer-urls=http://127.0.0.1:{}",
        free_port(),
        free_port()
    );
    let mut member = Member::start(&dir, "pintle", &join);
    member.read_until("waiting to join");
    for line in ["put a 1", "snapshot save a.db"] {
        let mut call = command(&dir, &format!("{line} {}", member.flags));
        let errors = String::from_utf8(call.output().unwrap().stderr).unwrap();
        assert!(
            errors.contains("waits to join its cluster") && !errors.contains("TLS"),
            "{errors}"
        );
    }
}

#[test]
fn mistakes_and_ambiguous_calls_are_refused_with_advice() {
    let dir = TempDir::new("mistakes");
    std::fs::create_dir(dir.join("perf")).unwrap();
    for (line, advice) in [
        ("gte color", "Did you mean \"pintle get\"?"),
        ("--endpoints a:1 membr list", "Did you mean \"pintle member\"?"),
        ("backup restoxe", "Did you mean \"pintle backup restore\"?"),
        ("help snapshots", "Did you mean \"pintle snapshot\"?"),
        ("serve", "pintle --data-dir DIR"),
        ("get a --prefx", "Did you mean --prefix?\nSee \"pintle help get\"."),
        ("snapshot restore a.db --endpoints a:1", "unknown flag: --endpoints"),
        ("defrag --data-dir a --cluster", "leave one out"),
        ("defrag m0.etcd", "put --data-dir or --endpoints before"),
        ("check", "Error"),
        ("check -- missing", "missing"),
        ("check perf", "pintle check ./perf"),
    ] {
        expect(&mut command(&dir, line), 1, advice);
    }
    expect(command(&dir, "get color").arg0("etcd"), 1, "is not a valid flag");
}

#[test]
fn help_completion_and_man_page_have_the_commands_of_both_tools() {
    let dir = TempDir::new("help");
    let ok = |line: &str, part| expect(&mut command(&dir, line), 0, part);
    assert_eq!(ok("help backup", "\n  now "), ok("backup --help", "\n  restore "));
    assert!(!ok("help options backup", "--backup-retention '7d'").contains("--cert-file"));
    ok("man-page pintle", "\n.SS \\&pintle backup restore <url>");
    std::fs::create_dir(dir.join("demo")).unwrap();
    let (script, program) = (ok("completion bash", ""), env!("CARGO_BIN_EXE_pintle"));
    for (words, expected) in [
        ("snapshot s", "save status"),
        ("--name=a --data-d", "--data-dir"),
        ("--data-dir d", "[]"),
        ("check d", "demo"),
    ] {
        let ask = format!(
            "COMP_WORDS=({program} {words}) COMP_CWORD=2; _pintle; echo [${{COMPREPLY[*]}}]"
        );
        std::fs::write(dir.join("ask"), format!("{script}{ask}")).unwrap();
        expect(Command::new("bash").current_dir(dir.path()).arg("ask"), 0, expected);
    }
}

#[test]
fn only_a_terminal_gets_the_hint_at_a_prefix() {
    let dir = TempDir::new("hint");
    let member = Member::start(&dir, "pintle", "");
    let call = |line: &str| command(&dir, &format!("{line} {}", member.flags));
    expect(&mut call("put config/a 1"), 0, "OK");
    assert_eq!(expect(&mut call("get config/"), 0, ""), "");
    for (line, has_hint) in
        [("get config/", true), ("get other/", false), ("ctl get config/", false)]
    {
        let (_terminal, device) = open_terminal();
        let errors = expect(call(line).stdout(device), 0, "");
        assert_eq!(
            errors.contains("1 key begins with \"config/\": add --prefix"),
            has_hint,
            "{line}"
        );
    }
}

#[test]
fn ctrl_c_reaches_the_command_of_dev_and_then_ends_dev_as_a_signal() {
    let dir = TempDir::new("ctrl-c");
    let (mut terminal, device) = open_terminal();
    let mut dev = Command::new("setsid");
    dev.args(["--ctty", env!("CARGO_BIN_EXE_pintle"), "dev", "--", "sh", "-c"]);
    dev.arg("read -r line </dev/tty; echo \"got $line\"; exec sleep 90").env("TMPDIR", dir.path());
    let mut dev = dev.stdout(device.try_clone().unwrap()).stdin(device).spawn().unwrap();
    terminal.get_mut().write_all(b"typed\n").unwrap();
    assert!(terminal.by_ref().lines().any(|line| line.unwrap().contains("got typed")));
    terminal.get_mut().write_all(b"\x03").unwrap();
    assert_eq!(dev.wait().unwrap().signal(), Some(2));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn control_codes_reach_a_pipe_and_the_terminal_of_etcdctl_only() {
    let dir = TempDir::new("codes");
    let member = Member::start(&dir, "pintle", "");
    let call = |line: &str| command(&dir, &format!("{line} {}", member.flags));
    expect(&mut call("put k \u{9b}31m"), 0, "OK");
    expect(&mut call("role add \u{9b}31m"), 0, "\u{9b}31m");
    for line in ["get k", "export --prefix k", "role list", "ctl get k"] {
        let (mut terminal, device) = open_terminal();
        expect(call(line).stdout(device), 0, "");
        let mut shown = String::new();
        while !shown.contains("31m") {
            assert!(terminal.read_line(&mut shown).unwrap() > 0);
        }
        assert_eq!(shown.contains("\\u009b31m"), line != "ctl get k", "{line}: {shown:?}");
    }
}
