//! Looks for data in another directory than the member's, before the member starts empty.
//!
//! Images and packages of etcd differ in their default data directories. Ours list them in the
//! variable `PINTLE_DATA_DIRS`, separated by colons: first their own default, then the others.
//! `DIR/*` stands for all directories in `DIR`.
//!
//! Guarantee: with this variable, a member whose data directory is the first one, or is relative
//! and so depends on the working directory, does not start empty while another one has data.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use pintle_config::options::{Finding, Settings};

const VARIABLE: &str = "PINTLE_DATA_DIRS";

/// Returns the problem if the member would start empty although there is data elsewhere.
pub(crate) fn check(settings: &Settings, variables: &[(OsString, OsString)]) -> Option<Finding> {
    let (_, list) = variables.iter().find(|(name, list)| name == VARIABLE && !list.is_empty())?;
    let listed: Vec<_> = std::env::split_paths(list).collect();
    let own = pintle_config::data_dir(settings);
    let other = find(&own, &listed)?;
    let (own, other) = (own.display(), other.display());
    Some(Finding::new(format!(
        "the data directory {own} is empty, but {other} seems to be that of an earlier \
         installation. To use it, set the option data-dir to {other}. To start empty, create the \
         directory {own}/member, or set {VARIABLE} to nothing"
    )))
}

/// Returns the directory that the member may be meant to use instead of `own`.
fn find(own: &Path, listed: &[PathBuf]) -> Option<PathBuf> {
    let is_default = own.is_relative() || listed.first().is_some_and(|first| first == own);
    if !is_default || may_have_data(own) {
        return None;
    }
    let absolute = std::path::absolute(own).ok()?;
    // Older images of etcd run in `/`. A volume there is meant for the data, even if it is empty.
    let is_volume = |other: &Path| {
        own.extension().is_some_and(|it| it == "etcd") && other == Path::new("/").join(own)
    };
    let mut others = listed.iter().flat_map(|pattern| expand(pattern));
    others.find(|other| *other != absolute && (may_have_data(other) || is_volume(other)))
}

/// Returns the paths that an entry of the list stands for, sorted.
fn expand(pattern: &Path) -> Vec<PathBuf> {
    let Some(parent) = pattern.parent().filter(|_| pattern.ends_with("*")) else {
        return vec![pattern.to_owned()];
    };
    let entries = std::fs::read_dir(parent).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Returns whether a directory has a member's files. One that only another user can read counts if
/// it is named after etcd, whose images run as root and create it with mode 700.
fn may_have_data(directory: &Path) -> bool {
    match std::fs::metadata(directory.join(pintle_datadir::MEMBER)) {
        Ok(member) => member.is_dir(),
        Err(error) => {
            let name = directory.file_name().unwrap_or_default().to_string_lossy();
            error.kind() == ErrorKind::PermissionDenied && name.contains("etcd")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_default_directory_gives_way_to_one_with_data() {
        let dir = pintle_testkit::TempDir::new("misplaced-data");
        let [own, other] = ["default", "default.etcd"].map(|name| dir.path().join(name));
        let listed = [own.clone(), dir.path().join("*")];
        std::fs::create_dir(&other).unwrap();
        assert_eq!(find(&own, &listed), None);

        std::fs::create_dir(other.join("member")).unwrap();
        assert_eq!(find(&own, &listed), Some(other.clone()));
        assert_eq!(find(Path::new("relative.etcd"), &listed), Some(other));
        assert_eq!(find(&dir.path().join("chosen"), &listed), None);

        std::fs::create_dir_all(own.join("member")).unwrap();
        assert_eq!(find(&own, &listed), None);
    }
}
