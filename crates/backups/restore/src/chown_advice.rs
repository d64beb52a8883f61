//! The `chown` that a member needs after root has created its files.

use std::path::Path;

use pintle_datadir::parent;
use pintle_env::Disk;

use crate::dirs::missing_dirs;

/// Returns a warning with the command that gives these directories to a member's user; `None`
/// unless this process runs as root. Call it before they are created: new directories above them
/// are closed to that user as well.
pub fn chown_advice(disk: &dyn Disk, dir: &Path, wal_dir: Option<&Path>) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let highest_new = |dir: &Path| {
        let new = missing_dirs(disk, dir).ok().and_then(|mut dirs| dirs.pop());
        new.unwrap_or_else(|| dir.to_owned())
    };
    let dir = highest_new(dir);
    let mut words = vec![shell_word(&dir)];
    let wal_dir = wal_dir.map(highest_new).filter(|wal_dir| !wal_dir.starts_with(&dir));
    words.extend(wal_dir.as_deref().map(shell_word));
    let (user, owner) = match disk.ownership(&dir).or_else(|_| disk.ownership(parent(&dir))) {
        Ok(it) if it.user != 0 => {
            (format!("user {}", it.user), format!("{}:{}", it.user, it.group))
        }
        _ => ("another user".to_owned(), "USER:GROUP".to_owned()),
    };
    Some(format!(
        "the new files belong to root. If the member runs as {user}, run `chown -R {owner} {}` \
         before its start",
        words.join(" ")
    ))
}

/// Quotes a directory for a shell. The slash at its end lets `chown` follow a symbolic link.
fn shell_word(dir: &Path) -> String {
    quote_for_shell(&dir.join("").display().to_string())
}

/// Returns a text as one word of a shell.
pub fn quote_for_shell(text: &str) -> String {
    match text.chars().all(|it| it.is_alphanumeric() || "/._-+:,".contains(it)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
