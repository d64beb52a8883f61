//! The report of a qualification. It is a document in the repository, and also the record of the
//! passes from which the next run continues.

use std::fmt;

use anyhow::{Context as _, bail};

pub(super) const PASSED: &str = "passed";
pub(super) const FAILED: &str = "FAILED";
const OPEN: &str = "open";

const INTRODUCTION: &str = "# Qualification\n\n\
    `cargo xtask qualify` writes this report, and continues from it.\n\
    [TESTING.md](../TESTING.md#qualifying-a-commit) explains it.\n";
const TABLE_HEAD: &str = "| check | inputs | result | minutes | remarks |\n|---|---|---|--:|---|";

#[derive(Debug, PartialEq)]
pub(super) struct Report {
    /// The hash of the shipped sources.
    pub(super) sources: String,
    pub(super) seed: u32,
    /// One row for each check.
    pub(super) rows: Vec<Row>,
}

/// The last attempt at a check.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Row {
    pub(super) check: String,
    /// The hash of the shipped sources together with the definition of the check.
    pub(super) inputs: String,
    pub(super) result: String,
    pub(super) minutes: String,
    pub(super) remarks: String,
}

impl Report {
    /// Returns the report for these sources, and for checks with these names and inputs. The seed
    /// changes only for new sources after all checks have passed.
    pub(super) fn resume(
        earlier: Option<Self>,
        sources: String,
        checks: &[(&str, String)],
    ) -> Self {
        let earlier = earlier.filter(|it| it.sources == sources || !it.open_checks().is_empty());
        let new_seed = u32::from_str_radix(&sources[..7], 16).expect("a hash is hexadecimal");
        let (seed, known) = earlier.map_or((new_seed, Vec::new()), |it| (it.seed, it.rows));
        let row = |(name, inputs): &(&str, String)| {
            let holds = |row: &&Row| row.inputs == *inputs || row.result.starts_with(FAILED);
            let known = known.iter().find(|row| row.check == *name).filter(holds);
            let (check, inputs) = ((*name).to_owned(), inputs.clone());
            known.cloned().unwrap_or(Row { check, inputs, result: OPEN.into(), ..Row::default() })
        };
        Self { sources, seed, rows: checks.iter().map(row).collect() }
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let field = |start: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(start));
            value.map(str::trim).with_context(|| format!("no line starts with {start:?}"))
        };
        let table = text.lines().skip_while(|line| !line.starts_with('|')).skip(2);
        let rows = table.filter(|line| !line.trim().is_empty()).map(Row::parse);
        Ok(Self {
            sources: field("- Shipped sources:")?.to_owned(),
            seed: field("- Seed:")?.parse().context("reading the seed")?,
            rows: rows.collect::<anyhow::Result<_>>()?,
        })
    }

    /// Returns the names of the checks that have not passed.
    pub(super) fn open_checks(&self) -> Vec<String> {
        self.rows.iter().filter(|row| row.result != PASSED).map(|row| row.check.clone()).collect()
    }

    /// Returns whether a check has failed with these inputs.
    pub(super) fn has_failed(&self, check: &str, inputs: &str) -> bool {
        let mut failed = self.rows.iter().filter(|row| row.result.starts_with(FAILED));
        failed.any(|row| row.check == check && row.inputs == inputs)
    }

    /// Turns a pass into a failure, which keeps the seed after a failure in another clone.
    pub(super) fn withdraw_pass(&mut self, check: &str) {
        if let Some(row) = self.rows.iter_mut().find(|it| it.check == check && it.result == PASSED)
        {
            row.result = FAILED.into();
        }
    }

    /// Replaces the row of the same check.
    pub(super) fn set(&mut self, row: Row) {
        let at = self.rows.iter().position(|it| it.check == row.check);
        self.rows[at.expect("each check has a row")] = row;
    }
}

impl Row {
    fn parse(line: &str) -> anyhow::Result<Self> {
        let cells: Vec<_> = line.split('|').map(|cell| cell.trim().to_owned()).collect();
        let Ok([_, check, inputs, result, minutes, remarks, _]) = <[String; 7]>::try_from(cells)
        else {
            bail!("this line is not a row of five cells: {line}");
        };
        Ok(Self { check, inputs, result, minutes, remarks })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "{INTRODUCTION}\n- Shipped sources: {}\n- Seed: {}",
            self.sources, self.seed
        )?;
        writeln!(out, "\n{TABLE_HEAD}")?;
        for Row { check, inputs, result, minutes, remarks } in &self.rows {
            let remarks = remarks.replace('|', "/");
            writeln!(out, "| {check} | {inputs} | {result} | {minutes} | {remarks} |")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resume(earlier: &Report, sources: &str, [a, b]: [&str; 2]) -> Report {
        let earlier = Report::parse(&earlier.to_string()).unwrap();
        Report::resume(Some(earlier), sources.to_owned(), &[("a", a.into()), ("b", b.into())])
    }

    fn results(report: &Report) -> (u32, Vec<&str>) {
        (report.seed, report.rows.iter().map(|row| row.result.as_str()).collect())
    }

    #[test]
    fn the_seed_and_the_failures_stay_until_all_checks_have_passed() {
        let mut first =
            Report::resume(None, "0000001".into(), &[("a", "1".into()), ("b", "1".into())]);
        (first.rows[0].result, first.rows[1].result) = (PASSED.into(), FAILED.into());
        assert_eq!(results(&resume(&first, "0000001", ["1", "2"])), (1, vec![PASSED, FAILED]));

        let mut fixed = resume(&first, "0000002", ["2", "2"]);
        assert_eq!(results(&fixed), (1, vec![OPEN, FAILED]));
        fixed
            .rows
            .iter_mut()
            .for_each(|row| (row.inputs, row.result) = ("2".into(), PASSED.into()));

        assert_eq!(results(&resume(&fixed, "0000002", ["2", "3"])), (1, vec![PASSED, OPEN]));
        assert_eq!(results(&resume(&fixed, "0000003", ["3", "3"])), (3, vec![OPEN, OPEN]));
    }

    #[test]
    fn an_editor_may_save_the_report_but_damage_is_an_error() {
        let report = Report::resume(None, "0000001".to_owned(), &[("a", "1".into())]);
        let text = report.to_string();
        let saved = format!("\u{feff}{text}\n").replace('\n', " \r\n");
        assert_eq!(Report::parse(&saved).unwrap(), report);
        for damaged in [String::new(), text.replace("Seed: 1", "Seed:"), text + "======="] {
            assert!(Report::parse(&damaged).is_err(), "{damaged}");
        }
    }
}
