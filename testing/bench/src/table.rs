//! Formats the results of a comparison as a Markdown table.

use std::fmt::Write;

use crate::baseline;
use crate::compare::Reports;
use crate::options::{Target, Workload};
use crate::report::Report;

const HEADER: &str = "\
| workload | server | requests/s | p50 us | p90 us | p99 us | max us \
| CPU us/request | CPU ratio | p50 ratio | p99 ratio | peak RSS MB | RSS ratio |
|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|
";

/// Returns a table with the median of each workload's rounds, and the ratio to the baseline.
pub(crate) fn render(
    names: &[&str],
    baseline: usize,
    members: usize,
    workloads: &[Workload],
    reports: &Reports,
) -> String {
    let rounds = reports.values().map(Vec::len).max().unwrap_or(0);
    let members_note = match members {
        1 => String::new(),
        members => format!(" CPU and memory are those of all {members} members together."),
    };
    let mut out = format!(
        "Medians of {rounds} rounds in one run; ratios to {}.{members_note}\n\n{HEADER}",
        names.get(baseline).unwrap_or(&"nothing")
    );
    for (at, workload) in workloads.iter().enumerate() {
        let Some(baseline_reports) = reports.get(&(at, baseline)) else { continue };
        for (server_index, name) in names.iter().enumerate() {
            let Some(reports_of_server) = reports.get(&(at, server_index)) else { continue };
            write_row(&mut out, workload.name(), name, reports_of_server, baseline_reports);
        }
    }
    out
}

/// Returns a table with one row per workload, and the ratios to the baseline for each target.
pub(crate) fn render_summary(
    names: &[&str],
    baseline: usize,
    workloads: &[Workload],
    results: &[(Target, Reports)],
) -> String {
    let headers = results.iter().map(|(target, _)| match target {
        Target::All => "rate | p99 | CPU | RSS".to_owned(),
        _ => format!("{}: rate | p99 | CPU | RSS", target.name()),
    });
    let mut out = format!(
        "Ratios of medians to {}. Higher is better for the rate; lower for p99 latency, CPU time \
         per request and peak RSS.\n\n| workload | {} |\n|---|{}\n",
        names[baseline],
        headers.collect::<Vec<_>>().join(" | "),
        "--:|".repeat(4 * results.len())
    );
    for (at, workload) in workloads.iter().enumerate() {
        for server in (0..names.len()).filter(|server| *server != baseline) {
            let mut columns = vec![match names.len() {
                2 => workload.name().to_owned(),
                _ => format!("{}, {}", workload.name(), names[server]),
            }];
            for (_, reports) in results {
                columns.extend([RATE, P99, CPU, PEAK].map(|figure| {
                    let of = |server| median(reports[&(at, server)].iter().map(figure));
                    format!("{:.2}", of(server) / of(baseline))
                }));
            }
            writeln!(out, "| {} |", columns.join(" | "))
                .expect("writing to a String does not fail");
        }
    }
    out
}

/// Returns the comparison with `--baseline`, if there is one.
pub(crate) fn render_spread(names: &[&str], workloads: &[Workload], reports: &Reports) -> String {
    let mut rows = Vec::new();
    for (at, workload) in workloads.iter().enumerate() {
        for (figure, read) in [("CPU", CPU), ("p50", P50), ("p99", P99), ("peak RSS", PEAK)] {
            let rounds = |server| reports[&(at, server)].iter().map(read).collect();
            let values = (0..names.len()).map(rounds).collect();
            rows.push(baseline::Row { part: workload.name(), figure, values });
        }
    }
    baseline::render(names, &rows)
}

type Figure = fn(&Report) -> f64;

const RATE: Figure = |report| report.throughput;
const CPU: Figure = |report| report.server_cpu_us.unwrap_or(f64::NAN);
const P50: Figure = |report| report.p50_us;
const P99: Figure = |report| report.p99_us;
const PEAK: Figure =
    |report| report.server_peak_rss_bytes.map_or(f64::NAN, |bytes| bytes as f64 / 1e6);

fn write_row(
    out: &mut String,
    workload: &str,
    name: &str,
    reports_of_server: &[Report],
    baseline_reports: &[Report],
) {
    let median_of = |reports: &[Report], figure: Figure| median(reports.iter().map(figure));
    let value = |figure: Figure| format_number(median_of(reports_of_server, figure));
    let ratio = |figure: Figure| {
        let ratio = median_of(reports_of_server, figure) / median_of(baseline_reports, figure);
        format!("{ratio:.2}")
    };
    let columns = [
        workload.to_owned(),
        name.to_owned(),
        value(RATE),
        value(P50),
        value(|report| report.p90_us),
        value(P99),
        value(|report| report.max_us),
        value(CPU),
        ratio(CPU),
        ratio(P50),
        ratio(P99),
        value(PEAK),
        ratio(PEAK),
    ];
    writeln!(out, "| {} |", columns.join(" | ")).expect("writing to a String does not fail");
}

/// Returns the median. With an even number of values this is the mean of the middle two.
pub(crate) fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    let middle = figures.len() / 2;
    match (figures.get(middle.wrapping_sub(1)), figures.get(middle)) {
        (Some(below), Some(above)) if figures.len().is_multiple_of(2) => {
            f64::midpoint(*below, *above)
        }
        (_, Some(middle)) => *middle,
        (_, None) => f64::NAN,
    }
}

/// Formats a number with one decimal if it is less than 100, else without.
pub(crate) fn format_number(value: f64) -> String {
    if value >= 100.0 { format!("{value:.0}") } else { format!("{value:.1}") }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{format_number, median, render, render_summary};
    use crate::compare::Reports;
    use crate::options::{Target, Workload};
    use crate::report::Report;

    pub(crate) fn report(p50_us: f64) -> Report {
        Report {
            server: None,
            target: None,
            workload: "put",
            connections: 1,
            in_flight: 1,
            value_size: 1,
            seconds: 1.0,
            requests: 1,
            throughput: 1234.5,
            p50_us,
            p90_us: 2.0,
            p99_us: 4.0,
            max_us: 8.0,
            server_cpu_us: Some(p50_us / 2.0),
            generator_cpu_us: 1.0,
            server_rss_bytes: Some(1_000_000),
            server_peak_rss_bytes: Some(2_000_000),
        }
    }

    #[test]
    fn median_of_odd_and_even_counts() {
        assert_eq!(median([3.0, 1.0, 2.0].into_iter()), 2.0);
        assert_eq!(median([3.0, 1.0, 2.0, 10.0].into_iter()), 2.5);
        assert!(median(std::iter::empty()).is_nan());
    }

    #[test]
    fn rows_have_ratios_to_the_baseline() {
        let mut reports = Reports::new();
        reports.insert((0, 0), vec![report(10.0)]);
        reports.insert((0, 1), vec![report(40.0)]);
        let text = render(&["pintle", "etcd 3.7.1"], 1, 1, &[Workload::Put], &reports);
        assert!(text.starts_with("Medians of 1 rounds in one run; ratios to etcd 3.7.1.\n"));
        let row = "| put | pintle | 1234 | 10.0 | 2.0 | 4.0 | 8.0 | 5.0 | 0.25 | 0.25 | 1.00 | \
                   2.0 | 1.00 |\n";
        assert!(text.contains(row), "{text}");
        let three_members = render(&["pintle"], 0, 3, &[Workload::Put], &reports);
        assert!(three_members.contains("of all 3 members together"), "{three_members}");
        let columns = |line: &str| line.matches('|').count();
        let lines: Vec<_> = text.lines().skip(2).collect();
        assert!(lines.iter().all(|line| columns(line) == columns(lines[0])), "{text}");
    }

    #[test]
    fn a_summary_has_the_ratios_of_all_targets_in_one_row() {
        let reports =
            |us| Reports::from([((0, 0), vec![report(us)]), ((0, 1), vec![report(40.0)])]);
        let results = [(Target::Leader, reports(10.0)), (Target::Follower, reports(80.0))];
        let text = render_summary(&["pintle", "etcd"], 1, &[Workload::Put], &results);
        let row = "--:|\n| put | 1.00 | 1.00 | 0.25 | 1.00 | 1.00 | 1.00 | 2.00 | 1.00 |\n";
        assert!(text.ends_with(row), "{text}");
    }

    #[test]
    fn formats_large_numbers_without_decimals() {
        assert_eq!(
            (format_number(99.94), format_number(1234.5)),
            ("99.9".to_owned(), "1234".to_owned())
        );
    }
}
