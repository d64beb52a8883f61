//! Command line tests: output, exit codes and signals of the program.

use std::io::{BufRead, BufReader, Lines, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Command, Output, Stdio};
use std::time::Duration;

use pintle_testkit::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_pintle");

fn run(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    Command::new(PROGRAM)
        .args(arguments)
        .env_clear()
        .envs(variables.iter().copied())
        .current_dir(std::env::temp_dir())
        .output()
        .expect("the process starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("valid UTF-8")
}

/// Returns the values of a key in all log lines.
fn logged(output: &Output, key: &str) -> Vec<String> {
    let lines = text(&output.stderr);
    let values = lines.lines().map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
        for always in ["level", "ts", "caller", "msg"] {
            let value = line.get(always).and_then(serde_json::Value::as_str);
            assert!(value.is_some_and(|value| !value.is_empty()), "{always} in {line}");
        }
        line.get(key).and_then(serde_json::Value::as_str).map(str::to_owned)
    });
    values.flatten().collect()
}

#[test]
fn version_prints_etcds_four_lines_and_ours() {
    let output = run(&["--version"], &[]);
    assert_eq!(output.status.code(), Some(0));
    let text = text(&output.stdout);
    assert!(text.starts_with("etcd Version: 3.7.1\nGit SHA: "), "{text}");
    assert_eq!(text.lines().count(), 5);
    assert_eq!(run(&["version"], &[]), output);
}

#[test]
fn help_explains_a_command() {
    for command in [&["ctl", "get"][..], &["utl"], &["gateway", "start"], &["install-links"]] {
        let output = run(&[&["help"], command].concat(), &[]);
        assert_eq!(output.status.code(), Some(0));
        assert!(text(&output.stdout).contains(&command.join(" ")), "{output:?}");
    }
}

#[test]
fn help_prints_the_usage_to_stderr_and_the_flags_to_stdout() {
    for line in ["-h", "--help", "-help"] {
        let output = run(&line.split(' ').collect::<Vec<_>>(), &[]);
        assert_eq!(output.status.code(), Some(0));
        assert!(text(&output.stderr).starts_with("Usage:\n"));
        assert!(text(&output.stdout).contains("  --data-dir ''\n"));
    }
}

#[test]
fn an_invalid_flag_exits_with_2() {
    let output = run(&["--v2-deprecation=never"], &[]);
    assert_eq!(output.status.code(), Some(2));
    let text = text(&output.stderr);
    let error = "invalid value \"never\" for flag -v2-deprecation: invalid value \"never\"\n";
    assert!(text.starts_with(error), "{text}");
    assert!(text.contains("Usage:"));
}

#[test]
fn invalid_options_exit_with_1_and_are_all_reported() {
    let output = run(
        &["--election-timeout=1", "--auto-compaction-mode=x", "--listen-client-urls=http://a:1"],
        &[],
    );
    assert_eq!(output.status.code(), Some(1));
    let messages = logged(&output, "msg");
    assert_eq!(messages[0], "Running: ");
    assert_eq!(messages.iter().filter(|text| *text == "failed to verify flags").count(), 4);
    assert!(messages.contains(&"advertise client URLs are not set".to_owned()));
    assert_eq!(logged(&output, "error")[0], "expected IP in URL for binding (http://a:1)");
}

#[test]
fn refuses_an_argument_that_is_no_flag() {
    let output = run(&["--name=a", "serve"], &[]);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(logged(&output, "msg"), ["Running: ", "this is pintle", "failed to verify flags"]);
    assert_eq!(logged(&output, "error"), ["\"serve\" is not a valid flag"]);
}

#[test]
fn a_variable_that_conflicts_with_its_flag_is_fatal() {
    let output = run(&["--name=a"], &[("ETCD_NAME", "b")]);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(logged(&output, "level"), ["fatal"]);
    assert_eq!(logged(&output, "environment-variable"), ["ETCD_NAME"]);
}

#[test]
fn logs_variables_in_etcds_order() {
    let variables =
        [("ETCD_VERSION", "1"), ("ETCD_ZZZ", "1"), ("ETCD_NAME", "a"), ("ETCD_LOG_FORMAT", "x")];
    let output = run(&[], &variables);
    assert_eq!(
        logged(&output, "msg"),
        [
            "cannot set special environment variable",
            "recognized and used environment variable",
            "recognized and used environment variable",
            "unrecognized environment variable",
            "Running: ",
            "this is pintle",
            "failed to verify flags",
        ]
    );
    assert_eq!(logged(&output, "variable-name"), ["ETCD_LOG_FORMAT", "ETCD_NAME"]);
    assert_eq!(logged(&output, "environment-variable"), ["ETCD_ZZZ=***"]);
}

#[test]
fn shows_no_value_that_may_be_a_secret() {
    let check = |flags: &[&str], variables: &[(&str, &str)]| {
        // The first one ends a start after the settings are logged.
        for first in ["--election-timeout=1", "--check-config"] {
            let output = run(&[&[first], flags].concat(), variables);
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(!text.is_empty() && !text.contains("hunter2"), "{text}");
        }
    };
    for (name, value) in [
        ("ETCD_DISCOVERY_PASWORD", "hunter2"),
        ("ETCD_ROOT_LOGIN", "hunter2"),
        ("etcd_discovery_password", "hunter2"),
        ("ETCD_DISCOVERY_PASSWORD", "'hunter2'"),
        ("ETCD_DISCOVERY_USER", "root:hunter2"),
        ("ETCD_DISCOVERY_PROXY", "http://root:hunter2@127.0.0.1:1"),
    ] {
        check(&[], &[(name, value)]);
    }
    for argument in [
        "--discovery-pasword=hunter2",
        "--discovery-password hunter2",
        "--name a --discovery-password hunter2",
        "---discovery-password=hunter2",
        "discovery-password=hunter2",
        "--join=http://u:hunter2@127.0.0.1:1",
        "--join=http://u:hunter2@127.0.0.1",
        "--advertise-client-urls=http://u:hunter2/x@127.0.0.1",
    ] {
        check(&[argument], &[]);
    }
    let as_command = run(&["discovery-password=hunter2"], &[]);
    assert!(String::from_utf8_lossy(&as_command.stderr).contains("discovery-password=***"));
    check(&["--join-user=root:hunter2", "--join-password-file=/dev/null"], &[]);
    check(&["--discovery-usr", "root:hunter2"], &[]);
    check(&["--discovery-user", "root:hunter2"], &[]);
    check(&["stray", "--discovery-pasword", "hunter2"], &[]);
    let text = "election-timeout: 1\ndiscovery-password: hunter2\nkey-pass: hunter2\n";
    let file = TempFile::new("secrets.yml", text);
    check(&["--config-file", file.path.to_str().unwrap()], &[]);
}

/// A file that is removed when this is dropped.
struct TempFile {
    path: PathBuf,
    _directory: TempDir,
}

impl TempFile {
    fn new(name: &str, text: &str) -> TempFile {
        let directory = TempDir::new("cli");
        let path = directory.join(name);
        std::fs::write(&path, text).expect("the file can be written");
        TempFile { path, _directory: directory }
    }

    fn path(&self) -> &str {
        self.path.to_str().expect("valid UTF-8")
    }
}

#[test]
fn a_config_file_replaces_flags_and_variables() {
    let file = TempFile::new("election.yml", "name: a\nelection-timeout: 7\n");
    let variables = [("ETCD_CONFIG_FILE", file.path()), ("ETCD_ELECTION_TIMEOUT", "8")];
    for output in [run(&[], &variables), run(&["--config-file", file.path(), "--name=b"], &[])] {
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(
            logged(&output, "error"),
            [
                "--election-timeout[7ms] should be at least as 5 times as --heartbeat-interval[100ms]"
            ]
        );
    }
}

#[test]
fn reports_all_errors_of_a_config_file_with_their_lines() {
    let file = TempFile::new(
        "mistakes.yml",
        "name: a\ngrpc-keepalive-min-time: 5s\nlisten-peer-urls: 127.0.0.1:1\n\
         election-timeout: 7\nlog-level: loud\nproxy: 'on'\n",
    );
    let output = run(&["--config-file", file.path()], &[]);
    assert_eq!(output.status.code(), Some(1));
    let messages: Vec<_> = text(&output.stderr)
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("each line is JSON"))
        .filter_map(|line| Some((line["line"].as_u64()?, line["advice"].as_str()?.to_owned())))
        .collect();
    let advice = |line: u64| messages.iter().find(|(at, _)| *at == line).map(|(_, it)| it.as_str());
    assert_eq!(advice(2), Some("write grpc-keepalive-min-time: 5000000000 (5s in nanoseconds)"));
    assert_eq!(advice(3), Some("write listen-peer-urls: http://127.0.0.1:1"));
    assert!(advice(6).is_some_and(|advice| advice.starts_with("leave it out")), "{messages:?}");
    let errors = logged(&output, "error");
    assert!(errors.contains(&"unrecognized level: \"loud\"".to_owned()), "{errors:?}");
    assert!(errors.iter().any(|error| error.starts_with("--election-timeout[7ms]")), "{errors:?}");
    assert_eq!(errors.len(), 4, "{errors:?}");
}

#[test]
fn reports_removed_flags_with_their_replacements() {
    let line = ["--ca-file=ca", "--debug", "--election-timeout=1"];
    let output = run(&line, &[("ETCD_MAX_WALS", "many")]);
    assert_eq!(output.status.code(), Some(2));
    let text = text(&output.stderr);
    let expected = "flag provided but not defined: -ca-file\n    use --trusted-ca-file=ca\n\
                    invalid value \"many\" for ETCD_MAX_WALS: parse error\n    \
                    write ETCD_MAX_WALS=a whole number\n\
                    --election-timeout[1ms] should be at least";
    assert!(text.starts_with(&expected.replace("ETCD_MAX_WALS=a", "a")), "{text}");
}

#[test]
fn check_config_prints_the_options_without_a_start() {
    let file = TempFile::new("check.yml", "name: b\ndata-dir: /nowhere/at/all\nnmae: c\n");
    let output = run(&["--check-config", "--name=a"], &[("ETCD_METRICS", "x"), ("ETCD_X", "1")]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(text(&output.stderr), "");
    let messages = text(&output.stdout);
    let beginning = "Settings:\n  name=a  (--name)\n  metrics=x  (ETCD_METRICS)\nDefaults:\n";
    assert!(messages.starts_with(beginning), "{messages}");
    assert!(
        messages.contains("  data-dir=a.etcd\n") && messages.contains("Ignored:\n  ETCD_X=***\n")
    );
    let output = run(&["--check-config", "--name=a", "--config-file", file.path()], &[]);
    assert_eq!(output.status.code(), Some(0));
    let messages = text(&output.stdout);
    assert!(
        messages.contains("  name=b  (line 1)\n  data-dir=/nowhere/at/all  (line 2)\n"),
        "{messages}"
    );
    assert!(messages.contains("  nmae (line 3): did you mean name: c?\n"), "{messages}");
    assert!(messages.contains("  --name: overridden by the config file\n"), "{messages}");
    let wrong = ["--check-config", "--nmae=a", "--election-timeout=1", "--cert-file=/nowhere"];
    let output = run(&wrong, &[]);
    assert_eq!(output.status.code(), Some(1));
    let messages = text(&output.stderr);
    assert!(messages.contains("    did you mean --name=a?\n--election-timeout[1ms]"), "{messages}");
}

#[test]
fn check_config_opens_the_files_of_joining() {
    let check = |flags: &[&str]| run(&[&["--check-config", "--auto-rejoin"], flags].concat(), &[]);
    assert!(text(&check(&[]).stdout).contains("  auto-promote=true\n"));
    let file = TempFile::new("no-snapshot", "text");
    for (flags, problem) in [
        (&["--join-user=root", "--join-password-file=/nowhere"][..], "password-file /nowhere: No"),
        (&["--join-cacert=/nowhere"], "cannot use --join-cert, --join-key or --join-cacert"),
        (&["--initial-snapshot", file.path()], "it does not end with a checksum"),
    ] {
        let output = check(flags);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).contains(problem), "{output:?}");
    }
}

#[test]
fn help_uses_the_name_that_the_program_was_called_by() {
    let directory = TempDir::new("name");
    let name = directory.join("etcd");
    std::os::unix::fs::symlink(PROGRAM, &name).expect("the link can be created");
    let output = Command::new(&name).arg("--version").output().expect("the process starts");
    assert!(text(&output.stdout).starts_with("etcd Version: 3.7.1\n"));
    let output = Command::new(&name).arg("--nonsense").output().expect("the process starts");
    let error = "flag provided but not defined: -nonsense\n";
    let messages = text(&output.stderr);
    assert!(messages.starts_with(error) && messages.contains("\n  etcd [flags]\n"), "{messages}");
    let output =
        Command::new(&name).args(["gateway", "start", "--x"]).output().expect("the process starts");
    let messages = text(&output.stderr);
    assert!(messages.contains("\n  etcd gateway start [flags]\n"), "{messages}");
    assert_eq!(messages.matches("unknown flag: --x").count(), 1, "{messages}");
    let output = run(&["grpc-proxy"], &[]);
    assert!(text(&output.stdout).contains("\n  pintle grpc-proxy [command]\n"));
}

#[test]
fn the_grpc_proxy_refuses_unsupported_flags() {
    for flag in ["--experimental-leasing-prefix=x", "--experimental-enable-grpc-logging"] {
        let output = run(&["grpc-proxy", "start", "--listen-addr=127.0.0.1:0", flag], &[]);
        assert_eq!(output.status.code(), Some(1));
        let name = flag.split('=').next().unwrap_or_default();
        let expected = format!("{name} is not supported by pintle; remove it\n");
        assert_eq!(text(&output.stderr), expected);
    }
}

#[test]
fn writes_the_log_to_log_outputs() {
    let log = TempFile::new("log", "");
    let output = run(
        &[
            "--log-outputs",
            log.path(),
            "--log-format=console",
            "--pre-vote=false",
            "--name=b",
            "--auto-compaction-mode=x",
        ],
        &[],
    );
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(text(&output.stderr), "");
    let text = std::fs::read_to_string(log.path()).expect("it exists");
    assert!(text.contains("\tinfo\tpintle/run.rs:"), "{text}");
    assert!(
        text.contains("failed to verify flags\t{\"error\": \"unknown auto-compaction-mode"),
        "{text}"
    );
}

/// Start of the message that a member logs when it serves clients.
const SERVING_CLIENTS: &str = "serving client traffic";

/// A member on free ports. Dropping it kills the process and removes its data.
struct Member {
    child: Child,
    _data: TempDir,
    log: Lines<BufReader<ChildStderr>>,
}

impl Member {
    /// Starts a member. Its command line is appended to `wrapper`.
    fn start(
        test: &str,
        wrapper: &[&str],
        extra_flags: &[&str],
        variables: &[(&str, &str)],
    ) -> Member {
        let data = TempDir::new(test);
        let any = "http://127.0.0.1:0";
        let mut line: Vec<_> = wrapper.iter().map(|&word| word.to_owned()).collect();
        line.push(PROGRAM.to_owned());
        line.extend(["--name=a", "--heartbeat-interval=10"].map(str::to_owned));
        line.extend(["--election-timeout=100", "--unsafe-no-fsync"].map(str::to_owned));
        line.extend(
            ["listen-client-urls", "listen-peer-urls", "advertise-client-urls"]
                .map(|name| format!("--{name}={any}")),
        );
        line.push(format!("--data-dir={}", data.join("data").display()));
        let mut command = Command::new(&line[0]);
        command.args(&line[1..]).args(extra_flags).env_clear().envs(variables.iter().copied());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("the process starts");
        let log = BufReader::new(child.stderr.take().expect("stderr is piped")).lines();
        Member { child, _data: data, log }
    }

    /// Returns the next log line, or `None` when the process has ended.
    fn line(&mut self) -> Option<serde_json::Value> {
        let line = self.log.next()?.expect("valid UTF-8");
        Some(serde_json::from_str(&line).expect("each line is JSON"))
    }

    /// Returns the log messages up to the first one with this prefix, or all.
    fn messages_until(&mut self, beginning: &str) -> Vec<String> {
        let mut messages: Vec<String> = Vec::new();
        while !messages.last().is_some_and(|last| last.starts_with(beginning)) {
            let Some(line) = self.line() else { break };
            messages.push(line["msg"].as_str().expect("every line has a message").to_owned());
        }
        messages
    }

    fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).expect("it exists");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_signal_stops_the_member_and_is_the_exit_status() {
    for signal in [rustix::process::Signal::TERM, rustix::process::Signal::INT] {
        let mut member = Member::start(&format!("signal-{}", signal.as_raw()), &[], &[], &[]);
        let mut messages = member.messages_until(SERVING_CLIENTS);
        member.signal(signal);
        messages.extend(member.messages_until("no line has this"));
        let status = member.child.wait().expect("the process ends");
        assert_eq!(status.signal(), Some(signal.as_raw()), "{messages:?}");
        let last: Vec<_> =
            ["received signal; shutting down", "closing etcd server", "closed etcd server"]
                .iter()
                .map(|text| messages.iter().position(|message| message == text))
                .collect();
        assert!(last.is_sorted() && last[0].is_some(), "{messages:?}");
        assert_eq!(messages.last().map(String::as_str), Some("closed etcd server"));
    }
}

/// Returns the locked memory of a process in kilobytes.
fn locked_kilobytes(child: &Child) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()));
    let status = status.expect("the process is running");
    let line =
        status.lines().find_map(|line| line.strip_prefix("VmLck:")).expect("the value is there");
    line.trim().trim_end_matches("kB").trim().parse().expect("a number")
}

#[test]
fn starts_below_a_directory_that_it_may_not_list() {
    use std::os::unix::fs::PermissionsExt as _;

    let parent = TempDir::new("closed");
    std::fs::create_dir_all(parent.join("data")).expect("the disk works");
    let set_mode =
        |mode| std::fs::set_permissions(parent.path(), std::fs::Permissions::from_mode(mode));
    set_mode(0o111).expect("the directory belongs to this user");
    // Permissions apply to root only without its capabilities.
    let is_root = rustix::process::geteuid().is_root();
    let wrapper =
        if is_root { &["setpriv", "--bounding-set=-all", "--inh-caps=-all"][..] } else { &[] };
    let path = std::env::var("PATH").unwrap_or_default();
    let data_dir = format!("--data-dir={}", parent.join("data").display());
    // Requests time out after two election timeouts, which no slow sync reaches.
    let flags = [&data_dir, "--unsafe-no-fsync=false", "--election-timeout=30000"];
    let mut member = Member::start("closed", wrapper, &flags, &[("PATH", &path)]);
    let messages = member.messages_until(SERVING_CLIENTS);
    set_mode(0o700).expect("the directory belongs to this user");
    assert!(messages.last().is_some_and(|last| last.starts_with(SERVING_CLIENTS)), "{messages:?}");
}

#[test]
#[ignore = "needs root"]
fn memory_mlock_locks_the_memory() {
    pintle_testkit::require("root", rustix::process::geteuid().is_root());
    let mut plain = Member::start("not-locked", &[], &[], &[]);
    plain.messages_until(SERVING_CLIENTS);
    assert_eq!(locked_kilobytes(&plain.child), 0);
    drop(plain);
    let mut member = Member::start("locked", &[], &["--memory-mlock"], &[]);
    let messages = member.messages_until(SERVING_CLIENTS);
    assert!(messages.last().is_some_and(|last| last.starts_with(SERVING_CLIENTS)), "{messages:?}");
    // More than the size of the binary, so other memory is locked, too.
    assert!(locked_kilobytes(&member.child) > 4096);
}

#[test]
fn memory_mlock_without_permission_is_fatal() {
    // root may lock memory regardless of the limit.
    let mut wrapper = vec!["/bin/sh", "-c", "ulimit -l 64 && exec \"$0\" \"$@\""];
    if rustix::process::geteuid().is_root() {
        wrapper.extend(["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"]);
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let mut member = Member::start("no-lock", &wrapper, &["--memory-mlock"], &[("PATH", &path)]);
    let mut last = serde_json::Value::Null;
    while let Some(line) = member.line() {
        last = line;
    }
    assert_eq!(member.child.wait().expect("the process ends").code(), Some(1), "{last}");
    assert_eq!(last["level"], "fatal");
    assert_eq!(
        last["error"],
        "mlock error: cannot allocate memory (--memory-mlock needs CAP_IPC_LOCK or a higher limit \
         of locked memory)"
    );
}

#[test]
fn logs_the_local_address_that_peers_are_dialled_from() {
    let urls = "--initial-advertise-peer-urls=http://127.0.0.1:2380,http://192.0.2.7:2380";
    let gate = "--feature-gates=SetMemberLocalAddr=true";
    let cluster = "--initial-cluster=a=http://127.0.0.1:2380,a=http://192.0.2.7:2380";
    let mut member = Member::start("local-address", &[], &[urls, gate, cluster], &[]);
    let mut messages = Vec::new();
    while let Some(line) = member.line() {
        messages.extend(
            ["LocalAddr", "local-address"].map(|key| line[key].as_str().map(str::to_owned)),
        );
        if line["msg"].as_str().is_some_and(|message| message.starts_with(SERVING_CLIENTS)) {
            break;
        }
    }
    assert_eq!(messages.into_iter().flatten().collect::<Vec<_>>(), ["192.0.2.7", "192.0.2.7"]);
}

/// Returns a notification socket such as systemd's.
fn daemon(address: &SocketAddr) -> UnixDatagram {
    let daemon = UnixDatagram::bind_addr(address).expect("the address can be bound");
    daemon.set_read_timeout(Some(Duration::from_secs(30))).expect("the option can be set");
    daemon
}

#[test]
fn notifies_systemd_once_clients_are_served() {
    let name = format!("pintle-cli-notify-{}", std::process::id());
    let directory = TempDir::new("notify");
    let file = directory.join("socket");
    let file_name = file.to_str().expect("valid UTF-8").to_owned();
    let places = [
        (format!("@{name}"), SocketAddr::from_abstract_name(&name).expect("a valid name")),
        (file_name, SocketAddr::from_pathname(&file).expect("a valid path")),
    ];
    for (at, (variable, address)) in places.iter().enumerate() {
        let daemon = daemon(address);
        let variables = [("NOTIFY_SOCKET", variable.as_str())];
        let mut member = Member::start(&format!("notify-{at}"), &[], &[], &variables);
        let mut received = [0; 64];
        let length = daemon.recv(&mut received).expect("a message is received");
        assert_eq!(&received[..length], b"READY=1");
        // Clients are served from now on.
        let line = loop {
            let line = member.line().expect("the member is still running");
            if line["msg"].as_str().is_some_and(|message| message.starts_with(SERVING_CLIENTS)) {
                break line;
            }
        };
        let client = line["address"].as_str().expect("the line has an address");
        let mut client = TcpStream::connect(client).expect("the port is open");
        write!(client, "GET /health HTTP/1.0\r\n\r\n").expect("the request is sent");
        let mut answer = String::new();
        client.read_to_string(&mut answer).expect("the server responds");
        assert!(answer.contains("200 OK") && answer.contains("\"health\":\"true\""), "{answer}");
        member.messages_until("successfully notified init daemon");
        member.signal(rustix::process::Signal::TERM);
        member.child.wait().expect("the process ends");
        // As with etcd, there is no notification of the stop.
        daemon.set_nonblocking(true).expect("the option can be set");
        assert!(daemon.recv(&mut received).is_err());
    }
}

#[test]
fn does_not_notify_systemd_without_a_leader() {
    let name = format!("pintle-cli-unready-{}", std::process::id());
    let daemon = daemon(&SocketAddr::from_abstract_name(&name).expect("a valid name"));
    // The other member accepts connections and never answers.
    let other = TcpListener::bind("127.0.0.1:0").expect("the address can be bound");
    let port = other.local_addr().expect("the socket is bound").port();
    let two = format!("--initial-cluster=a=http://localhost:2380,b=http://127.0.0.1:{port}");
    let variable = format!("@{name}");
    let variables = [("NOTIFY_SOCKET", variable.as_str())];
    let _member = Member::start("unready", &[], &[&two], &variables);
    // A request for its vote shows that this member has been running for a while.
    let asked = other.incoming().map(|socket| {
        let mut line = String::new();
        let _ = BufReader::new(socket.expect("a connection is accepted")).read_line(&mut line);
        line
    });
    assert!(asked.take(1000).any(|line| line.starts_with("POST /raft ")));
    daemon.set_nonblocking(true).expect("the option can be set");
    let received = daemon.recv(&mut [0; 64]).expect_err("the member is not ready");
    assert_eq!(received.kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn serves_clients_if_systemd_cannot_be_notified() {
    // An empty address is the same as none: the member reports success.
    for (variable, last) in [
        ("/nowhere/to/be/found", "failed to notify systemd for readiness"),
        ("", "successfully notified init daemon"),
    ] {
        let variables = [("NOTIFY_SOCKET", variable)];
        let mut member = Member::start(&format!("alone-{}", last.len()), &[], &[], &variables);
        let messages = member.messages_until(last);
        assert_eq!(messages.last().map(String::as_str), Some(last));
        member.signal(rustix::process::Signal::TERM);
        let status = member.child.wait().expect("the process ends");
        assert_eq!(status.signal(), Some(15), "it was there until it was told to end");
    }
}

#[test]
fn wrong_flags_of_a_member_and_of_the_services_are_named() {
    for (line, error) in [
        ("--check-config --heartbeat-interval=0", "must be >0"),
        ("gateway start --endpoint=a:1", "unknown flag: --endpoint\nDid you mean --endpoints?"),
        ("gateway start --retry-delay x", "flag: time: invalid duration \"x\""),
        ("grpc-proxy start --listen-addr", "flag needs an argument: --listen-addr"),
        ("v2-migration start -x", "unknown shorthand flag: 'x' in -x"),
    ] {
        let output = run(&Vec::from_iter(line.split(' ')), &[]);
        let shown = text(&[output.stdout, output.stderr].concat());
        assert!(output.status.code() == Some(1) && shown.contains(error), "{line}: {shown}");
    }
}
