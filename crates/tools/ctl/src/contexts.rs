//! Settings under a name, for `--context`. They are in a YAML file that people may edit:
//!
//! ```text
//! current: prod                                   # used without --context
//! contexts:
//!   prod:
//!     endpoints: https://10.0.0.1:2379,https://10.0.0.2:2379
//!     cacert: /etc/etcd/ca.crt                    # each setting is a global flag
//!     user: root
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use pintle_cli::{Flags, did_you_mean};
use pintle_client::split_endpoints;
use pintle_goformat::FileText;
use serde::{Deserialize, Deserializer, Serialize};

use crate::global_flags::GLOBAL_FLAGS;
use crate::{Context, Error};

/// Global flags that are no settings of a context: passwords and tokens are not stored.
const NOT_STORED: [&str; 4] = ["auth-jwt-token", "context", "debug", "password"];

/// The settings that the current context adds to `--endpoints` of its own, besides the user. The
/// others, such as the output format, would change what a script gets.
const TLS_SETTINGS: [&str; 5] =
    ["cacert", "cert", "key", "insecure-skip-tls-verify", "insecure-transport"];

/// The first line of the file.
const TITLE: &str =
    "# Settings for `etcdctl --context NAME`. `etcdctl context set` removes other comments.";

/// The settings of a context: global flags without dashes, and their values.
pub(crate) type Settings = BTreeMap<String, serde_json::Value>;

/// The contexts of a file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Contexts {
    /// The file.
    #[serde(skip)]
    path: PathBuf,
    /// The name of the context to use if the cluster is not given in another way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    /// The contexts by name.
    #[serde(deserialize_with = "allow_empty")]
    pub(crate) contexts: BTreeMap<String, Settings>,
}

/// Reads the contexts. Whoever deletes the last context or setting by hand leaves only a key.
fn allow_empty<'de, D: Deserializer<'de>>(yaml: D) -> Result<BTreeMap<String, Settings>, D::Error> {
    let contexts: Option<BTreeMap<String, Option<Settings>>> = Option::deserialize(yaml)?;
    let contexts = contexts.into_iter().flatten();
    Ok(contexts.map(|(name, settings)| (name, settings.unwrap_or_default())).collect())
}

impl Contexts {
    /// Reads the file of this user. A missing one has no contexts.
    pub(crate) fn read(context: &Context) -> Result<Contexts, Error> {
        let Some(path) = file_path(context) else { return Ok(Contexts::default()) };
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Contexts { path, ..Contexts::default() });
            }
            Err(error) => return Err(failed(&path, pintle_goformat::os_error_text(&error))),
        };
        let file = FileText::decode(&bytes);
        let text = file.valid().map_err(|error| failed(&path, error))?;
        let mut contexts = Contexts::parse(text).map_err(|error| failed(&path, error))?;
        contexts.path = path;
        Ok(contexts)
    }

    fn parse(text: &str) -> Result<Contexts, String> {
        // Editors add tabs, and web pages spaces of another kind.
        let text = text.replace('\t', "    ").replace('\u{a0}', " ");
        let options = serde_saphyr::options! { with_snippet: false };
        let contexts: Option<Contexts> = serde_saphyr::from_str_with_options(&text, options)
            .map_err(|error| error.to_string())?;
        let mut contexts = contexts.unwrap_or_default();
        contexts.current.take_if(|current| current.is_empty());
        let mut settings = contexts
            .contexts
            .iter()
            .flat_map(|(context, settings)| settings.keys().map(move |name| (context, name)));
        if let Some((context, name)) = settings.find(|(_, name)| !is_setting(name)) {
            let known = GLOBAL_FLAGS.iter().map(|flag| flag.name).filter(|name| is_setting(name));
            let similar = did_you_mean(name, known);
            return Err(format!("context {context} has the unknown setting {name}{similar}"));
        }
        Ok(contexts)
    }

    /// Returns the path of the file.
    pub(crate) fn path(&self) -> std::path::Display<'_> {
        self.path.display()
    }

    /// Returns the settings of a context.
    pub(crate) fn get(&self, name: &str) -> Result<&Settings, Error> {
        self.contexts.get(name).ok_or_else(|| {
            let similar = did_you_mean(name, self.contexts.keys().map(String::as_str));
            let names: Vec<_> = self.contexts.keys().map(String::as_str).collect();
            let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            let path = self.path();
            Error::bad_arguments(format!("no context {name} in {path}, which has {known}{similar}"))
        })
    }

    /// Replaces the file. Other users cannot read it.
    pub(crate) fn write(&self) -> Result<(), Error> {
        if self.path.as_os_str().is_empty() {
            return Err(Error::failed("no place for contexts: set XDG_CONFIG_HOME or HOME"));
        }
        let text =
            serde_saphyr::to_string(self).map_err(|error| Error::failed(error.to_string()))?;
        replace_file(&self.path, &format!("{TITLE}\n{text}"))
            .map_err(|error| failed(&self.path, pintle_goformat::os_error_text(&error)))
    }
}

/// The context that a command uses.
#[derive(Debug, Clone)]
pub(crate) struct AppliedContext {
    pub(crate) name: String,
    /// Its name and file, for messages.
    pub(crate) source: String,
    /// Its settings, including those that flags and variables have replaced.
    pub(crate) settings: Settings,
}

/// Returns the path of this user's file; `None` without a home directory.
fn file_path(context: &Context) -> Option<PathBuf> {
    let home = || context.variable("HOME").map(|home| Path::new(home).join(".config"));
    let directory = context.variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home)?;
    Some(directory.join("pintle/contexts.yml"))
}

/// Returns true if the user cannot enter the directory of a file, and so has stored nothing there.
/// The `HOME` of a service is often `/dev/null` or that of root.
fn is_inaccessible(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| {
        matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::NotADirectory)
    })
}

/// Sets the global flags that were not given from a context: that of `--context`, or the current
/// one unless another cluster was given.
pub(crate) fn apply(context: &Context, flags: &mut Flags) -> Result<Option<AppliedContext>, Error> {
    let name = flags.text("context").to_owned();
    let has_cluster = flags.is_given("endpoints") || flags.is_given("discovery-srv");
    let has_no_home = || file_path(context).is_none_or(|path| is_inaccessible(&path));
    if name.is_empty() && (flags.is_given("context") || has_no_home()) {
        return Ok(None);
    }
    let takes_only_access = name.is_empty() && has_cluster;
    if takes_only_access && !needs_current_context(context, flags) {
        return Ok(None);
    }
    let has_identity = flags.is_given("cert") || flags.is_given("auth-jwt-token");
    let is_for_access =
        |flag: &str| TLS_SETTINGS.contains(&flag) || (flag == "user" && !has_identity);
    let contexts = Contexts::read(context)?;
    let name = match (name, &contexts.current) {
        (name, Some(current)) if name.is_empty() => current.clone(),
        (name, None) if name.is_empty() => return Ok(None),
        (name, _) => name,
    };
    let source = format!("context {name} in {}", contexts.path());
    let settings = contexts.get(&name)?.clone();
    for (flag, value) in &settings {
        let value = text_of(value);
        // A given cluster replaces the whole address of the context.
        let is_replaced = has_cluster && (flag == "endpoints" || flag.starts_with("discovery-srv"));
        let is_left_out = is_replaced || (takes_only_access && !is_for_access(flag));
        if value.is_empty() || flags.is_given(flag) || is_left_out {
            continue;
        }
        flags
            .set_text(flag, value.as_ref())
            .map_err(|reason| Error::bad_arguments(format!("{source}: {flag}: {reason}")))?;
    }
    Ok(Some(AppliedContext { name, source, settings }))
}

/// Returns whether all given endpoints are those of the current context. A command with `--cacert`
/// brings its own settings.
fn needs_current_context(context: &Context, flags: &Flags) -> bool {
    let contexts = Contexts::read(context).unwrap_or_default();
    let Some(settings) = contexts.current.as_ref().and_then(|it| contexts.contexts.get(it)) else {
        return false;
    };
    // The scheme must be the same too, or the context's password might be sent without TLS.
    let has_tls = ["cacert", "cert"].iter().any(|flag| settings.contains_key(*flag));
    let url = |endpoint: &String| match endpoint.trim_end_matches('/') {
        url if url.contains("://") => url.to_owned(),
        address => format!("{}://{address}", if has_tls { "https" } else { "http" }),
    };
    let stored = split_endpoints(&[settings.get("endpoints").map(text_of).unwrap_or_default()]);
    let is_own = |given: &String| stored.iter().any(|own| url(own) == url(given));
    let given = split_endpoints(flags.list("endpoints"));
    !given.is_empty()
        && given.iter().all(is_own)
        && !flags.is_given("cacert")
        && !flags.is_given("discovery-srv")
}

/// Checks that [`apply`] would use no context, for a command of the v2 API, which cannot. The
/// command might reach an unexpected cluster, so `pintle` refuses, and etcdctl warns.
pub(crate) fn check_none_selected(context: &mut Context, has_cluster: bool) -> Result<(), Error> {
    let name = match context.variable("ETCDCTL_CONTEXT") {
        Some(name) => Some(name.display().to_string()),
        None if has_cluster => None,
        None => Contexts::read(context).ok().and_then(|contexts| contexts.current),
    };
    let Some(name) = name else { return Ok(()) };
    if context.is_pintle {
        return Err(Error::failed(format!(
            "Error: context {name} is selected, but ETCDCTL_API=2 cannot use it. Name the cluster \
             with --endpoints, and leave ETCDCTL_CONTEXT unset"
        )));
    }
    context.write_error_line(format_args!(
        "Warning: context {name} is ignored with ETCDCTL_API=2; --endpoints or ETCDCTL_ENDPOINTS \
         selects the cluster"
    ))
}

/// Returns whether a context may have a setting.
pub(crate) fn is_setting(name: &str) -> bool {
    !NOT_STORED.contains(&name) && GLOBAL_FLAGS.iter().any(|flag| flag.name == name)
}

/// Returns a value as that of a flag: the elements of a list are separated by commas.
pub(crate) fn text_of(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => text.clone(),
        serde_json::Value::Array(items) => items.iter().map(text_of).collect::<Vec<_>>().join(","),
        serde_json::Value::Null => String::new(),
        other => other.to_string(),
    }
}

fn failed(path: &Path, reason: impl std::fmt::Display) -> Error {
    Error::failed(format!("the contexts in {}: {reason}", path.display()))
}

/// Writes a file in one step: it has the old text or the new one, also after a crash.
fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    // The file may be a link to another place.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let new = path.with_extension(format!("{}.new", std::process::id()));
    let written = (|| {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &path)
    })();
    if written.is_err() {
        // It may not exist.
        let _ = fs::remove_file(&new);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_without_a_value_is_empty() {
        assert!(Contexts::parse("current:\ncontexts:\n").unwrap().contexts.is_empty());
        assert!(Contexts::parse("contexts:\n  prod:\n").unwrap().get("prod").unwrap().is_empty());
    }
}
