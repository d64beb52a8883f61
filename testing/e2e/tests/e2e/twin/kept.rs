//! The schedules that have failed, in `kept.txt`. They do not depend on the generator.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::schedule::Schedule;

pub(super) fn path() -> PathBuf {
    pintle_e2e::workspace_root().join("testing/e2e/tests/e2e/twin/kept.txt")
}

/// Returns the schedules of a file, with their names.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<(String, Schedule)>> {
    let text = std::fs::read_to_string(path)?;
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let parse = |line: &str| {
        let (name, steps) =
            line.split_once(':').with_context(|| format!("{line:?} has no name"))?;
        Ok((name.to_owned(), steps.parse().with_context(|| format!("reading {name}"))?))
    };
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse).collect()
}

/// Adds a schedule to a file, unless the file has it under any name.
pub(super) fn add(path: &Path, name: &str, schedule: &Schedule) -> anyhow::Result<()> {
    let (names, schedules): (Vec<_>, Vec<_>) = read(path)?.into_iter().unzip();
    if !schedules.contains(schedule) {
        // After a change of the generator, the same seed has another schedule.
        let mut name = name.to_owned();
        while names.contains(&name) {
            name += "-again";
        }
        let text = std::fs::read_to_string(path)?;
        std::fs::write(path, format!("{}\n{name}: {schedule}\n", text.trim_end()))?;
        eprintln!("{name} was added to {}: commit it", path.display());
    }
    Ok(())
}

#[test]
fn a_failed_schedule_is_added_once_behind_the_kept_ones() {
    let dir = pintle_e2e::TempDir::new("twin-kept");
    let copy = dir.join("kept.txt");
    std::fs::copy(path(), &copy).unwrap();
    let mut expected = read(&copy).unwrap();
    assert!(!expected.is_empty());
    let schedule: Schedule = "Kill at all 0.1-0.2 s".parse().unwrap();
    add(&copy, "first", &schedule).unwrap();
    add(&copy, "second", &schedule).unwrap();
    expected.push(("first".to_owned(), schedule));
    let other: Schedule = "Kill at all 0.1-0.3 s".parse().unwrap();
    add(&copy, "first", &other).unwrap();
    expected.push(("first-again".to_owned(), other));
    assert_eq!(read(&copy).unwrap(), expected);
}
