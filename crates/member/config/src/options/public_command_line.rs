//! The command line as the pages under `/debug` show it, which need no login.

use std::ffi::OsString;

use super::secrets::HIDDEN;
use super::{OptionRow, find, loggable, loggable_argument};

/// Options that the log shows, but that let a stranger disturb a cluster while it forms.
const TOKENS: [&str; 3] = ["discovery", "discovery-token", "initial-cluster-token"];

/// Returns the words of a command line without secrets. The first one is the program.
///
/// A word that is no option of a member is hidden as a whole. It may belong to a program that
/// embeds the member, and nothing is known about the secrets of that program.
pub fn public_command_line(words: impl IntoIterator<Item = OsString>) -> Vec<String> {
    // As in Go's JSON, invalid UTF-8 becomes replacement characters.
    let mut words = words.into_iter().map(|word| word.display().to_string());
    let mut shown = Vec::from_iter(words.next());
    while let Some(word) = words.next() {
        let (flag, value) = word.split_once('=').map_or((&*word, None), |it| (it.0, Some(it.1)));
        let row = flag.strip_prefix('-').and_then(|name| find(name.trim_start_matches('-')));
        match (row, value) {
            (None, _) => shown.push(HIDDEN.to_owned()),
            (Some(row), Some(value)) => shown.push(format!("{flag}={}", public_value(row, value))),
            (Some(row), None) => {
                shown.push(flag.to_owned());
                if !row.kind.is_switch() {
                    shown.extend(words.next().map(|value| public_value(row, &value)));
                }
            }
        }
    }
    shown
}

fn public_value(row: &OptionRow, value: &str) -> String {
    if TOKENS.contains(&row.name) {
        return HIDDEN.to_owned();
    }
    loggable_argument(&loggable(row.name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_unknown_words_are_hidden() {
        for (given, shown) in [
            ("p --name a -enable-v2 --data-dir=/d", "p --name a -enable-v2 --data-dir=/d"),
            ("p --discovery-password=s", "p --discovery-password=***"),
            ("p -discovery-password --name", "p -discovery-password ***"),
            ("p --enable-v2 --join-user u:s", "p --enable-v2 --join-user u:***"),
            ("p --discovery-token s", "p --discovery-token ***"),
            ("p --discovery=https://d/s", "p --discovery=***"),
            ("p --discovery-endpoints=http://u:s@d:1", "p --discovery-endpoints=http://u:***@d:1"),
            ("app serve --dsn s -ps --auth=s --name", "app *** *** *** *** *** --name"),
        ] {
            assert_eq!(public_command_line(given.split(' ').map(OsString::from)).join(" "), shown);
        }
    }
}
