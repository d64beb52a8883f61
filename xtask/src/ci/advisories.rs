//! The check of the dependencies for security advisories.

use std::process::Command;

use anyhow::Context as _;

use crate::outcome::Outcome;

/// Runs the check with a command for cargo-deny. It is skipped only if the database is unreachable.
pub(crate) fn check(mut cargo_deny: Command) -> anyhow::Result<Outcome> {
    let output = cargo_deny.args(["check", "advisories"]).output();
    let output = output.context("starting cargo-deny")?;
    let log = String::from_utf8_lossy(&output.stderr);
    eprint!("{log}{}", String::from_utf8_lossy(&output.stdout));
    // cargo-deny exits with 1 in both cases.
    if !output.status.success() && log.lines().any(is_network_error) {
        return Ok(Outcome::Skipped("the advisory database is unreachable".to_owned()));
    }
    Ok(Outcome::of_status(output.status))
}

fn is_network_error(line: &str) -> bool {
    line.contains("failed to fetch advisory database") && line.contains("talking to the server")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pintle_testkit::{TempDir, free_port, in_path};

    use super::*;
    use crate::command::run_command;

    /// Creates a package that depends on the crate `leaky`, and a database with an advisory for it.
    const SETUP: &str = r#"
mkdir -p .cargo src vendor/leaky/src db/crates/leaky
touch src/lib.rs vendor/leaky/src/lib.rs
echo 'source = { crates-io.replace-with = "own", own.directory = "vendor" }' >.cargo/config.toml
printf 'package.name = "app"\ndependencies.leaky = "1"\n[workspace]\n' >Cargo.toml
echo 'package = { name = "leaky", version = "1.0.0" }' >vendor/leaky/Cargo.toml
echo '{ "files": {} }' >vendor/leaky/.cargo-checksum.json
cd db
echo '```toml
[advisory]
id = "RUSTSEC-2020-0001"
package = "leaky"
date = "2020-01-01"
[versions]
patched = []
```

# A leak

It leaks.' >crates/leaky/RUSTSEC-2020-0001.md
git init -q -b main
git add .
git -c user.name=test -c user.email=test@localhost commit -q --no-gpg-sign -m advisory
"#;

    #[test]
    #[ignore = "needs cargo-deny"]
    fn an_advisory_fails_and_only_an_unreachable_database_is_skipped() {
        let (program, dir) = (in_path("cargo-deny"), TempDir::new("advisories"));
        run_command(Command::new("sh").args(["-ec", SETUP]).current_dir(dir.path())).unwrap();
        let url = format!("https://localhost:{}/db", free_port());
        let outcome = |is_reachable: bool, setting: &str| {
            let config = format!("[advisories]\ndb-path = 'cache'\ndb-urls = ['{url}']\n{setting}");
            fs::write(dir.join("deny.toml"), config).unwrap();
            let mut command = Command::new(&program);
            command.current_dir(dir.path()).envs(["no_proxy", "NO_PROXY"].map(|it| (it, "*")));
            if is_reachable {
                // Git takes the directory as a mirror of the URL.
                let key = format!("url.{}.insteadOf", dir.join("db").display());
                command.env("GIT_CONFIG_COUNT", "1");
                command.env("GIT_CONFIG_KEY_0", key).env("GIT_CONFIG_VALUE_0", &url);
            }
            check(command).unwrap()
        };
        assert!(matches!(outcome(false, ""), Outcome::Skipped(_)));
        assert!(matches!(outcome(false, "unknown = 1"), Outcome::Failed(_)));
        assert!(matches!(outcome(true, ""), Outcome::Failed(_)));
        assert_eq!(outcome(true, "ignore = ['RUSTSEC-2020-0001']"), Outcome::Passed);
    }
}
