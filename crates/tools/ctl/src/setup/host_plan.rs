//! The changes that make a host match its directory in the folder. It reads no file or socket.
//!
//! The guarantee: a host takes nothing from an outdated or a foreign folder, loses no key of the
//! backups, and keeps what was edited there unless the operator gives that up.
//!
//! `/etc/etcd/.deployed` has the files as they were last sent, and checksums of those in `pki`. So
//! an edit on the host differs from both sides. A mark there outlasts a run that is interrupted
//! between a new config file and the restart.
//!
//! No file is deleted, and a further file, such as a key for tokens, causes no restart. If a new
//! host has the machine of a retired one, the old data directory becomes `cluster.retired`. With
//! the same name and address, the member only gets new keys, unless it has left the cluster.

use std::collections::BTreeSet;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use pintle_print::finding::Finding;
use serde::Serialize;

use super::config_file::{self, Settings, differences, needs_restart};
use super::files::{Files, text_of};
use super::folder::{CHANGES, CONFIG, REVOCATION_LIST, STATES};
use super::host::Host;
use super::survey::Survey;
use super::{sha256, shell_word, steps};

const BACKUP_KEYS: &str = "pki/backup.key";
const DEPLOYED: &str = ".deployed";
const CHECKSUMS: &str = ".deployed/pki.sha256";
const RESTART_DUE: &str = ".deployed/restart-due";

/// Creates what the package would, since the files must be there before it starts the member.
const PREPARE: &str = "getent group etcd >/dev/null || groupadd --system etcd
getent passwd etcd >/dev/null || useradd --system --gid etcd --home-dir /var/lib/etcd \\
    --no-create-home --shell /usr/sbin/nologin etcd
mkdir -p /etc/etcd/pki && chown etcd: /etc/etcd /etc/etcd/pki\n";

/// What the folder wants of a host.
#[derive(Debug, Default, Clone)]
pub(super) struct Wanted {
    pub(super) files: Files,
    /// The hosts that have moved: their earlier addresses, and the present one.
    pub(super) moves: Vec<(Vec<Host>, Host)>,
    /// Whether the revocation list would cut off a host that may still be a member.
    pub(super) holds_list: bool,
    /// The name of the retired host whose keys this machine has.
    pub(super) predecessor: Option<String>,
    /// Whether that host has left the cluster, so that its data is of no use.
    pub(super) predecessor_has_left: bool,
    pub(super) overwrites: bool,
}

/// The scripts are for `sh`, as root.
#[derive(Debug, Default, Serialize)]
pub(super) struct HostPlan {
    /// A few words for each change.
    pub(super) changes: Vec<String>,
    /// The script with the changes that the running member takes by itself.
    pub(super) at_once: Option<String>,
    /// Whether the member must start or restart, and the scripts before and after that.
    pub(super) restart: bool,
    pub(super) before_restart: Option<String>,
    pub(super) after_restart: Option<String>,
    /// Whether the service runs with data of the cluster, so that a restart needs `restart begin`.
    pub(super) is_member: bool,
    /// Whether the member is yet to get its data.
    pub(super) is_new: bool,
    /// Whether it is one of the first hosts, and could still form the cluster.
    pub(super) is_founder: bool,
    /// Whether some changes wait for a retired host to leave.
    pub(super) is_waiting: bool,
    pub(super) has_package: bool,
    pub(super) process: u32,
}

/// Returns the changes, or the reason against any.
pub(super) fn plan(wanted: &Wanted, survey: &Survey) -> Result<HostPlan, Finding> {
    check_folder(&wanted.files, &survey.files)?;
    let settings = parse(&wanted.files, CONFIG).map_err(|error| {
        Finding::error(format!("{CONFIG} of the folder: {error}"), "correct it")
    })?;
    let (mut survey, mut plan, mut at_once) = (survey.clone(), HostPlan::default(), String::new());
    if let Some(name) = wanted.predecessor.as_ref().filter(|_| wanted.predecessor_has_left) {
        let data =
            shell_word(Path::new(&data_dir(&parse(&survey.files, CONFIG).unwrap_or_default())));
        plan.changes.push(format!("stop the retired {name}, and move its data to {data}.retired"));
        at_once += &format!(
            "systemctl stop pintle\n\
             test ! -e {data} || mv -T --backup=numbered {data} {data}.retired\n\
             rm -rf /etc/etcd/{DEPLOYED} /etc/etcd/{CONFIG}\n"
        );
        survey.files.retain(|path, _| path.starts_with("pki/"));
        (survey.process, survey.has_data) = (0, false);
    }
    let present = parse(&survey.files, CONFIG);
    let deployed = parse(&survey.files, &format!("{DEPLOYED}/{CONFIG}")).ok();
    let deployed = deployed.filter(|_| survey.files.contains_key(&format!("{DEPLOYED}/{CONFIG}")));
    check_identity(&settings, present.as_ref().ok(), &survey)?;
    if !wanted.overwrites {
        check_edits(wanted, &survey, &settings, deployed.as_ref())?;
    }
    let is_readable = present.is_ok();
    let present = present.unwrap_or_default();
    let differs = |from: &Settings| differences(from, &settings).into_iter().any(needs_restart);
    let has_other_settings = differs(&present) || deployed.as_ref().is_some_and(differs);
    plan.is_new = !survey.has_data;
    plan.is_member = survey.process != 0 && survey.has_data;
    plan.is_founder = settings.contains_key("initial-cluster") && !settings.contains_key("join");
    let is_due = survey.is_replaced || survey.files.contains_key(RESTART_DUE);
    plan.restart = has_other_settings || is_due || survey.process == 0;
    (plan.has_package, plan.process) = (survey.has_package, survey.process);

    // With the certificates for its new address, a member would be cut off at once.
    let key = "initial-advertise-peer-urls";
    let is_moving = plan.is_member && is_readable && present.get(key) != settings.get(key);
    let files = file_script(wanted, &survey, &mut plan.changes);
    let mut before_restart = String::new();
    *(if is_moving { &mut before_restart } else { &mut at_once }) += &files;
    let (check, config) =
        config_scripts(wanted, &survey, differences(&present, &settings), &mut plan.changes);
    if plan.restart {
        plan.changes.push(if survey.process == 0 { "start" } else { "restart" }.to_owned());
        before_restart += &format!("{check}mkdir -p {DEPLOYED}; touch {RESTART_DUE}\n{config}");
        plan.after_restart = whole(format!("rm -f {RESTART_DUE}\n"));
    } else {
        at_once += &format!("{check}{config}");
    }
    Ok(HostPlan { at_once: whole(at_once), before_restart: whole(before_restart), ..plan })
}

fn parse(files: &Files, path: &str) -> Result<Settings, String> {
    config_file::parse(&text_of(files, path))
}

/// Returns the data directory that a member has under the service of the package.
pub(super) fn data_dir(settings: &Settings) -> String {
    let text = |key| settings.get(key).and_then(|value| value.as_str());
    let default = format!("{}.etcd", text("name").unwrap_or("default"));
    Path::new("/var/lib/etcd").join(text("data-dir").unwrap_or(&default)).display().to_string()
}

fn lines(files: &Files, path: &str) -> Vec<String> {
    let text = text_of(files, path);
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
    lines.map(str::to_owned).collect()
}

/// Fails unless the folder is that of the host, and has seen all that the host has.
fn check_folder(wanted: &Files, present: &Files) -> Result<(), Finding> {
    let (keys, own_keys) = (lines(wanted, BACKUP_KEYS), lines(present, BACKUP_KEYS));
    let changes = lines(wanted, CHANGES);
    let differs = |path: &String| path != STATES && present.get(path) != wanted.get(path);
    let text = if !own_keys.is_empty() && own_keys.iter().all(|key| !keys.contains(key)) {
        "the host has the files of another cluster, whose key of the backups may be the only one"
    } else if lines(present, CHANGES).iter().any(|change| !changes.contains(change)) {
        "this copy of the folder is outdated"
    } else if own_keys.first().is_some_and(|newest| !keys.contains(newest)) {
        "this copy of the folder is outdated, since it lacks the host's newest key of the backups"
    } else if has_unknown_state(wanted, present) && key_files(wanted).any(differs) {
        // With the user's own authority, a revocation or a new authority leaves no change.
        "this copy of the folder is outdated, and has other certificates or revocations"
    } else {
        return Ok(());
    };
    Err(Finding::error(
        text,
        "use the folder that the host last got: see docs/operate/certificates.md",
    ))
}

/// Returns whether the host has got files from another copy of the folder.
fn has_unknown_state(wanted: &Files, present: &Files) -> bool {
    let states = lines(wanted, STATES);
    lines(present, STATES).iter().any(|state| !states.contains(state))
}

/// Fails if the member would start as another one, or without its data.
fn check_identity(
    wanted: &Settings,
    present: Option<&Settings>,
    survey: &Survey,
) -> Result<(), Finding> {
    if survey.has_other_store {
        let text = "the service pintle serves keys or a cluster with other settings here";
        return Err(Finding::error(text, "if that is no longer needed, stop the service"));
    }
    let Some(present) = present.filter(|it| !it.is_empty()) else { return Ok(()) };
    if let Some(name) = present.get("name").filter(|it| Some(*it) != wanted.get("name")) {
        let remedy =
            "check the address. If that host is to go, retire it with `pintle cert revoke`";
        return Err(Finding::error(
            format!("the machine has the files of the host {name}"),
            remedy,
        ));
    }
    if data_dir(present) != data_dir(wanted) && !survey.has_data {
        let (old, new) = (data_dir(present), data_dir(wanted));
        let text = format!("the member has its data in {old}, and would start empty in {new}");
        return Err(Finding::error(text, "stop it and move the data, or correct the folder"));
    }
    Ok(())
}

/// Fails if the host has settings or further files that did not come from the folder.
fn check_edits(
    wanted: &Wanted,
    survey: &Survey,
    settings: &Settings,
    deployed: Option<&Settings>,
) -> Result<(), Finding> {
    let remedy = "make the same edit in the folder, or give it up with pintle_overwrite_edits=true";
    if has_unknown_state(&wanted.files, &survey.files) {
        return Err(Finding::error(
            "this copy of the folder is outdated, because the host has got files from another one",
            "use that copy, or give up its edits with pintle_overwrite_edits=true",
        ));
    }
    let text = text_of(&survey.files, CONFIG);
    let moved = wanted.moves.iter().fold(text.clone(), |text, (earlier, host)| {
        config_file::with_address(&text, earlier, host)
    });
    let unreadable = |error| Finding::error(format!("/etc/etcd/{CONFIG}: {error}"), remedy);
    let present = config_file::parse(&text).map_err(unreadable)?;
    let moved = config_file::parse(&moved).map_err(unreadable)?;
    let is_edited = |key: &&str| match deployed {
        _ if *key == "join" && config_file::has_plain_join(&present) => false,
        _ if wanted.predecessor.is_some() && !needs_restart(key) => false,
        _ if moved.get(*key) == settings.get(*key) => false,
        Some(deployed) => present.get(*key) != deployed.get(*key) && !present.is_empty(),
        None => present.contains_key(*key),
    };
    let mut edits = Vec::from_iter(differences(&present, settings).into_iter().filter(is_edited));
    let is_edited_file = |(path, content): &(&String, &Vec<u8>)| {
        let sent = survey.files.get(&format!("{DEPLOYED}/{path}"));
        survey.files.get(*path).is_some_and(|own| own != *content && Some(own) != sent)
    };
    edits.extend(edited_key_files(wanted, &survey.files));
    edits.extend(further_files(&wanted.files).filter(is_edited_file).map(|it| it.0.as_str()));
    let text =
        format!("these differ from the folder in /etc/etcd on the host: {}", edits.join(", "));
    if edits.is_empty() { Ok(()) } else { Err(Finding::error(text, remedy)) }
}

/// Returns the paths in `pki`, except that of the keys which are merged.
fn key_files(files: &Files) -> impl Iterator<Item = &String> {
    files.keys().filter(|path| path.starts_with("pki/") && *path != BACKUP_KEYS)
}

fn is_as_sent(present: &Files, path: &str) -> bool {
    let line = present.get(path).map(|content| format!("{}  {path}", sha256(content)));
    line.is_some_and(|line| lines(present, CHECKSUMS).contains(&line))
}

/// Returns the files in `pki` that have not come from the folder.
fn edited_key_files<'a>(wanted: &'a Wanted, present: &Files) -> Vec<&'a str> {
    // The printed steps leave no checksums, but each comes with a new line in the list of changes.
    let own_changes = lines(present, CHANGES);
    let is_news = |line: &String| !own_changes.contains(line);
    let has_no_record = !is_as_sent(present, CHANGES);
    let is_behind = has_no_record && lines(&wanted.files, CHANGES).iter().any(is_news);
    let is_edited = |path: &&String| {
        let differs = present.get(*path).is_some_and(|own| *own != wanted.files[*path]);
        differs && ![CHANGES, STATES].contains(&path.as_str()) && !is_as_sent(present, path)
    };
    let is_explained = is_behind || wanted.predecessor.is_some();
    key_files(&wanted.files)
        .filter(is_edited)
        .filter(|_| !is_explained)
        .map(String::as_str)
        .collect()
}

/// Returns the files that the operator has added, such as one with quotas.
fn further_files(files: &Files) -> impl Iterator<Item = (&String, &Vec<u8>)> {
    files.iter().filter(|(path, _)| *path != CONFIG && !path.starts_with("pki/"))
}

/// Returns the commands that send all files but the config file.
fn file_script(wanted: &Wanted, survey: &Survey, changes: &mut Vec<String>) -> String {
    let mut script = String::new();
    let is_due = |(path, content): &(&String, &Vec<u8>)| match survey.files.get(*path) {
        Some(_) if *path == BACKUP_KEYS => false,
        Some(_) if *path == REVOCATION_LIST && wanted.holds_list => false,
        own => own != Some(content),
    };
    let keys = wanted.files.iter().filter(|(path, _)| path.starts_with("pki/"));
    let mut keys = Files::from_iter(keys.filter(is_due).map(|(a, b)| (a.clone(), b.clone())));
    changes.extend(keys.keys().cloned());
    let own = lines(&survey.files, BACKUP_KEYS);
    let lacks_key = !own.is_empty() && !own.starts_with(&lines(&wanted.files, BACKUP_KEYS));
    if !keys.is_empty() {
        keys.insert(CHANGES.to_owned(), text_of(&wanted.files, CHANGES).into());
        let writes = keys.iter().map(|(path, content)| write(&format!(".new/{path}"), content));
        let fill = format!("mkdir .new/pki && {}", Vec::from_iter(writes).join(" &&\n"));
        script += &format!("({})\n", steps::replace_files(&fill));
    }
    if lacks_key {
        changes.push(BACKUP_KEYS.to_owned());
        script += &format!("{} | ({})\n", print(&wanted.files[BACKUP_KEYS]), steps::ADD_KEYS);
    }
    for (path, content) in further_files(&wanted.files) {
        let paths = [path.clone(), format!("{DEPLOYED}/{path}")];
        for path in paths.into_iter().filter(|path| survey.files.get(path) != Some(content)) {
            script += &put(&path, content);
            changes.extend(Some(path).filter(|path| !path.starts_with(DEPLOYED)));
        }
    }
    let is_recorded = |path: &String| is_as_sent(&survey.files, path);
    if !keys.is_empty() || !key_files(&wanted.files).all(is_recorded) {
        script += &format!(
            "mkdir -p {DEPLOYED}; find -L pki -type f -exec sha256sum {{}} + >{CHECKSUMS}\n"
        );
    }
    script
}

/// Returns the commands that check the config file, and those that replace and record it.
fn config_scripts(
    wanted: &Wanted,
    survey: &Survey,
    keys: BTreeSet<&str>,
    changes: &mut Vec<String>,
) -> (String, String) {
    let (config, record) = (&wanted.files[CONFIG], format!("{DEPLOYED}/{CONFIG}"));
    let (mut check, mut script) = (String::new(), String::new());
    if survey.files.get(CONFIG) != Some(config) {
        let is_edit = survey.files.contains_key(CONFIG) && !keys.is_empty();
        let keys = Vec::from_iter(keys).join(", ");
        changes.push(if is_edit { format!("{CONFIG}: {keys}") } else { CONFIG.to_owned() });
        check += &stage(CONFIG, config);
        check += &format!(
            "! command -v pintle >/dev/null || runuser -u etcd -- \\\n    \
             pintle --check-config --config-file=/etc/etcd/.new/{CONFIG} >/dev/null\n"
        );
        script += &format!("mv -f .new/{CONFIG} {CONFIG}\n");
    }
    if survey.files.get(&record) != Some(config) {
        script += &put(&record, config);
    }
    (check, script)
}

fn print(content: &[u8]) -> String {
    format!("echo '{}' | base64 -d", BASE64_STANDARD.encode(content))
}

fn write(path: &str, content: &[u8]) -> String {
    format!("{} >{}", print(content), shell_word(Path::new(path)))
}

/// Returns the commands that write a file as `.new/NAME`.
fn stage(name: &str, content: &[u8]) -> String {
    let write = write(&format!(".new/{name}"), content);
    format!("mkdir -p .new; {write}; chown -R etcd: .new; sync .new/{name}\n")
}

/// Returns the commands that replace a file in one step.
fn put(path: &str, content: &[u8]) -> String {
    let dir = Path::new(".").join(Path::new(path).parent().unwrap_or(Path::new("")));
    let (dir, path) = (shell_word(&dir), shell_word(Path::new(path)));
    format!(
        "{}mkdir -p {dir}; chown etcd: {dir}; mv -f -- .new/file {path}\n",
        stage("file", content)
    )
}

/// Completes a script. With the braces, a shell runs nothing of one that arrives only in part.
fn whole(commands: String) -> Option<String> {
    let (start, end) = ("set -e; umask 077", "rm -rf .new");
    (!commands.is_empty())
        .then(|| format!("{{\n{start}\n{PREPARE}cd /etc/etcd\n{commands}{end}\n}} </dev/null\n"))
}

#[cfg(test)]
mod tests;
