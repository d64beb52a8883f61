//! The options of a member, for programs that embed it.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::Path;
use std::time::Duration;

use pintle_config::check::check;
use pintle_config::options::command_line::{Parsed, parse, unexpected_argument};
use pintle_config::options::{Finding, Settings};
use pintle_config::sources::Sources;

use crate::Error;

/// The options of a member. They have etcd's names, meanings and defaults.
///
/// Environment variables are not read, and the options for the log have no effect. Invalid values
/// are reported together by [`Member::start`](crate::Member::start).
#[derive(Clone)]
#[must_use]
pub struct Config {
    pub(crate) settings: Settings,
}

impl Config {
    /// Returns etcd's defaults: a cluster of one member on ports 2379 and 2380 of `localhost`.
    pub fn new(data_dir: impl AsRef<Path>) -> Self {
        Self { settings: Settings::defaults() }.data_dir(data_dir)
    }

    /// Returns options for tests: free ports of 127.0.0.1, cheap password hashes, and no syncs to
    /// the disk. A power failure can destroy the data of such a member.
    pub fn for_tests(data_dir: impl AsRef<Path>) -> Self {
        const FREE_PORT: [&str; 1] = ["http://127.0.0.1:0"];
        Self::new(data_dir)
            .client_urls(FREE_PORT)
            .peer_urls(FREE_PORT)
            .unsafe_no_fsync(true)
            .option("bcrypt-cost", "4")
    }

    /// Reads a command line of etcd, without the program's name.
    pub fn from_flags(flags: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, Error> {
        let flags: Vec<OsString> = flags.into_iter().map(Into::into).collect();
        let settings = match parse(&flags) {
            Parsed::Invalid(settings) => settings,
            Parsed::Settings(mut settings, rest)
                if !settings.check_only && !settings.flag("version") =>
            {
                settings.problems.extend(unexpected_argument(&flags, &rest));
                settings
            }
            _ => {
                let text = "--help, --version and --check-config are no options of a member";
                return Err(Error::Config(text.to_owned()));
            }
        };
        let settings = Sources::read(*settings, &[]).settings;
        refuse(&settings.problems)?;
        Ok(Self { settings })
    }

    /// Reads a config file of etcd, in YAML or JSON.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        match path.as_ref().as_os_str() {
            path if path.is_empty() => Err(Error::Config("the path of the file is empty".into())),
            path => Self::from_flags([OsStr::new("--config-file"), path]),
        }
    }

    /// Sets the name, which must be unique in the cluster.
    pub fn name(self, name: &str) -> Self {
        self.option("name", name)
    }

    /// Sets the directory of the member's files. It is created if it is missing.
    pub fn data_dir(self, path: impl AsRef<Path>) -> Self {
        self.option("data-dir", path.as_ref())
    }

    /// Sets the URLs that are bound for clients and advertised to them. Port 0 is a free port.
    pub fn client_urls(self, urls: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let urls = comma_separated(urls);
        self.option("listen-client-urls", &urls).option("advertise-client-urls", &urls)
    }

    /// Sets the URLs that are bound for other members and advertised to them.
    pub fn peer_urls(self, urls: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let urls = comma_separated(urls);
        self.option("listen-peer-urls", &urls).option("initial-advertise-peer-urls", &urls)
    }

    /// Sets names and peer URLs of all members, including this one. Only a first start uses them.
    pub fn initial_cluster(
        self,
        members: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Self {
        let members = members.into_iter();
        let pairs = members.map(|(name, url)| format!("{}={}", name.as_ref(), url.as_ref()));
        self.option("initial-cluster", comma_separated(pairs))
    }

    /// Lets the first start join a running cluster, to which the member has been added.
    pub fn join_existing_cluster(self) -> Self {
        self.option("initial-cluster-state", "existing")
    }

    /// Sets the time between heartbeats of the leader, in whole milliseconds.
    pub fn heartbeat_interval(self, interval: Duration) -> Self {
        self.option("heartbeat-interval", interval.as_millis().to_string())
    }

    /// Sets the time without a leader after which an election starts: at least five heartbeats.
    pub fn election_timeout(self, timeout: Duration) -> Self {
        self.option("election-timeout", timeout.as_millis().to_string())
    }

    /// Sets the size of the data at which writes are refused.
    pub fn quota_backend_bytes(self, bytes: u64) -> Self {
        self.option("quota-backend-bytes", bytes.to_string())
    }

    /// Serves the v2 API too.
    pub fn enable_v2(self, enable: bool) -> Self {
        self.option("enable-v2", enable.to_string())
    }

    /// Skips all syncs to the disk. A power failure can then destroy the data.
    pub fn unsafe_no_fsync(self, enable: bool) -> Self {
        self.option("unsafe-no-fsync", enable.to_string())
    }

    /// Sets any option by the name of its flag: `option("auto-compaction-retention", "1h")`.
    pub fn option(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.settings.set_by_name(name.trim_start_matches('-'), value.as_ref());
        self
    }

    /// Checks the options against each other, and logs warnings.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let mut result = check(&self.settings);
        if self.settings.flag("enable-console") && !cfg!(feature = "console") {
            let text = "--enable-console needs the feature `console`, which this build lacks";
            result.problems.push(Finding::new(text));
        }
        // The member would try to open this bucket forever.
        let backup = pintle_targets::TargetUrl::parse(&self.settings.text("initial-backup"));
        if backup.is_ok_and(|url| url.is_bucket()) && !cfg!(feature = "cloud") {
            let text = "this --initial-backup needs the feature `cloud`, which this build lacks";
            result.problems.push(Finding::new(text));
        }
        result.log_warnings(&self.settings);
        refuse(&result.problems)
    }
}

/// Leaves out most options, since some are passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("name", &self.settings.text("name"))
            .field("data_dir", &pintle_config::data_dir(&self.settings))
            .finish_non_exhaustive()
    }
}

fn refuse(problems: &[Finding]) -> Result<(), Error> {
    let lines: Vec<_> = problems.iter().map(Finding::to_string).collect();
    if lines.is_empty() { Ok(()) } else { Err(Error::Config(lines.join("\n"))) }
}

pub(crate) fn comma_separated(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    items.into_iter().map(|item| item.as_ref().to_owned()).collect::<Vec<_>>().join(",")
}
