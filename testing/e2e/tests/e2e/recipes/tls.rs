//! Runs the section "Connect with TLS" of `docs/develop/clients.md` on a cluster of `pintle init`.

use std::fs;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{RunningCommand, Server, TempDir, free_port, in_path, workspace_root};

use super::page::TIMEOUT;
use crate::clients::find_client;
use crate::takeover::documented_commands::code_blocks;

#[test]
fn the_page_quotes_the_examples_exactly() {
    let unindent = |code: &str| code.lines().map(str::trim_start).collect::<Vec<_>>().join("\n");
    for file in ["go/main.go", "java/Main.java", "python/main.py", "rust/src/main.rs"] {
        let (language, _) = file.split_once('/').unwrap();
        let path = workspace_root().join("docs/develop/recipes").join(file);
        let source = unindent(&fs::read_to_string(path).unwrap());
        assert!(source.contains(&unindent(&block(language))), "the page differs from {file}");
    }
}

#[test]
#[ignore = "needs clients in other languages"]
fn each_language_connects_while_the_first_member_is_down() {
    let python_main = workspace_root().join("docs/develop/recipes/python/main.py");
    let classes = format!("{0}:{0}/*", find_client("jetcd").join("jetcd").display());
    let node_modules = find_client("node").join("node/node_modules");
    let javascript = block("js");
    let programs = [
        (find_client("go-recipes").join("go-recipes"), vec![]),
        (in_path("java"), vec!["-XX:TieredStopAtLevel=1", "-cp", classes.as_str(), "Main"]),
        (in_path("node"), vec!["-e", javascript.as_str()]),
        (
            find_client("python").join("python/bin/python"),
            vec!["-B", python_main.to_str().unwrap()],
        ),
        (find_client("rust").join("rust/debug/recipes"), vec![]),
    ];

    let temp_dir = TempDir::new("examples-tls");
    let dir = temp_dir.path();
    let [high, low] = free_port().to_be_bytes();
    let network = format!("127.{high}.{low}.");
    run(dir, &format!("init prod a={network}1 b={network}2 c={network}3"));
    let [first, _second, _third] = ["a", "b", "c"].map(|name| start_member(dir, name));
    run(dir, "context use prod");
    run(dir, "user add root --no-password");
    run(dir, "auth enable");
    run(dir, "cert client prod app");
    run(dir, "grant app config/");
    run(dir, "put config/web/port 90");
    first.interrupt().unwrap();

    let script = block("sh").replace("10.0.0.", &network) + "exec \"$@\" reload web";
    for (program, flags) in programs {
        let mut command = Command::new("sh");
        command.args(["-c", script.as_str(), "sh"]).arg(&program).args(flags);
        command.current_dir(dir.join("prod/clients/app")).env("NODE_PATH", &node_modules);
        let example = RunningCommand::start(&mut command, "", dir).unwrap();
        let has_read = || example.stdout().contains("port=90").then_some(());
        let found = pintle_e2e::wait_until(TIMEOUT, has_read);
        assert!(found.is_some(), "{}: {}", program.display(), example.stderr());
    }
}

/// Returns the page's only code block in a language.
fn block(language: &str) -> String {
    let mut blocks = code_blocks("develop/clients.md");
    blocks.retain(|(info, _)| info == language);
    assert_eq!(blocks.len(), 1, "blocks in {language}");
    blocks.remove(0).1
}

/// Starts a member with its certificates and data in the folder of its host.
fn start_member(dir: &Path, name: &str) -> RunningCommand {
    let folder = format!("{}/prod/hosts/{name}", dir.display());
    let path = format!("{folder}/etcd.conf.yml");
    let config = fs::read_to_string(&path).unwrap();
    let config = config.replace("/etc/etcd", &folder).replace("/var/lib/etcd", &folder);
    fs::write(&path, config).unwrap();
    RunningCommand::start(pintle(dir).arg("--config-file").arg(path), "", dir).unwrap()
}

#[track_caller]
fn run(dir: &Path, arguments: &str) {
    let mut command = pintle(dir);
    command.args(arguments.split(' ')).env("ETCDCTL_COMMAND_TIMEOUT", "60s");
    let output = pintle_e2e::run(&mut command, "", dir).unwrap();
    assert_eq!(output.code, 0, "pintle {arguments}: {}", output.stderr);
}

/// Returns a command that keeps its contexts in `dir`.
fn pintle(dir: &Path) -> Command {
    let server = Server::pintle();
    let mut command = Command::new(&server.path);
    command.current_dir(dir).env_clear().env("HOME", dir);
    command
}
