use std::fmt;
use std::str::FromStr;

/// A version such as `3.7.0`. It is used for the cluster version, the storage version and the
/// target of a downgrade.
///
/// A pre-release or build suffix (after `-` or `+`) is accepted and dropped, because no replicated
/// data depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The major version, always 3.
    pub major: u64,
    /// The minor version. Compatibility depends on it.
    pub minor: u64,
    /// The patch version; zero in cluster and storage versions.
    pub patch: u64,
}

impl Version {
    /// Returns the version `major.minor.0`.
    pub const fn new(major: u64, minor: u64) -> Self {
        Self { major, minor, patch: 0 }
    }

    /// Returns the version with patch 0.
    pub const fn to_minor(self) -> Self {
        Self::new(self.major, self.minor)
    }
}

/// Returns whether a cluster with this cluster version may have members older than `version`.
///
/// The version of a new cluster is not set or 3.0 until the leader has determined it. Then the
/// result is `false`.
pub fn may_have_members_older_than(cluster: Option<Version>, version: Version) -> bool {
    cluster.is_some_and(|cluster| cluster >= Version::new(3, 1) && cluster < version)
}

/// The text does not have the form `major.minor.patch`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a version of the form major.minor.patch")]
pub struct VersionError(String);

impl FromStr for Version {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || VersionError(text.to_owned());
        let core = text.split(['-', '+']).next().unwrap_or_default();
        let mut parts = core.split('.').map(|part| {
            let digits = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
            if digits { part.parse::<u64>().ok() } else { None }
        });
        let mut next = || parts.next().flatten().ok_or_else(bad);
        let version = Self { major: next()?, minor: next()?, patch: next()? };
        if parts.next().is_some() { Err(bad()) } else { Ok(version) }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_parse_print_and_compare_by_number() {
        let version: Version = "3.10.2".parse().expect("a version");
        assert_eq!(version.to_string(), "3.10.2");
        assert_eq!(version.to_minor(), Version::new(3, 10));
        assert!(version > Version::new(3, 9));
        assert_eq!("3.8.0-alpha.1+git".parse::<Version>(), Ok(Version::new(3, 8)));
    }

    #[test]
    fn a_new_cluster_has_no_members_of_older_versions() {
        let next = Version::new(3, 5);
        for (cluster, has) in [(None, false), (Some(0), false), (Some(4), true), (Some(5), false)] {
            let cluster = cluster.map(|minor| Version::new(3, minor));
            assert_eq!(may_have_members_older_than(cluster, next), has, "{cluster:?}");
        }
    }

    #[test]
    fn rejects_invalid_versions() {
        for text in ["", "3", "3.7", "3.7.", "3.7.0.1", "v3.7.0", "3.-7.0", "3.+7.0", "a.b.c"] {
            assert!(text.parse::<Version>().is_err(), "{text}");
        }
    }
}
