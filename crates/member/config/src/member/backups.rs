//! The options of continuous backups.

use std::path::PathBuf;
use std::time::Duration;

use pintle_targets::TargetUrl;

use crate::options::Settings;

/// The options that are durations, each with its least value.
const DURATIONS: [(&str, Duration); 4] = [
    ("backup-log-interval", Duration::from_millis(10)),
    ("backup-full-interval", Duration::from_secs(1)),
    ("backup-retention", Duration::ZERO),
    ("backup-verify-interval", Duration::ZERO),
];
/// The options that [`out_of_range`] checks.
pub(super) const RANGED_OPTIONS: [&str; 5] =
    [DURATIONS[0].0, DURATIONS[1].0, DURATIONS[2].0, DURATIONS[3].0, "backup-buffer-bytes"];
const MIN_BUFFER_BYTES: u64 = 64 << 10;

/// Options of continuous backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backups {
    /// The targets; without any, there are no backups.
    pub urls: Vec<TargetUrl>,
    /// The interval in which new entries are uploaded.
    pub log_interval: Duration,
    /// The interval of full copies.
    pub full_interval: Duration,
    /// The time within which each point can be restored; zero deletes nothing.
    pub retention: Duration,
    /// The number of days that keep one full copy.
    pub keep_daily: usize,
    /// Empty if nothing is encrypted.
    pub key_file: PathBuf,
    /// The interval of rehearsals; `None` for none.
    pub verify_interval: Option<Duration>,
}

pub(super) fn backups(settings: &Settings) -> Result<Backups, String> {
    let [log_interval, full_interval, retention, verify_interval] =
        DURATIONS.map(|(name, _)| settings.duration(name).to_std());
    let size = |name| usize::try_from(settings.uint(name)).unwrap_or(usize::MAX);
    Ok(Backups {
        urls: urls(settings)?,
        log_interval,
        full_interval,
        retention,
        keep_daily: size("backup-keep-daily"),
        key_file: settings.path("backup-key-file").into(),
        verify_interval: Some(verify_interval).filter(|interval| !interval.is_zero()),
    })
}

/// Returns the first option that is out of its range.
pub(super) fn out_of_range(settings: &Settings) -> Option<String> {
    for (name, least) in DURATIONS {
        let (given, least) =
            (settings.duration(name), pintle_goformat::GoDuration::from_std(least));
        if given.0 < least.0 {
            return Some(format!("--{name} must be at least {least}, not {given}"));
        }
    }
    let retention = settings.duration("backup-retention");
    if retention.0 > 0 && retention.to_std() < Duration::from_millis(1) {
        return Some(format!("--backup-retention is {retention}: write a time such as 7d"));
    }
    let bytes = settings.uint("backup-buffer-bytes");
    (bytes < MIN_BUFFER_BYTES)
        .then(|| format!("--backup-buffer-bytes must be at least {MIN_BUFFER_BYTES}, not {bytes}"))
}

pub(super) fn urls(settings: &Settings) -> Result<Vec<TargetUrl>, String> {
    let mut urls: Vec<TargetUrl> = Vec::new();
    for (number, text) in
        (1..).zip(settings.list("backup-url")).filter(|it| !it.1.trim().is_empty())
    {
        let url = TargetUrl::parse(&text);
        let url = url.map_err(|problem| format!("URL {number} of --backup-url: {problem}"))?;
        // Their metrics would have the same label.
        if urls.iter().any(|known| known.to_string() == url.to_string()) {
            return Err(format!("--backup-url has {url} twice: use another path for each target"));
        }
        urls.push(url);
    }
    Ok(urls)
}
