//! Gives a release build the commit of its checkout, unless `PINTLE_GIT_SHA` is set. Other builds
//! get none, since each commit would make them link again.

use std::path::Path;
use std::process::Command;

const GIT_DIR: &str = "../../../.git";

fn main() {
    println!("cargo::rerun-if-env-changed=PINTLE_GIT_SHA");
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if !is_release || std::env::var_os("PINTLE_GIT_SHA").is_some() {
        return;
    }
    let Some(commit) = git(&["rev-parse", "--short=8", "HEAD"]) else { return };
    println!("cargo::rustc-env=PINTLE_GIT_SHA={commit}");
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}

/// Returns the output of git for this checkout, never for a repository around it.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(["--git-dir", GIT_DIR]).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
