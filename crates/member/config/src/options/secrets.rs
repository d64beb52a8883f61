//! The values of options as logs and messages show them.

use std::ffi::OsStr;

use pintle_goformat::quoted;
use pintle_targets::TargetUrl;

use super::find;

/// The text in place of a value that may be a secret.
pub(crate) const HIDDEN: &str = "***";

/// Parts of an unknown name whose value is probably a secret.
const SECRET_WORDS: [&str; 6] = ["pas", "pw", "secret", "token", "credential", "key"];

/// Returns the value of an option without secrets. The name may be that of a flag or a variable.
pub fn loggable(name: &str, value: &str) -> String {
    let name = option_name(name);
    match find(&name).map(|row| row.name) {
        _ if value.is_empty() => String::new(),
        Some("backup-url" | "initial-backup") => loggable_backup_urls(value).to_owned(),
        Some("discovery-proxy") => pintle_net::loggable_proxy_url(value).to_owned(),
        Some("discovery-password") => HIDDEN.to_owned(),
        Some("discovery-user" | "join-user") => match value.split_once(':') {
            Some((user, _)) => format!("{user}:{HIDDEN}"),
            None => value.to_owned(),
        },
        None if SECRET_WORDS.iter().any(|word| name.contains(word)) => HIDDEN.to_owned(),
        _ => hide_url_passwords(value),
    }
}

fn option_name(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace('_', "-");
    name.trim_start_matches('-').trim_start_matches("etcd-").to_owned()
}

/// Returns an argument without secrets, also if it has the wrong number of dashes, or if quotes
/// have joined several arguments.
pub fn loggable_argument(argument: &str) -> String {
    let is_separator = |it: char| it == '=' || it.is_ascii_whitespace();
    let mut shown = argument.to_owned();
    // Each step changes only the text after its separator, so the earlier positions stay valid.
    for (at, _) in argument.rmatch_indices(is_separator) {
        let name = argument[..at].rsplit(is_separator).next().unwrap_or_default();
        if name.starts_with('-') || find(&option_name(name)).is_some() {
            let value = shown.split_off(at + 1);
            shown.push_str(&loggable(name, &value));
        }
    }
    shown
}

/// Hides the password of each `scheme://user:password@host` in a text.
fn hide_url_passwords(text: &str) -> String {
    let hide = |part: &str| {
        let (credentials, host) = part.rsplit_once('@')?;
        Some(format!("{}:{HIDDEN}@{host}", credentials.split_once(':')?.0))
    };
    let parts = text.split("://").map(|part| hide(part).unwrap_or_else(|| part.to_owned()));
    parts.collect::<Vec<_>>().join("://")
}

/// Returns an invalid value in quotes, without secrets.
pub(super) fn quoted_loggable(name: &str, value: &OsStr) -> String {
    quoted_with(value, |text| loggable_argument(&loggable(name, text)))
}

/// Returns an unexpected argument in quotes, without secrets.
pub fn quoted_argument(argument: &OsStr) -> String {
    quoted_with(argument, loggable_argument)
}

/// Returns a value in quotes as `hide` shows it. One without secrets keeps its invalid bytes.
fn quoted_with(value: &OsStr, hide: impl Fn(&str) -> String) -> String {
    let text = value.to_string_lossy();
    let shown = hide(&text);
    quoted(if shown == text { value } else { OsStr::new(&shown) })
}

/// Hides the URLs if one is refused, because that one may have a secret.
fn loggable_backup_urls(value: &str) -> &str {
    let mut urls = value.split(',').filter(|url| !url.trim().is_empty());
    if urls.all(|url| TargetUrl::parse(url).is_ok()) { value } else { "(hidden)" }
}
