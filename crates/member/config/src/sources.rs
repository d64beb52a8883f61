//! Combines the sources of options: the command line with either the config file or the
//! environment.

use std::ffi::{OsStr, OsString};

use pintle_goformat::os_error_text;

use crate::options::environment::{self, Notice};
use crate::options::{Finding, Settings, config_file, loggable, mentions, old_settings};
use crate::{log_options, member};

/// Some tools that load variables from a file keep its quotes and carriage returns in the values.
pub const QUOTED_VALUE: &str = "the value of a variable includes white space or quotes around it";

/// The settings of a start, with messages about their sources.
#[derive(Debug)]
pub struct Sources {
    pub settings: Settings,
    pub notices: Vec<Notice>,
    /// Variables that are set together with their flag.
    pub conflicts: Vec<String>,
}

impl Sources {
    /// Reads the config file if there is one, which replaces the flags; otherwise adds the
    /// environment.
    pub fn read(mut flags: Settings, variables: &[(OsString, OsString)]) -> Sources {
        let variable = variables.iter().find(|(name, _)| name == "ETCD_CONFIG_FILE");
        let path = match flags.path("config-file") {
            path if path.is_empty() => variable.map(|found| found.1.clone()).unwrap_or_default(),
            path => path,
        };
        if path.is_empty() {
            let (notices, conflicts) = environment::apply(&mut flags, variables);
            flags.mentions = mentions::of_swallowed_flags(&flags);
            // A variable that a flag shadows stops the start with an error of its own.
            if conflicts.is_empty() {
                flags.mentions.extend(mentions::of_variables(variables, false));
            }
            old_settings::apply(&mut flags, problems);
            return Sources { settings: flags, notices, conflicts };
        }
        let mut settings = read_file(&path);
        let notices = add_max_cluster_version(&mut settings, &flags, variables);
        settings.mentions.extend(mentions::of_flags(&flags));
        settings.mentions.extend(mentions::of_variables(variables, true));
        settings.problems.splice(0..0, flags.problems);
        settings.path = Some(path);
        old_settings::apply(&mut settings, problems);
        Sources { settings, notices, conflicts: Vec::new() }
    }

    /// Logs which variables are used, as etcd does.
    pub fn log(&self) {
        for notice in &self.notices {
            match notice {
                Notice::Special { key, value } => {
                    tracing::warn!(key, value, "cannot set special environment variable")
                }
                Notice::Used { name, value } => tracing::info!(
                    "variable-name" = name,
                    "variable-value" = loggable(name, value),
                    "recognized and used environment variable"
                ),
                Notice::QuotedValue { name, value } => tracing::warn!(
                    "variable-name" = name,
                    "variable-value" = loggable(name, value),
                    "{QUOTED_VALUE}"
                ),
                Notice::Unknown { variable, advice } => tracing::warn!(
                    "environment-variable" = variable,
                    advice,
                    "unrecognized environment variable"
                ),
            }
        }
        for variable in &self.conflicts {
            tracing::error!(
                fatal = true,
                "environment-variable" = variable,
                "conflicting environment variable is shadowed by corresponding command-line flag \
                 (either unset environment variable or disable flag))"
            );
        }
        for name in ["raft-read-timeout", "raft-write-timeout"] {
            if self.settings.duration(name).to_std() < member::RAFT_TIMEOUT_MIN {
                tracing::info!("{name} increased to minimum value: 5s");
            }
        }
    }
}

/// Takes `--max-cluster-version` from its flag or variable if the config file lacks it. To ignore
/// it like the others would raise the cluster version, which a restart cannot undo.
fn add_max_cluster_version(
    settings: &mut Settings,
    flags: &Settings,
    variables: &[(OsString, OsString)],
) -> Vec<Notice> {
    let name = member::max_cluster_version::NAME;
    if !settings.text(name).is_empty() {
        return Vec::new();
    }
    if flags.is_set(name) {
        settings.set_by_name(name, flags.text(name).as_ref());
    }
    let variable = variables.iter().filter(|(name, _)| name == "ETCD_MAX_CLUSTER_VERSION");
    environment::apply(settings, &Vec::from_iter(variable.cloned())).0
}

/// Returns the errors in the options of the member and of its log.
pub(crate) fn problems(settings: &Settings) -> Vec<String> {
    let log = log_options::read(settings).map_err(|problem| problem.text);
    let log = log.and_then(|config| {
        pintle_logging::check_writable(&config).map_err(|error| error.to_string())
    });
    let problems = member::check::check(settings).problems.into_iter();
    problems.map(|problem| problem.text).chain(log.err()).collect()
}

fn read_file(path: &OsStr) -> Settings {
    match std::fs::read(path) {
        Ok(bytes) => config_file::read(&bytes),
        Err(error) => {
            let mut settings = Settings::defaults();
            let text = format!("open {}: {}", path.display(), os_error_text(&error));
            settings.problems.push(Finding::new(text));
            settings
        }
    }
}
