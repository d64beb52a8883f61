//! The two parts of CI. Together, they take too long for one job on a slow machine.

use anyhow::{bail, ensure};

/// The steps of `cargo xtask ci` that belong to the extended part.
const EXTENDED_STEPS: [&str; 4] = ["library", "fuzz", "kubelet", "ansible"];

/// The beginnings of the names of the tests with prerequisites that belong to the extended part.
/// For the core, `.ci/install` leaves out some programs that only these need.
const EXTENDED_TESTS: &[&str] = &[
    // The files of a release.
    "e2e helm_chart::",
    "e2e image::",
    "e2e packages::",
    "xtask dist::",
    // These need much CPU time, or a program that takes long to build.
    "e2e cluster::etcdctl::member_and_endpoint_commands",
    "e2e console::all_pages_work_on_three_members",
    "e2e console::ctl_serves_the_key_pages_for_etcd",
    "e2e console::the_pages_for_daily_work_function_behind_nginx",
    "e2e guides::operator::",
    "e2e kubernetes::kube_apiserver_runs_at_a_learner",
    "e2e kubernetes::the_log_of_etcd",
    "e2e patroni::patroni_fails_over_and_back_with_the_v2_api",
    "e2e recipes::confd",
    "e2e recipes::failures::",
    "e2e takeover::documented_commands::",
    "e2e tls::kinds::chains",
    "e2e transcripts::",
    "e2e trial::way_back::etcd_3_4_returns_ten_times",
    "e2e trial::way_back::etcd_3_5_returns_ten_times",
    "e2e v2::etcdctl::",
];

/// A part of CI. Each step and each test belongs to one of them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Part {
    Core,
    Extended,
}

impl Part {
    pub(crate) fn parse(name: &str) -> anyhow::Result<Self> {
        match name {
            "core" => Ok(Self::Core),
            "extended" => Ok(Self::Extended),
            _ => bail!("--part must be core or extended, not {name:?}"),
        }
    }

    /// Returns whether this part runs a step. Both parts have tests in the step `ignored`.
    pub(crate) fn has_step(self, step: &str) -> bool {
        step == "ignored" || EXTENDED_STEPS.contains(&step) == (self == Self::Extended)
    }

    /// Returns whether this part runs the test with prerequisites that has this full name.
    pub(crate) fn has_test(self, name: &str) -> bool {
        EXTENDED_TESTS.iter().any(|start| name.starts_with(start)) == (self == Self::Extended)
    }
}

/// Fails unless each entry of [`EXTENDED_TESTS`] selects one of these full names.
pub(crate) fn check_entries(names: &[String]) -> anyhow::Result<()> {
    for start in EXTENDED_TESTS {
        let is_used = names.iter().any(|name| name.starts_with(start));
        ensure!(is_used, "no name of a test begins with {start:?}: correct xtask/src/part.rs");
    }
    Ok(())
}
