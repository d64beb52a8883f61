//! The checks that our images and packages ask for before a member starts empty.
//!
//! # Data in another directory
//!
//! Images and packages of etcd differ in their default data directories. Ours list them in the
//! variable `PINTLE_DATA_DIRS`, separated by colons: first their own default, then the others.
//! `DIR/*` stands for all directories in `DIR`.
//!
//! Guarantee: with this variable, a member whose data directory is the first one, or is relative
//! and so depends on the working directory, does not start empty while another one has data.
//!
//! # A password that nothing applies
//!
//! In the image with a shell, scripts turn authentication on, and remove the variables with root's
//! password before they start the server. A command of the user bypasses them, and in Kubernetes
//! also the entry point. So that image sets `PINTLE_CHECK_ROOT_PASSWORD`.
//!
//! Guarantee: with this variable, a member that is given root's password does not start empty.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use pintle_config::options::{Finding, Settings};
use pintle_datadir::MemberDir;

const VARIABLE: &str = "PINTLE_DATA_DIRS";

/// Returns the problem if the member would start empty, and must not.
pub(crate) fn check(settings: &Settings, variables: &[(OsString, OsString)]) -> Option<Finding> {
    check_other_directories(settings, variables).or_else(|| check_password(settings, variables))
}

/// Returns the value of a variable, unless it is empty.
fn value_of<'a>(variables: &'a [(OsString, OsString)], wanted: &str) -> Option<&'a OsStr> {
    let (_, value) = variables.iter().find(|(name, value)| name == wanted && !value.is_empty())?;
    Some(value)
}

/// Returns the problem if an empty member would serve everybody although it was given a password.
fn check_password(settings: &Settings, variables: &[(OsString, OsString)]) -> Option<Finding> {
    value_of(variables, "PINTLE_CHECK_ROOT_PASSWORD")?;
    let mut names = ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"].into_iter();
    let name = names.find(|name| value_of(variables, name).is_some())?;
    if may_have_log(settings) {
        return None;
    }
    Some(Finding::new(format!(
        "{name} is set, but this command does not turn authentication on, so the empty member \
         would serve everybody. Leave out the command, and pass the options as variables. In a \
         script, run `/opt/bitnami/scripts/etcd/entrypoint.sh /opt/bitnami/scripts/etcd/run.sh`. \
         To start without authentication, or to join a cluster that has it, unset {name}"
    )))
}

/// Returns whether the member has a log. A directory that cannot be read counts, since the start
/// then fails with a better message.
fn may_have_log(settings: &Settings) -> bool {
    let separate = settings.path("wal-dir");
    let separate = (!separate.is_empty()).then(|| Path::new(&separate));
    let member = MemberDir::of(&pintle_config::data_dir(settings));
    match std::fs::read_dir(member.wal_dir(separate)) {
        Ok(files) => files.flatten().any(|it| it.path().extension() == Some(OsStr::new("wal"))),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// Returns the problem if the member would start empty although there is data elsewhere.
fn check_other_directories(
    settings: &Settings,
    variables: &[(OsString, OsString)],
) -> Option<Finding> {
    let listed: Vec<_> = std::env::split_paths(value_of(variables, VARIABLE)?).collect();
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

    #[test]
    fn a_password_stops_only_an_empty_member_in_the_image_with_a_shell() {
        let dir = pintle_testkit::TempDir::new("unused-password");
        let mut settings = Settings::defaults();
        settings.set_by_name("data-dir", dir.path().as_os_str());
        let is_refused = |settings: &Settings, variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
            check(settings, &Vec::from_iter(variables)).is_some()
        };
        let (image, password) =
            (("PINTLE_CHECK_ROOT_PASSWORD", "yes"), ("ETCD_ROOT_PASSWORD", "a"));
        assert!(is_refused(&settings, &[image, password]));
        assert!(is_refused(&settings, &[image, ("ETCD_ROOT_PASSWORD_FILE", "/secret")]));
        assert!(!is_refused(&settings, &[image, ("ETCD_ROOT_PASSWORD", "")]));
        assert!(!is_refused(&settings, &[password]));

        let log = MemberDir::of(dir.path()).wal_dir(None);
        std::fs::create_dir_all(&log).unwrap();
        assert!(is_refused(&settings, &[image, password]));
        std::fs::write(log.join("0-0.wal"), "").unwrap();
        assert!(!is_refused(&settings, &[image, password]));

        settings.set_by_name("data-dir", dir.join("other").as_os_str());
        assert!(is_refused(&settings, &[image, password]));
        settings.set_by_name("wal-dir", log.as_os_str());
        assert!(!is_refused(&settings, &[image, password]));
    }
}
