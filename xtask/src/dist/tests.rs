//! Tests of a release, from the checks to the commands in its notes.

mod publishing;
mod reproducibility;

use super::*;
use crate::command::run_command;

/// Returns the repository of a run for the pushed tag of this version, with changed variables.
fn repository_with(changes: &[(&str, &str)]) -> anyhow::Result<Repository> {
    let reference = format!("refs/tags/v{VERSION}");
    let defaults = [
        ("GITHUB_SERVER_URL", "https://git.example"),
        ("GITHUB_REPOSITORY", "Some-Owner/Store"),
        ("GITHUB_REF", &reference),
        ("GITHUB_SHA", "built"),
        ("GITHUB_EVENT_NAME", "push"),
        ("GITHUB_ACTOR", "owner"),
        ("GITHUB_TOKEN", "token"),
        ("PINTLE_REGISTRY", "registry.example"),
    ];
    Repository::from_variables(|name| {
        let found = changes.iter().chain(&defaults).find(|(key, _)| *key == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

fn root() -> PathBuf {
    crate::repository_root().unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: anyhow::Result<T>, text: &str) {
    let error = format!("{:#}", result.unwrap_err());
    assert!(error.contains(text), "{error}");
}

#[test]
fn addresses_come_from_the_repository_and_have_no_default() {
    let repository = repository_with(&[]).unwrap();
    assert_eq!(repository.url, "https://git.example/Some-Owner/Store");
    assert_eq!(repository.image(), "registry.example/some-owner/store");
    assert_eq!(repository.charts(), "oci://registry.example/some-owner/store/charts");
    for name in ["GITHUB_SERVER_URL", "GITHUB_REPOSITORY", "PINTLE_REGISTRY"] {
        assert_fails(repository_with(&[(name, "")]), name);
    }
}

#[test]
fn a_tag_that_differs_from_the_version_stops_a_release() {
    for tag in ["v99.0.0", VERSION, &format!("v{VERSION}-rc.1")] {
        let repository = repository_with(&[("GITHUB_REF", &format!("refs/tags/{tag}"))]).unwrap();
        assert_fails(release::run(Path::new("/none"), &repository, Path::new("/none")), "tag this");
        assert_fails(repository.check_may_publish(), "tag this");
    }
    repository_with(&[]).unwrap().check_may_publish().unwrap();
}

#[test]
fn a_rehearsal_may_build_but_not_publish() {
    for change in [("GITHUB_EVENT_NAME", "workflow_dispatch"), ("GITHUB_REF", "refs/heads/main")] {
        let repository = repository_with(&[change]).unwrap();
        repository.check_tag().unwrap();
        assert_fails(publish::run(&repository, Path::new("/none"), "".as_ref()), "a rehearsal");
    }
}

#[test]
fn an_advisory_or_an_unreachable_database_stops_a_release() {
    let unreachable = "failed to fetch advisory database: error talking to the server";
    for (log, text) in [("RUSTSEC-2020-0001", "advisories failed"), (unreachable, "try again")] {
        let dir = pintle_testkit::TempDir::new("advisory");
        let script = format!(
            "mkdir -p packaging target/tools/bin && cp -R \"$0/packaging/helm\" packaging
            printf '#!/bin/sh\\necho {log} >&2; exit 1' >stub
            install stub target/tools/bin/cargo-deny"
        );
        let mut setup = Command::new("sh");
        run_command(setup.args(["-ec", &script]).arg(root()).current_dir(dir.path())).unwrap();
        let repository = repository_with(&[]).unwrap();
        assert_fails(release::run(dir.path(), &repository, &dir.join("dist")), text);
    }
}

#[test]
fn files_of_an_earlier_build_stop_a_release() {
    let output = pintle_testkit::TempDir::new("earlier-build");
    fs::write(output.join("old.deb"), "").unwrap();
    assert_fails(release::run(&root(), &repository_with(&[]).unwrap(), output.path()), "remove it");
}

#[test]
fn the_chart_has_the_version_of_the_workspace() {
    let chart = fs::read_to_string(root().join("packaging/helm/pintle/Chart.yaml")).unwrap();
    release::check_chart_version(&chart).unwrap();
    let old_image = chart.replace("appVersion: ", "appVersion: 9");
    assert_fails(release::check_chart_version(&old_image), "set `appVersion");
}

#[test]
fn the_collection_has_the_version_of_the_workspace() {
    collection::check_version(&root()).unwrap();
}

#[test]
fn the_workflow_agrees_with_the_task_and_needs_no_secret() {
    let workflow = fs::read_to_string(root().join(".github/workflows/release.yml")).unwrap();
    for text in [
        format!("image: rust:{}-bookworm", toolchain::RUST_VERSION),
        format!("target/dist/{}", release::SUBJECTS),
        format!("target/dist/{}", publish::PROVENANCE),
    ] {
        assert!(workflow.contains(&text), "{text}");
    }
    assert!(!workflow.contains("secrets."));
}
