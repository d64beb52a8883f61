//! The commands that are printed for the operator. Each is indented by five spaces.
//!
//! They send the files that the folder has when they run, so an earlier one can be repeated.

use std::path::Path;

use super::folder::{BACKUP_KEY, CHANGES, CONFIG, Folder};
use super::host::{Host, list};
use super::shell_word;
use crate::Error;

/// The files of a host that are replaced together. The key of the backups is never among them.
pub(super) const AUTHORITY_FILES: &str = "pki/ca.crt pki/peer-ca.crt";
pub(super) const KEY_FILES: &str =
    "pki/server.crt pki/server.key pki/peer.crt pki/peer.key pki/join.crt pki/join.key";

/// The commands that unpack the folder of a host, without replacing a file, and start its member.
const START: &str = "\
START='mkdir -p /etc/etcd && tar -C /etc/etcd -xk && chown -R etcd: /etc/etcd &&
         systemctl enable pintle && systemctl restart --no-block pintle'";

/// Puts the keys on standard input before those that a host has, and drops none.
pub(super) const ADD_KEYS: &str = r#"cd /etc/etcd/pki && umask 077 &&
         awk "seen[\$0]++ == 0" - backup.key >.new &&
         chown etcd: .new && sync .new && mv -f .new backup.key"#;

/// Returns the commands that replace files with those that `fill` writes to `.new/pki`. A member
/// that found its revocation list half written, or without the right owner, would refuse everyone.
pub(super) fn replace_files(fill: &str) -> String {
    format!(
        "cd /etc/etcd && rm -rf .new && mkdir -m 700 .new && {fill} &&
         if grep -qsvxFf .new/pki/changes pki/changes; then rm -rf .new;
         echo This copy of the folder is outdated: see docs/operate/certificates.md; exit 1; fi &&
         chown -R etcd: .new && sync .new/pki/* && mv -f .new/pki/* pki && rm -rf .new"
    )
}

/// Returns the commands that give all hosts the folder's keys of the backups.
pub(super) fn add_backup_keys(folder: &Folder) -> Result<String, Error> {
    let add = format!("ssh root@$host \"$ADD_KEYS\" <{}/{BACKUP_KEY}", folder.word());
    Ok(format!("     ADD_KEYS='{ADD_KEYS}'\n{}", for_each(&folder.hosts()?, &add)))
}

/// Returns the commands that install and start some members, with these files of theirs.
pub(super) fn start(folder: &Path, hosts: &[Host], files: &str) -> String {
    format!("     {START}\n{}", copy(folder, hosts, files, "START"))
}

/// Returns the commands that replace some files of running members. Writes the list of changes
/// that goes with them, which an older folder lacks.
pub(super) fn send(folder: &Folder, hosts: &[Host], files: &str) -> Result<String, Error> {
    folder.merge_changes(None)?;
    let lines = copy(&folder.path, hosts, &format!("{files} {CHANGES}"), "UNPACK");
    Ok(format!("     UNPACK='{}'\n{lines}", replace_files("tar -C .new -x")))
}

/// Returns further lines for [`send`], for hosts that need only the list of changes.
pub(super) fn send_changes(folder: &Folder, hosts: &[Host]) -> String {
    copy(&folder.path, hosts, CHANGES, "UNPACK")
}

/// Returns the last step after each change that [`Folder::note_change`] records.
pub(super) fn update_copy(folder: &Folder) -> String {
    format!("Update your copy of {}. The hosts now refuse an older one.", folder.word())
}

/// Returns the step with which a member that loses its data later finds all of these hosts.
pub(super) fn update_join(hosts: &[Host]) -> String {
    let peers = list(hosts, Host::peer_url);
    let edit = format!("ssh root@$host 'sed -i \"/^join:/c join: {peers}\" /etc/etcd/{CONFIG}'");
    format!(
        "Tell the hosts where to find each other after a loss of data:\n{}",
        for_each(hosts, &edit)
    )
}

/// Returns a line for each host, which sends some of its files to the command in a variable.
fn copy(folder: &Path, hosts: &[Host], files: &str, variable: &str) -> String {
    let line = |Host { name, address }: &Host| {
        let dir = shell_word(&folder.join("hosts").join(name));
        format!("     tar -C {dir} -c {files} | ssh root@{address} \"${variable}\"")
    };
    hosts.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Returns a loop that runs some lines with each address in `$host`.
pub(super) fn for_each(hosts: &[Host], lines: &str) -> String {
    let addresses = list(hosts, |host| host.address.clone()).replace(',', " ");
    let body = lines.replace('\n', "\n         ");
    format!("     for host in {addresses}; do\n         {body}\n     done")
}

/// Returns a loop that runs a command on one host at a time, whenever all members are healthy.
/// `pintle` is the program with the flags for the cluster.
pub(super) fn one_at_a_time(hosts: &[Host], pintle: &str, command: &str) -> String {
    let wait = format!("until {pintle} endpoint health --cluster; do sleep 1; done");
    format!("{}\n     {wait}", for_each(hosts, &format!("{wait}\nssh root@$host {command}")))
}
