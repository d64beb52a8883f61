//! Checks of the data directory before the member starts.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use pintle_goformat::{os_error_text, quoted};

use crate::Error;

/// The contents of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataDirKind {
    /// Files of a member.
    Member,
    /// No member's files, or no directory.
    Empty,
}

impl DataDirKind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            DataDirKind::Member => "member",
            DataDirKind::Empty => "empty",
        }
    }
}

/// Determines what the data directory contains, and warns of unexpected files. Logs its error.
pub(crate) fn identify(directory: &Path) -> Result<DataDirKind, Error> {
    let shown = directory.display().to_string();
    let names = match file_names(directory) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(DataDirKind::Empty),
        Err(error) => {
            let error = format!("open {shown}: {}", os_error_text(&error));
            tracing::error!(fatal = true, dir = shown, error, "failed to list data directory");
            return Err(Error::Storage(error));
        }
    };
    warn_if_open(directory);
    let (mut member, mut proxy) = (false, false);
    for name in names {
        match name.as_str() {
            pintle_datadir::MEMBER => member = true,
            pintle_datadir::PROXY => proxy = true,
            _ => tracing::warn!(
                filename = name,
                "data-dir" = shown,
                "found invalid file under data directory"
            ),
        }
    }
    match (member, proxy) {
        (true, true) => {
            let message = "invalid datadir; both member and proxy directories exist";
            tracing::error!(fatal = true, "{message}");
            Err(Error::Storage(format!("{shown}: {message}")))
        }
        (false, true) => {
            let message = "v2 http proxy has already been deprecated in 3.6";
            tracing::error!(fatal = true, "dir-type" = "proxy", "{message}");
            Err(Error::Storage(format!("{shown}: {message}")))
        }
        (true, false) => Ok(DataDirKind::Member),
        (false, false) => Ok(DataDirKind::Empty),
    }
}

/// Fails if a restore into a data directory without a member runs or was interrupted. A member that
/// started there would serve an empty cluster in place of the restored one.
pub(crate) fn refuse_unfinished_restore(directory: &Path) -> Result<(), Error> {
    let prepared = directory.join(pintle_datadir::PREPARED_MEMBER);
    match prepared.exists() && !directory.join(pintle_datadir::MEMBER).exists() {
        true => Err(Error::Storage(format!(
            "a restore into {} runs or was interrupted: wait for it or repeat it. To start without \
             its data, remove {}",
            directory.display(),
            prepared.display()
        ))),
        false => Ok(()),
    }
}

/// Warns, as etcd does, if others than the owner have access to the directory.
fn warn_if_open(directory: &Path) {
    let Ok(metadata) = std::fs::metadata(directory) else { return };
    let mode = metadata.permissions().mode();
    if mode & 0o077 == 0 {
        return;
    }
    let error = format!(
        "directory {} exist, but the permission is \"{}\". The recommended permission is \
         \"-rwx------\" to prevent possible unprivileged access to the data",
        quoted(directory.as_os_str()),
        go_file_mode(mode)
    );
    tracing::warn!(%error, "check file permission");
}

/// Formats a directory's mode as Go does.
fn go_file_mode(mode: u32) -> String {
    let special = [(0o4000, 'u'), (0o2000, 'g'), (0o1000, 't')];
    let special = special.into_iter().filter(|(bit, _)| mode & bit != 0).map(|(_, letter)| letter);
    let permissions = "rwxrwxrwx".chars().enumerate();
    let permissions =
        permissions.map(|(at, letter)| if mode & (0o400 >> at) == 0 { '-' } else { letter });
    std::iter::once('d').chain(special).chain(permissions).collect()
}

fn file_names(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};

    use super::*;

    #[test]
    fn warns_of_a_data_directory_that_others_may_read() {
        let path = std::env::temp_dir().join(format!("pintle-open-{}", std::process::id()));
        fs::create_dir_all(&path).expect("the directory can be created");
        let mut logs = Vec::new();
        for mode in [0o700, 0o500, 0o755, 0o2770] {
            fs::set_permissions(&path, Permissions::from_mode(mode))
                .expect("the directory belongs to this process");
            let log = pintle_logging::Capture::start();
            warn_if_open(&path);
            logs.push(log.text());
        }
        fs::remove_dir(&path).expect("the directory is empty");
        assert_eq!(logs[..2], ["", ""]);
        for (log, mode) in logs[2..].iter().zip(["drwxr-xr-x", "dgrwxrwx---"]) {
            let text = format!("exist, but the permission is \\\"{mode}\\\". The recommended");
            assert!(
                log.contains("\"msg\":\"check file permission\"") && log.contains(&text),
                "{log}"
            );
        }
    }
}
