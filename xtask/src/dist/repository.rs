//! The addresses of a release, from the variables of the workflow that builds it.

use anyhow::{Context as _, bail, ensure};

use super::VERSION;

/// The repository on GitHub in which the workflow runs, and the cause of the run.
#[derive(Debug)]
pub(super) struct Repository {
    /// The owner and the name, as in `Owner/name`.
    pub(super) name: String,
    /// The address of its page.
    pub(super) url: String,
    /// The host of the registry for images and charts.
    pub(super) registry: String,
    /// The tag for which the workflow runs, or `None` on a branch.
    tag: Option<String>,
    /// The commit for which the workflow runs.
    pub(super) commit: Option<String>,
    /// Whether a push has started the workflow. Any other run is a rehearsal.
    is_push: bool,
    /// The user and the token for the registry. Only the step that publishes has the token.
    pub(super) login: Option<(String, String)>,
}

impl Repository {
    /// Reads the variables of GitHub Actions, and `PINTLE_REGISTRY`. No address has a default.
    pub(super) fn from_variables(get: impl Fn(&str) -> Option<String>) -> anyhow::Result<Self> {
        let optional = |name: &str| get(name).filter(|value| !value.is_empty());
        let required = |name: &str| {
            let hint = "see the section Releases of CONTRIBUTING.md";
            optional(name).with_context(|| format!("the variable {name} is not set: {hint}"))
        };
        let name = required("GITHUB_REPOSITORY")?;
        let reference = optional("GITHUB_REF").unwrap_or_default();
        Ok(Self {
            url: format!("{}/{name}", required("GITHUB_SERVER_URL")?.trim_end_matches('/')),
            name,
            registry: required("PINTLE_REGISTRY")?,
            tag: reference.strip_prefix("refs/tags/").map(str::to_owned),
            commit: optional("GITHUB_SHA"),
            is_push: optional("GITHUB_EVENT_NAME").is_some_and(|event| event == "push"),
            login: optional("GITHUB_ACTOR").zip(optional("GITHUB_TOKEN")),
        })
    }

    /// Returns the name of the images, without a tag. Registries accept only lower case.
    pub(super) fn image(&self) -> String {
        format!("{}/{}", self.registry, self.name).to_lowercase()
    }

    /// Returns the address to which Helm appends the name of the chart.
    pub(super) fn charts(&self) -> String {
        format!("oci://{}/charts", self.image())
    }

    /// Fails if the workflow runs for a tag other than that of the version.
    pub(super) fn check_tag(&self) -> anyhow::Result<()> {
        match &self.tag {
            Some(tag) if *tag != format!("v{VERSION}") => {
                bail!("the tag is {tag}, but Cargo.toml has {VERSION}: tag this commit v{VERSION}")
            }
            _ => Ok(()),
        }
    }

    /// Fails unless a push of the version's tag has started the workflow.
    pub(super) fn check_may_publish(&self) -> anyhow::Result<()> {
        let is_push_of_tag = self.is_push && self.tag.is_some();
        ensure!(is_push_of_tag, "a rehearsal publishes nothing: push the tag v{VERSION}");
        self.check_tag()
    }
}
