//! The config file of a host: its settings, and edits that keep its comments.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use super::host::{Host, list};

/// The values by the paths of their keys, such as `client-transport-security.cert-file`.
pub(super) type Settings = BTreeMap<String, Value>;

/// The keys that count only while a member has no data.
const FIRST_START: [&str; 6] = [
    "join",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "initial-backup",
    "initial-snapshot",
];

pub(super) fn parse(text: &str) -> Result<Settings, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        with_snippet: false,
    };
    let top: Option<Settings> =
        serde_saphyr::from_str_with_options(text, options).map_err(|error| error.to_string())?;
    let mut settings = Settings::new();
    for (key, value) in top.unwrap_or_default() {
        match value {
            Value::Object(inner) => {
                settings.extend(inner.into_iter().map(|(name, it)| (format!("{key}.{name}"), it)));
            }
            value => drop(settings.insert(key, value)),
        }
    }
    Ok(settings)
}

/// Returns the keys whose values differ, or that only one side has.
pub(super) fn differences<'a>(one: &'a Settings, other: &'a Settings) -> BTreeSet<&'a str> {
    let keys = one.keys().chain(other.keys());
    keys.filter(|key| one.get(*key) != other.get(*key)).map(String::as_str).collect()
}

/// Returns whether a member that has data reads a key.
pub(super) fn needs_restart(key: &str) -> bool {
    !FIRST_START.contains(&key)
}

/// Returns whether a member with these settings never forms an empty cluster.
pub(super) fn is_formed(settings: &Settings) -> bool {
    ["join", "initial-backup", "initial-snapshot"].iter().any(|key| settings.contains_key(*key))
}

/// Returns whether `join` is a list of hosts as pintle writes it, and not one of the operator.
pub(super) fn has_plain_join(settings: &Settings) -> bool {
    let is_of_host = |url: &str| url.starts_with("https://") && url.ends_with(":2380");
    settings.get("join").and_then(Value::as_str).is_some_and(|it| it.split(',').all(is_of_host))
}

/// Lets `join` list these hosts, unless the operator has chosen another way to find the data.
pub(super) fn with_join(text: &str, hosts: &[Host]) -> Result<String, String> {
    let settings = parse(text)?;
    if is_formed(&settings) && !has_plain_join(&settings) {
        return Ok(text.to_owned());
    }
    Ok(replace_entry(text, "join", &format!("join: {}\n", list(hosts, Host::peer_url))))
}

/// Replaces the address of a host in the URLs of the ports 2379 to 2381.
pub(super) fn with_address(text: &str, earlier: &[Host], host: &Host) -> String {
    let edit = |line: &str| {
        let new = if line.starts_with("listen-") { host.in_listen_url() } else { host.in_url() };
        earlier.iter().fold(line.to_owned(), |line, old| {
            line.replace(&format!("//{}:23", old.in_url()), &format!("//{new}:23"))
        })
    };
    text.split_inclusive('\n').map(edit).collect()
}

/// Gives the template of a new host the settings that the other files share. Their addresses must
/// be those of the new host already. Also returns the keys in which they differ.
pub(super) fn with_shared(
    template: &str,
    others: &[String],
) -> Result<(String, BTreeSet<String>), String> {
    let all = others.iter().map(|text| parse(text)).collect::<Result<Vec<_>, _>>()?;
    let (Some(first), own) = (all.first(), parse(template)?) else {
        return Ok((template.to_owned(), BTreeSet::new()));
    };
    // A sole member cannot heal, and a repair is no setting.
    let is_own = |key: &str| {
        let is_for_sole_member = key == "auto-rejoin" && all.len() == 1;
        matches!(key, "name" | "force-new-cluster") || !needs_restart(key) || is_for_sole_member
    };
    let top_keys = |keys: BTreeSet<&str>| {
        let top = keys.into_iter().filter_map(|key| key.split('.').next());
        BTreeSet::from_iter(top.filter(|key| !is_own(key)).map(str::to_owned))
    };
    let differing = top_keys(all.iter().flat_map(|it| differences(first, it)).collect());
    let mut text = template.to_owned();
    for key in top_keys(differences(first, &own)).difference(&differing) {
        text = replace_entry(&text, key, &entry(&others[0], key));
    }
    Ok((text, differing))
}

/// Returns each line, and whether it is the key at the top level or belongs to its value.
fn lines_of<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = (&'a str, bool)> {
    text.lines().scan(false, move |is_inside, line| {
        let is_blank = line.trim().is_empty() || line.starts_with('#');
        if !is_blank && !line.starts_with([' ', '\t', '-']) {
            let name = line.split(':').next().unwrap_or_default();
            *is_inside = name.trim().trim_matches(['"', '\'']) == key;
        }
        Some((line, *is_inside && !is_blank))
    })
}

fn entry(text: &str, key: &str) -> String {
    lines_of(text, key).filter(|it| it.1).map(|(line, _)| format!("{line}\n")).collect()
}

/// Puts lines in the place of a key, or else at the end.
fn replace_entry(text: &str, key: &str, lines: &str) -> String {
    let (mut result, mut lines) = (String::new(), Some(lines));
    for (line, is_inside) in lines_of(text, key) {
        match is_inside {
            true => result.extend(lines.take()),
            false => result.extend([line, "\n"]),
        }
    }
    result + lines.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(text: &str) -> Host {
        Host::parse(text, &[]).unwrap()
    }

    #[test]
    fn a_new_host_gets_the_settings_that_the_others_share() {
        let new = host("d=10.0.0.4");
        let edited = |text: &str, own: &str| {
            let old = host(text);
            let config = old.config("initial-cluster: x", true).replace("# backup-", "backup-");
            let config = config.replace("auto-compaction-retention: 1h\n", "");
            let config = config.replace("peer.key\n", "peer.key\n# why\n  allowed-cn:\n  - p\n");
            with_address(&format!("{config}{own}\r\nforce-new-cluster: true"), &[old], &new)
        };
        let others = [edited("a=10.0.0.1", "max-wals: 1"), edited("b=10.0.0.2", "max-wals: 2")];
        let template = new.config("join: y", true);
        let (text, differing) = with_shared(&template, &others).unwrap();
        assert_eq!(Vec::from_iter(differing), ["max-wals"]);
        assert_eq!(
            Vec::from_iter(differences(&parse(&text).unwrap(), &parse(&template).unwrap())),
            [
                "auto-compaction-retention",
                "backup-key-file",
                "backup-url",
                "peer-transport-security.allowed-cn"
            ]
        );
    }

    #[test]
    fn join_follows_the_hosts_unless_the_operator_has_chosen_another_way() {
        let hosts = [host("a=10.0.0.1"), host("b=::2")];
        let joined = "name: a\njoin: https://10.0.0.1:2380,https://[::2]:2380\n";
        for text in ["name: a", "name: a\njoin: https://old:2380\n", joined] {
            assert_eq!(with_join(text, &hosts).unwrap(), joined);
        }
        for text in ["join: https://balancer:2379\n", "initial-backup: file:///mnt\n"] {
            assert_eq!(with_join(text, &hosts).unwrap(), text);
        }
    }
}
