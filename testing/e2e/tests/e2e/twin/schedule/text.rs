//! A schedule as one line of text, such as `Kill at Leader 1-4.8 s; short log`.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};
use pintle_e2e::Files;

use super::{Fault, LAST_FAULT_MS, ROLES, Schedule, Step};

const SHORT_LOG: &str = "short log";
const STARTS_AS_ETCD: &str = "starts as etcd";
const HEALS: &str = "--auto-rejoin";
const LARGE: &str = "large store";
const ALL_MEMBERS: &str = "all";

impl fmt::Display for Schedule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |step: &Step| {
            let target = step.target.map_or(ALL_MEMBERS.to_owned(), |role| format!("{role:?}"));
            let [start, end] = [step.start_ms, step.end_ms].map(|ms| ms as f64 / 1000.0);
            format!("{:?} at {target} {start}-{end} s", step.fault)
        };
        let mut parts: Vec<_> = self.steps.iter().map(describe).collect();
        parts.extend(self.has_short_log.then(|| SHORT_LOG.to_owned()));
        parts.extend(self.starts_as_etcd.then(|| STARTS_AS_ETCD.to_owned()));
        parts.extend(self.heals.then(|| HEALS.to_owned()));
        parts.extend(self.is_large.then(|| LARGE.to_owned()));
        out.write_str(&parts.join("; "))
    }
}

impl FromStr for Schedule {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let mut schedule = Self::default();
        for part in text.split(';').map(str::trim) {
            match part {
                SHORT_LOG => schedule.has_short_log = true,
                STARTS_AS_ETCD => schedule.starts_as_etcd = true,
                HEALS => schedule.heals = true,
                LARGE => schedule.is_large = true,
                _ => schedule.steps.push(parse_step(part).with_context(|| format!("{part:?}"))?),
            }
        }
        Ok(schedule)
    }
}

fn parse_step(text: &str) -> anyhow::Result<Step> {
    let words = text.split([' ', '(', ')', ',', '"', '-']).filter(|word| !word.is_empty());
    let [ref fault @ .., "at", target, start, end, "s"] = Vec::from_iter(words)[..] else {
        bail!("a step looks like `Kill at Leader 1-4.8 s`");
    };
    let target = (target != ALL_MEMBERS).then(|| choose(target, &ROLES)).transpose()?;
    let to_ms = |seconds: &str| seconds.parse().map(|it: f64| (it * 1000.0).round() as u64);
    let (start_ms, end_ms) = (to_ms(start)?, to_ms(end)?);
    ensure!(start_ms < end_ms, "the step must start before it ends");
    ensure!(end_ms <= LAST_FAULT_MS, "the step must end within {LAST_FAULT_MS} ms");
    Ok(Step { fault: parse_fault(fault)?, target, start_ms, end_ms })
}

fn parse_fault(words: &[&str]) -> anyhow::Result<Fault> {
    const FILES: [Files; 3] = [Files::All, Files::Log, Files::Db];
    const JOBS: [&str; 5] = ["import", "compact", "defragment", "snapshot", "delete"];
    Ok(match *words {
        ["Kill"] => Fault::Kill,
        ["Stop"] => Fault::Stop,
        ["Swap"] => Fault::Swap,
        ["Pause"] => Fault::Pause,
        ["Wipe"] => Fault::Wipe,
        ["RollBack"] => Fault::RollBack,
        ["MissingVolume"] => Fault::MissingVolume,
        ["Clone"] => Fault::Clone,
        ["FlipBit"] => Fault::FlipBit,
        ["Isolate"] => Fault::Isolate,
        ["CutOutgoing"] => Fault::CutOutgoing,
        ["CutIncoming"] => Fault::CutIncoming,
        ["CutOneLink"] => Fault::CutOneLink,
        ["Delay", ms] => Fault::Delay(ms.parse()?),
        ["SlowSyncs", files, ms] => Fault::SlowSyncs(choose(files, &FILES)?, ms.parse()?),
        ["StallSyncs", files] => Fault::StallSyncs(choose(files, &FILES)?),
        ["SlowReaders"] => Fault::SlowReaders,
        ["Job", command] => Fault::Job(choose(command, &JOBS)?),
        _ => bail!("there is no such fault"),
    })
}

/// Returns the choice that is printed with this name.
fn choose<T: Copy + fmt::Debug>(name: &str, choices: &[T]) -> anyhow::Result<T> {
    let choice = choices.iter().find(|choice| format!("{choice:?}").trim_matches('"') == name);
    choice.copied().with_context(|| format!("{name} is not one of {choices:?}"))
}

#[test]
fn each_generated_schedule_can_be_read_from_its_text() {
    for generate in [Schedule::new, Schedule::with_healing, Schedule::with_large_store] {
        for schedule in (0..300).map(generate) {
            assert_eq!(schedule.to_string().parse::<Schedule>().unwrap(), schedule);
        }
    }
}

#[test]
fn a_wrong_step_is_an_error() {
    let steps =
        ["Melt at all 1-2 s", "Kill at m1 1-2 s", "Kill at all 2-1 s", "Kill at all 1-20 s"];
    for text in steps.into_iter().chain(["", "short logs"]) {
        assert!(text.parse::<Schedule>().is_err(), "{text}");
    }
}
