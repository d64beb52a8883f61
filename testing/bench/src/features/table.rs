//! The tables of `bench features`: a summary, and all rows.

use std::fmt::Write as _;

use super::trial::Row;

/// The rows of each server, for the small input and for the large one, in the same order.
#[derive(Debug, Default)]
pub(super) struct Runs {
    pub(super) pintle: [Vec<Row>; 2],
    pub(super) etcd: [Vec<Row>; 2],
}

/// A feature with its figures for the large input.
struct Line<'a> {
    pintle: &'a Row,
    growth: f64,
    /// The row of etcd, and its growth.
    etcd: Option<(&'a Row, f64)>,
}

impl Line<'_> {
    fn ratio(&self) -> Option<f64> {
        self.etcd.map(|(etcd, _)| self.pintle.cpu.div_duration_f64(etcd.cpu))
    }

    fn needs_more_memory(&self) -> bool {
        self.etcd.is_some_and(|(etcd, _)| self.pintle.peak_bytes > etcd.peak_bytes)
    }

    fn grows_too_fast(&self) -> bool {
        self.growth > 2.0 * f64::from(self.pintle.work as u8)
    }

    fn remarks(&self) -> String {
        let remarks = [
            ("SLOWER", self.ratio().is_some_and(|ratio| ratio > 1.0)),
            ("CLOSE", self.ratio().is_some_and(|ratio| ratio > 0.5 && ratio <= 1.0)),
            ("MEMORY", self.needs_more_memory()),
            ("GROWS", self.grows_too_fast()),
        ];
        Vec::from_iter(remarks.iter().filter(|it| it.1).map(|it| it.0)).join(" ")
    }
}

fn with_growth([small, large]: &[Vec<Row>; 2]) -> impl Iterator<Item = (&Row, f64)> {
    small.iter().zip(large).map(|(small, large)| (large, large.cpu.div_duration_f64(small.cpu)))
}

pub(super) fn render(runs: &Runs) -> String {
    let lines = Vec::from_iter(with_growth(&runs.pintle).map(|(pintle, growth)| {
        let etcd = with_growth(&runs.etcd).find(|(etcd, _)| etcd.name == pintle.name);
        Line { pintle, growth, etcd }
    }));
    let count = |is: fn(&Line<'_>) -> bool| lines.iter().filter(|line| is(line)).count();
    let mut out = "| measure | result |\n|---|--:|\n".to_owned();
    for (label, count) in [
        ("rows", lines.len()),
        ("rows that etcd has too", count(|it| it.etcd.is_some())),
        ("with at most half of its CPU time", count(|it| it.ratio().is_some_and(|it| it <= 0.5))),
        ("with more CPU time", count(|it| it.ratio().is_some_and(|it| it > 1.0))),
        ("with more memory", count(|it| it.needs_more_memory())),
        ("rows that grow over twice as fast as their work", count(|it| it.grows_too_fast())),
    ] {
        _ = writeln!(out, "| {label} | {count} |");
    }
    let mut worst =
        Vec::from_iter(lines.iter().filter_map(|it| Some((it.ratio()?, &it.pintle.name))));
    worst.sort_by(|one, other| other.0.total_cmp(&one.0));
    for (ratio, name) in worst.iter().take(15) {
        _ = writeln!(out, "| ratio of {name} | {ratio:.2} |");
    }
    out += "\nThe figures are those of the large input. Growth is its CPU time divided by \
            that of the small one, and due is the growth of the work.\n\n\
            | feature | CPU ms | growth | due | MiB | etcd: CPU ms | growth | MiB | ratio | \
            remarks |\n\
            |---|--:|--:|--:|--:|--:|--:|--:|--:|---|\n";
    for line in &lines {
        let millis = |row: &Row| row.cpu.as_secs_f64() * 1e3;
        let Line { pintle, growth, etcd } = line;
        let etcd =
            etcd.zip(line.ratio()).map_or("- | - | - | -".to_owned(), |((row, growth), ratio)| {
                format!("{:.1} | {growth:.1} | {} | {ratio:.2}", millis(row), row.peak_bytes >> 20)
            });
        let (name, due, mib) = (&pintle.name, pintle.work as u8, pintle.peak_bytes >> 20);
        let (cpu, remarks) = (millis(pintle), line.remarks());
        _ = writeln!(
            out,
            "| {name} | {cpu:.1} | {growth:.1} | {due} | {mib} | {etcd} | {remarks} |"
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::trial::Work;
    use super::*;

    #[test]
    fn rows_are_marked_and_counted_by_their_ratio_growth_and_memory() {
        let rows = |all: &[(&str, u64, u64)]| {
            let row = |&(name, millis, mib): &(&str, u64, u64)| Row {
                name: name.to_owned(),
                work: Work::Linear,
                cpu: Duration::from_millis(millis),
                peak_bytes: mib << 20,
            };
            all.iter().map(row).collect()
        };
        let out = render(&Runs {
            pintle: [
                rows(&[("own", 1, 1), ("a", 1, 1), ("b", 1, 1)]),
                rows(&[("own", 9, 1), ("a", 10, 1), ("b", 30, 3)]),
            ],
            etcd: [rows(&[("a", 2, 2), ("b", 2, 2)]), rows(&[("a", 20, 2), ("b", 20, 2)])],
        });
        for line in [
            "| rows that etcd has too | 2 |\n| with at most half of its CPU time | 1 |",
            "| own | 9.0 | 9.0 | 10 | 1 | - | - | - | - |  |",
            "| a | 10.0 | 10.0 | 10 | 1 | 20.0 | 10.0 | 2 | 0.50 |  |",
            "| 1.50 | SLOWER MEMORY GROWS |",
        ] {
            assert!(out.contains(line), "{line} is missing in {out}");
        }
    }
}
