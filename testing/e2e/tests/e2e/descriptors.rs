//! The limit of open files, which also limits client connections.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use pintle_e2e::{Server, TempDir, free_port, wait_until};

use crate::timing::TIMEOUT;

/// A server that was started by a shell with resource limits. It is killed on drop.
struct LimitedServer {
    child: Child,
    port: u16,
}

impl LimitedServer {
    fn start(server: &Server, folder: &Path, limits: &str, command: &[&str]) -> Self {
        let port = free_port();
        let log = std::fs::File::create(folder.join("log")).unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{limits}; exec \"$0\" \"$@\"")]).arg(&server.path);
        let address = format!("127.0.0.1:{port}");
        match command {
            [] => {
                let url = format!("http://{address}");
                shell.arg("--data-dir").arg(folder.join("data"));
                shell.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
                shell.args(["--listen-peer-urls", "http://127.0.0.1:0"]);
            }
            command => {
                shell.args(command).args(["--endpoints=127.0.0.1:1", "--listen-addr", &address]);
            }
        }
        shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Self { child: shell.spawn().unwrap(), port }
    }

    /// Returns the soft and the hard limit of open files.
    fn limits(&self) -> Option<(u64, u64)> {
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", self.child.id())).ok()?;
        let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
        let mut words = line.split_whitespace().map(|word| word.parse().unwrap());
        Some((words.next()?, words.next()?))
    }
}

impl Drop for LimitedServer {
    fn drop(&mut self) {
        // Both calls fail if the process has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn the_soft_limit_of_open_files_is_raised_to_the_hard_one() {
    let pintle = Server::pintle();
    for command in [&[][..], &["gateway", "start"], &["grpc-proxy", "start"]] {
        let temp_dir = TempDir::new("descriptors");
        let limits = "ulimit -Sn 300; ulimit -Hn 900";
        let server = LimitedServer::start(&pintle, temp_dir.path(), limits, command);
        let is_raised = wait_until(TIMEOUT, || (server.limits()? == (900, 900)).then_some(()));
        assert!(is_raised.is_some(), "{command:?}: {:?}", server.limits());
    }
}

#[test]
fn the_limit_of_client_connections_is_logged_once() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("descriptors");
    // pintle reserves half of them for files.
    let server = LimitedServer::start(&pintle, temp_dir.path(), "ulimit -n 160", &[]);
    let log = || std::fs::read_to_string(temp_dir.join("log")).unwrap_or_default();
    let ready =
        wait_until(TIMEOUT, || log().contains("ready to serve client requests").then_some(()));
    assert!(ready.is_some(), "{}", log());
    let connect = || TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    let message = "limit of client connections reached";
    assert!(!log().contains(message));
    let clients: Vec<_> = (0..80).map(|_| connect()).collect();
    let is_logged = wait_until(TIMEOUT, || log().contains(message).then_some(()));
    assert!(is_logged.is_some(), "{}", log());
    assert_eq!(log().matches(message).count(), 1);
    drop(clients);
}
