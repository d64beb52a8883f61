//! The values of options as logs and messages show them.

use std::ffi::OsStr;

use goformat::quoted;
use targets::TargetUrl;

use super::find;

/// The text in place of a value that may be a secret.
pub(crate) const HIDDEN: &str = "***";

/// Parts of an unknown name whose value is probably a secret.
const SECRET_WORDS: [&str; 6] = ["pas", "pw", "secret", "token", "credential", "key"];

/// Returns the value of an option without secrets. The name may be that of a flag or a variable.
pub fn loggable(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let name = name.trim_start_matches('-').trim_start_matches("etcd-");
    match find(name).map(|row| row.name) {
        _ if value.is_empty() => String::new(),
        Some("backup-url" | "initial-backup") => loggable_backup_urls(value).to_owned(),
        Some("discovery-proxy") => net::loggable_proxy_url(value).to_owned(),
        Some("discovery-password") => HIDDEN.to_owned(),
        Some("discovery-user") => match value.split_once(':') {
            Some((user, _)) => format!("{user}:{HIDDEN}"),
            None => value.to_owned(),
        },
        None if SECRET_WORDS.iter().any(|word| name.contains(word)) => HIDDEN.to_owned(),
        _ => value.to_owned(),
    }
}

/// Returns an invalid value in quotes, without secrets.
pub(super) fn quoted_loggable(name: &str, value: &OsStr) -> String {
    let text = value.to_string_lossy();
    let shown = loggable(name, &text);
    quoted(if shown == text { value } else { OsStr::new(&shown) })
}

/// Hides the URLs if one is refused, because that one may have a secret.
fn loggable_backup_urls(value: &str) -> &str {
    let mut urls = value.split(',').filter(|url| !url.trim().is_empty());
    if urls.all(|url| TargetUrl::parse(url).is_ok()) { value } else { "(hidden)" }
}
