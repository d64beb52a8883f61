//! The option `--max-cluster-version`, and the options that an old etcd could not follow.

use pintle_node::Version;

use crate::options::Settings;

pub(crate) const NAME: &str = "max-cluster-version";

/// Returns the version; `None` if the option is not set or not valid.
pub(super) fn read(settings: &Settings) -> Option<Version> {
    let text = settings.text(NAME);
    (4..=7).find(|minor| text == format!("3.{minor}")).map(|minor| Version::new(3, minor))
}

pub(super) fn problem(settings: &Settings) -> Option<String> {
    let text = Some(settings.text(NAME)).filter(|text| !text.is_empty())?;
    match read(settings).map(|version| version.minor) {
        None => Some(format!("--{NAME} must be 3.4, 3.5, 3.6 or 3.7 (set to {text:?})")),
        Some(6..) if settings.flag("enable-v2") => Some(format!(
            "--enable-v2 needs --{NAME} to be 3.4 or 3.5, because etcd {text} stops at v2 requests"
        )),
        Some(..6) if settings.int("max-learners") > 1 => Some(format!(
            "--{NAME}={text} needs --max-learners=1, because etcd {text} drops a second learner"
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::config_file;
    use crate::sources::Sources;

    #[test]
    fn the_version_must_exist_and_fit_the_other_options() {
        for (text, words) in [
            ("3.5\nenable-v2: true", None),
            ("'3.6'\nmax-learners: 2", None),
            ("3.3", Some("must be 3.4, ")),
            ("3.5.21", Some("must be 3.4, ")),
            ("3.6\nenable-v2: true", Some("stops at v2 requests")),
            ("3.5\nmax-learners: 2", Some("a second learner")),
        ] {
            let settings = config_file::parse(&format!("{NAME}: {text}"));
            match words {
                None => assert!(read(&settings).is_some() && problem(&settings).is_none()),
                Some(words) => assert!(problem(&settings).unwrap().contains(words), "{text}"),
            }
        }
    }

    #[test]
    fn the_variable_counts_unless_the_config_file_has_the_key() {
        let dir = pintle_testkit::TempDir::new("max-cluster-version");
        for (text, minor) in [("name: a", 5), ("max-cluster-version: 3.6", 6)] {
            std::fs::write(dir.join("config"), text).unwrap();
            let variables = [
                ("ETCD_CONFIG_FILE".into(), dir.join("config").into()),
                ("ETCD_MAX_CLUSTER_VERSION".into(), "3.5".into()),
            ];
            let sources = Sources::read(Settings::defaults(), &variables);
            assert_eq!(read(&sources.settings), Some(Version::new(3, minor)));
        }
    }
}
