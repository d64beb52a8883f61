//! `cargo xtask dist publish`: pushes the images and the chart, and creates the release on GitHub.
//!
//! The release comes last, so its notes never name an image that is missing. A run that has failed
//! can be repeated. Once the release exists, a run changes nothing.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::VERSION;
use super::release::{IMAGE_VARIANTS, NOTES, image_file};
use super::repository::Repository;
use crate::command::{output_of, run_command};

/// The signed record of origin, which the workflow copies into the output directory.
pub(super) const PROVENANCE: &str = "provenance.sigstore.json";

/// The number of further attempts to push the chart, with pauses that double.
const CHART_RETRIES: u32 = 3;

/// Publishes the files of `cargo xtask dist release`. `path` is a `PATH` with skopeo, Helm and gh.
pub(super) fn run(repository: &Repository, output: &Path, path: &OsStr) -> anyhow::Result<()> {
    repository.check_may_publish()?;
    for name in [NOTES, PROVENANCE] {
        let file = output.join(name);
        ensure!(file.exists(), "{} is missing: run the earlier steps first", file.display());
    }
    let login_file = output.join("workflow/login.json");
    let tool = |name: &str| {
        let mut command = Command::new(name);
        command.current_dir(output).env("PATH", path).env("GH_REPO", &repository.url);
        command.env("REGISTRY_AUTH_FILE", &login_file).env("HELM_REGISTRY_CONFIG", &login_file);
        command
    };
    run_command(tool("sha256sum").args(["--check", "--quiet", "SHA256SUMS"]))?;
    check_not_published(tool("gh"))?;
    check_tag_has_not_moved(tool("gh"), repository)?;

    log_in(tool("skopeo"), repository)?;
    let pushed = push(tool, repository);
    fs::remove_file(&login_file)?;
    pushed?;

    // gh keeps the release a draft until it has all files.
    let mut gh = tool("gh");
    gh.args(["release", "create", &format!("v{VERSION}"), "--verify-tag"]);
    gh.args(["--title", &format!("pintle {VERSION}"), "--notes-file", NOTES]);
    run_command(gh.args(super::file_names(output)?))
}

/// Fails unless GitHub confirms that the version has no release, whose images would be replaced.
fn check_not_published(mut gh: Command) -> anyhow::Result<()> {
    let view = gh.args(["release", "view", &format!("v{VERSION}")]).output();
    let view = view.context("starting gh")?;
    ensure!(
        !view.status.success(),
        "the release v{VERSION} exists: choose a new version, or delete the release if it is a draft"
    );
    let error = String::from_utf8_lossy(&view.stderr);
    ensure!(error.contains("release not found"), "looking for the release: {}", error.trim());
    Ok(())
}

/// Fails if the tag was moved to another commit after this run had been started.
fn check_tag_has_not_moved(mut gh: Command, repository: &Repository) -> anyhow::Result<()> {
    let built = repository.commit.as_ref().context("set GITHUB_SHA")?;
    let path = format!("repos/{}/commits/refs/tags/v{VERSION}", repository.name);
    let tagged = output_of(gh.args(["api", &path, "--jq", ".sha"]))?;
    let tagged = tagged.trim();
    ensure!(tagged == built, "v{VERSION} has moved from {built} to {tagged}: use the newer run");
    Ok(())
}

/// Logs in to the registry. Helm reads the file that skopeo writes.
fn log_in(mut skopeo: Command, repository: &Repository) -> anyhow::Result<()> {
    let (user, token) = repository.login.as_ref().context("set GITHUB_ACTOR and GITHUB_TOKEN")?;
    skopeo.args(["login", "--password-stdin", "--username", user, &repository.registry]);
    let mut child = skopeo.stdin(Stdio::piped()).spawn().context("starting skopeo")?;
    child.stdin.take().expect("the input is a pipe").write_all(token.as_bytes())?;
    let status = child.wait()?;
    ensure!(status.success(), "logging in to {} failed: {status}", repository.registry);
    Ok(())
}

fn push(tool: impl Fn(&str) -> Command, repository: &Repository) -> anyhow::Result<()> {
    let tags = IMAGE_VARIANTS.map(|variant| (variant, format!("{VERSION}{variant}")));
    // etcd-operator needs a tag that starts with `v`.
    for (variant, tag) in tags.into_iter().chain([("-root", format!("v{VERSION}-root"))]) {
        let mut skopeo = tool("skopeo");
        // The policy is about signatures of the source, which is our own file. The record of
        // origin has the digests.
        skopeo.args([
            "--insecure-policy",
            "copy",
            "--all",
            "--preserve-digests",
            "--retry-times=3",
        ]);
        skopeo.arg(format!("oci-archive:{}", image_file(variant)));
        run_command(skopeo.arg(format!("docker://{}:{tag}", repository.image())))?;
    }
    // Helm has no flag like that of skopeo.
    let arguments = ["push", &format!("pintle-{VERSION}.tgz"), &repository.charts()];
    let push_chart = || run_command(tool("helm").args(arguments));
    for retry in 0..CHART_RETRIES {
        if push_chart().is_ok() {
            return Ok(());
        }
        #[expect(clippy::disallowed_methods, reason = "a registry gives no sign of its return")]
        std::thread::sleep(Duration::from_secs(1 << retry));
    }
    push_chart()
}
