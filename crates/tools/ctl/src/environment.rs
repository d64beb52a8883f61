//! Flags from `ETCDCTL_*` variables.

use std::ffi::OsString;

use pintle_cli::Flags;
use pintle_goformat::quoted;

use crate::Error;
use crate::global_flags::GLOBAL_FLAGS;

const PREFIX: &str = "ETCDCTL_";
/// Variables that set no flag: the version of the API, which was needed up to etcd 3.5, and those
/// that the command `watch` reads.
const WITHOUT_FLAG: [&str; 3] = ["ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];
/// Flags whose values are secret.
const SECRETS: [&str; 2] = ["auth-jwt-token", "password"];

/// Returns the variable that sets a global flag.
pub(crate) fn variable_name(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// Sets the global flags that were not given from their variables. Returns a warning for each
/// variable that is unknown or has an invalid value. It is an error to set both.
pub(crate) fn apply(
    variables: &[(OsString, OsString)],
    flags: &mut Flags,
) -> Result<Vec<String>, Error> {
    let given: Vec<_> = GLOBAL_FLAGS.iter().filter(|flag| flags.is_given(flag.name)).collect();
    let mut warnings = Vec::new();
    for (variable, value) in variables {
        let Some(variable) = variable.to_str().filter(|name| name.starts_with(PREFIX)) else {
            continue;
        };
        let has_name = |name| variable_name(name) == variable;
        if let Some(flag) = given.iter().find(|flag| has_name(flag.name)) {
            return Err(Error::failed(format!(
                "conflicting environment variable is shadowed by corresponding command-line flag: \
                 unset {variable} or remove --{}",
                flag.name
            )));
        }
        if value.is_empty() || WITHOUT_FLAG.contains(&variable) {
            continue;
        }
        match GLOBAL_FLAGS.iter().find(|flag| has_name(flag.name)) {
            None => warnings.push(format!("unrecognized environment variable {variable}")),
            Some(flag) => {
                if let Err(reason) = flags.set_text(flag.name, value) {
                    let value = quoted(value);
                    warnings.push(format!("ignoring {variable}={value}: {reason}"));
                }
            }
        }
    }
    Ok(warnings)
}

/// Returns the global flags as variables, for `--debug`.
pub(crate) fn format_flags(flags: &Flags) -> String {
    let is_global = |name| GLOBAL_FLAGS.iter().any(|flag| flag.name == name);
    let lines = flags.iter().filter(|(flag, _)| is_global(flag.name)).map(|(flag, value)| {
        let value = match flag.name {
            name if SECRETS.contains(&name) && !value.is_empty() => "***".to_owned(),
            "user" => value.split(':').next().unwrap_or_default().to_owned(),
            _ => value,
        };
        format!("{}={value}", variable_name(flag.name))
    });
    lines.collect::<Vec<_>>().join("\n")
}
