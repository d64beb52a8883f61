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

    use pintle_testkit::{TempDir, free_port, in_path, workspace_root};

    use super::*;
    use crate::command::run_command;

    /// Creates a package that depends on the crate `direct`, which depends on `indirect`, and a
    /// database with an advisory for `$CRATE`.
    const SETUP: &str = r#"
mkdir -p .cargo src vendor/direct/src vendor/indirect/src db/crates/$CRATE
touch src/lib.rs
echo 'source = { crates-io.replace-with = "own", own.directory = "vendor" }' >.cargo/config.toml
printf 'package.name = "app"\ndependencies.direct = "1"\n[workspace]\n' >Cargo.toml
for name in direct indirect; do
  touch vendor/$name/src/lib.rs
  echo "package = { name = '$name', version = '1.0.0' }" >vendor/$name/Cargo.toml
  echo '{ "files": {} }' >vendor/$name/.cargo-checksum.json
done
echo 'dependencies.indirect = "1"' >>vendor/direct/Cargo.toml
cd db
printf '```toml
[advisory]
id = "RUSTSEC-2020-0001"
package = "%s"
date = "2020-01-01"
%s
[versions]
patched = []
```

# A title

A text.
' "$CRATE" "$KIND" >crates/$CRATE/RUSTSEC-2020-0001.md
git init -q -b main
git add .
git -c user.name=test -c user.email=test@localhost commit -q --no-gpg-sign -m advisory
"#;

    /// Values of `$KIND`.
    const VULNERABLE: &str = "";
    const UNMAINTAINED: &str = "informational = 'unmaintained'";

    /// A package with the project's `deny.toml`, and a database with one advisory.
    struct Package {
        dir: TempDir,
        url: String,
    }

    impl Package {
        fn new(affected_crate: &str, kind: &str) -> Self {
            let dir = TempDir::new("advisories");
            let mut setup = Command::new("sh");
            setup.args(["-ec", SETUP]).current_dir(dir.path());
            run_command(setup.env("CRATE", affected_crate).env("KIND", kind)).unwrap();
            Self { dir, url: format!("https://localhost:{}/db", free_port()) }
        }

        /// Runs the check with one more setting in the section `advisories`.
        fn check(&self, is_reachable: bool, setting: &str) -> Outcome {
            let Self { dir, url } = self;
            let config = fs::read_to_string(workspace_root().join("deny.toml")).unwrap();
            let section =
                format!("[advisories]\ndb-path = 'cache'\ndb-urls = ['{url}']\n{setting}");
            fs::write(dir.join("deny.toml"), config.replace("[advisories]", &section)).unwrap();
            let mut command = Command::new(in_path("cargo-deny"));
            command.current_dir(dir.path()).envs(["no_proxy", "NO_PROXY"].map(|it| (it, "*")));
            if is_reachable {
                // Git takes the directory as a mirror of the URL.
                let key = format!("url.{}.insteadOf", dir.join("db").display());
                command.env("GIT_CONFIG_COUNT", "1");
                command.env("GIT_CONFIG_KEY_0", key).env("GIT_CONFIG_VALUE_0", url);
            }
            check(command).unwrap()
        }
    }

    #[test]
    #[ignore = "needs cargo-deny"]
    fn only_an_unreachable_database_is_skipped() {
        let package = Package::new("direct", VULNERABLE);
        assert!(matches!(package.check(false, ""), Outcome::Skipped(_)));
        assert!(matches!(package.check(false, "unknown = 1"), Outcome::Failed(_)));
        assert!(matches!(package.check(true, ""), Outcome::Failed(_)));
    }

    #[test]
    #[ignore = "needs cargo-deny"]
    fn an_indirect_dependency_may_be_unmaintained_but_not_vulnerable() {
        let outcome = |affected_crate, kind| Package::new(affected_crate, kind).check(true, "");
        assert_eq!(outcome("indirect", UNMAINTAINED), Outcome::Passed);
        assert!(matches!(outcome("indirect", VULNERABLE), Outcome::Failed(_)));
        assert!(matches!(outcome("direct", UNMAINTAINED), Outcome::Failed(_)));
    }
}
