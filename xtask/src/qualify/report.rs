//! The report of a qualification. It is a document in the repository, and also the only record from
//! which the next run continues.

use std::fmt;

use anyhow::{Context as _, bail};

pub(super) const PASSED: &str = "passed";
pub(super) const FAILED: &str = "FAILED";

const INTRODUCTION: &str = "# Qualification\n\n\
    `cargo xtask qualify` writes this report, and continues from it.\n\
    [TESTING.md](../TESTING.md#qualifying-a-commit) explains it.\n";
const TABLE_HEAD: &str = "| check | sources | result | minutes |\n|---|---|---|--:|";
const NONE: &str = "none";

#[derive(Debug, PartialEq)]
pub(super) struct Report {
    /// The hash of the sources that are being qualified.
    pub(super) sources: String,
    pub(super) seed: u32,
    /// The checks that these sources have not passed.
    pub(super) open_checks: Vec<String>,
    pub(super) rows: Vec<Row>,
}

/// An attempt at a check, or a remark about a part of one.
#[derive(Debug, PartialEq)]
pub(super) struct Row {
    check: String,
    sources: String,
    result: String,
    minutes: String,
}

impl Report {
    /// Returns the report for these sources. If earlier sources have not passed all checks, their
    /// seed and their failures stay.
    pub(super) fn resume(earlier: Option<Self>, sources: String, checks: &[&str]) -> Self {
        let open_checks = checks.iter().map(|&name| name.to_owned()).collect();
        match earlier {
            Some(earlier) if earlier.sources == sources => earlier,
            Some(mut earlier) if !earlier.open_checks.is_empty() => {
                earlier.rows.retain(|row| row.result.starts_with(FAILED));
                Self { sources, open_checks, ..earlier }
            }
            _ => {
                let seed = u32::from_str_radix(&sources[..7], 16).expect("a hash is hexadecimal");
                Self { sources, seed, open_checks, rows: Vec::new() }
            }
        }
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let field = |start: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(start));
            value.map(str::trim).with_context(|| format!("no line starts with {start:?}"))
        };
        let open_checks = field("- Checks left:")?.split(", ").filter(|name| *name != NONE);
        let table = text.lines().skip_while(|line| !line.starts_with('|')).skip(2);
        let rows = table.filter(|line| !line.trim().is_empty()).map(Row::parse);
        Ok(Self {
            sources: field("- Sources:")?.to_owned(),
            seed: field("- Seed:")?.parse().context("reading the seed")?,
            open_checks: open_checks.map(str::to_owned).collect(),
            rows: rows.collect::<anyhow::Result<_>>()?,
        })
    }

    /// Returns whether a check has run to its end with these sources, and has failed.
    pub(super) fn has_failed(&self, check: &str) -> bool {
        let mut own_rows = self.rows.iter().filter(|row| row.sources == self.sources);
        own_rows.any(|row| row.check == check && row.result == FAILED)
    }

    pub(super) fn add(&mut self, check: &str, result: &str, minutes: &str) {
        if result == PASSED {
            self.open_checks.retain(|name| name != check);
        }
        let [check, result, minutes] = [check, result, minutes].map(|it| it.replace('|', "/"));
        self.rows.push(Row { check, sources: self.sources.clone(), result, minutes });
    }
}

impl Row {
    fn parse(line: &str) -> anyhow::Result<Self> {
        let cells: Vec<_> = line.split('|').map(|cell| cell.trim().to_owned()).collect();
        let Ok([_, check, sources, result, minutes, _]) = <[String; 6]>::try_from(cells) else {
            bail!("this line is not a row of four cells: {line}");
        };
        Ok(Self { check, sources, result, minutes })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{INTRODUCTION}\n- Sources: {}\n- Seed: {}", self.sources, self.seed)?;
        let open = self.open_checks.join(", ");
        writeln!(out, "- Checks left: {}", if open.is_empty() { NONE } else { &open })?;
        writeln!(out, "\n{TABLE_HEAD}")?;
        for Row { check, sources, result, minutes } in &self.rows {
            writeln!(out, "| {check} | {sources} | {result} | {minutes} |")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resume(earlier: &Report, sources: &str) -> Report {
        let earlier = Report::parse(&earlier.to_string()).unwrap();
        Report::resume(Some(earlier), sources.to_owned(), &["a", "b"])
    }

    #[test]
    fn the_seed_and_the_failures_stay_until_all_checks_have_passed() {
        let mut first = Report::resume(None, "0000001".to_owned(), &["a", "b"]);
        first.add("a", PASSED, "1");
        first.add("b", FAILED, "2");
        assert_eq!(resume(&first, "0000001"), first);

        let mut fixed = resume(&first, "0000002");
        assert_eq!((fixed.seed, fixed.open_checks.len()), (1, 2));
        assert_eq!(fixed.rows, first.rows[1..]);
        fixed.add("a", PASSED, "1");
        fixed.add("b", PASSED, "1");

        let next = resume(&fixed, "0000003");
        assert_eq!((next.seed, next.open_checks.len(), next.rows.len()), (3, 2, 0));
    }

    #[test]
    fn an_editor_may_save_the_report_but_damage_is_an_error() {
        let mut report = Report::resume(None, "0000001".to_owned(), &["a"]);
        report.add("a: x | y", "skipped", "");
        let text = report.to_string();
        let saved = format!("\u{feff}{text}\n").replace('\n', " \r\n");
        assert_eq!(Report::parse(&saved).unwrap(), report);
        for damaged in [String::new(), text.replace("Seed: 1", "Seed:"), text + "======="] {
            assert!(Report::parse(&damaged).is_err(), "{damaged}");
        }
    }
}
