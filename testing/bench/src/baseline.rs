//! The comparison with another build, which `--baseline` names.
//!
//! That build runs twice in each round. The ratio of these two runs shows the noise of the machine,
//! so a ratio between the builds means something only if it is outside of that range.

use crate::table::median;

/// The names of the two runs of the other build.
pub(crate) const NAMES: [&str; 2] = ["baseline", "baseline again"];

/// One figure of all servers.
pub(crate) struct Row {
    pub(crate) part: &'static str,
    pub(crate) figure: &'static str,
    /// For each server, the value of each round.
    pub(crate) values: Vec<Vec<f64>>,
}

/// Returns a table of the ratios to the baseline, or nothing if there is no baseline.
pub(crate) fn render(names: &[&str], rows: &[Row]) -> String {
    let Some(baseline) = names.iter().position(|name| *name == NAMES[0]) else {
        return String::new();
    };
    let others = || (0..names.len()).filter(|server| *server != baseline);
    let header: Vec<_> = others().map(|server| names[server]).collect();
    let mut out = format!(
        "\nRatios to the baseline of the same round: median (lowest to highest). The column \"{}\" \
         is the\nspread between a build and itself.\n\n| part | figure | {} |\n|---|---|{}\n",
        NAMES[1],
        header.join(" | "),
        "--:|".repeat(header.len())
    );
    for Row { part, figure, values } in rows {
        // A cluster at rest has no latencies.
        if values[baseline].iter().all(|value| *value > 0.0) {
            let cells: Vec<_> = others().map(|at| ratios(&values[at], &values[baseline])).collect();
            out += &format!("| {part} | {figure} | {} |\n", cells.join(" | "));
        }
    }
    out
}

fn ratios(values: &[f64], baseline: &[f64]) -> String {
    let all = || values.iter().zip(baseline).map(|(value, base)| value / base);
    let (lowest, highest) = (all().fold(f64::INFINITY, f64::min), all().fold(0.0, f64::max));
    format!("{:.2} ({lowest:.2} to {highest:.2})", median(all()))
}

#[cfg(test)]
mod tests {
    use super::{NAMES, Row, render};

    #[test]
    fn a_slow_round_of_all_servers_does_not_count_as_spread() {
        let values = vec![vec![8.0, 70.0, 9.0], vec![10.0, 100.0, 10.0], vec![11.0, 100.0, 9.5]];
        let rows = [
            Row { part: "put", figure: "CPU", values },
            Row { part: "at rest", figure: "p99", values: vec![vec![0.0; 3]; 3] },
        ];
        let text = render(&["pintle", NAMES[0], NAMES[1]], &rows);
        let table = "| part | figure | pintle | baseline again |\n|---|---|--:|--:|\n\
                     | put | CPU | 0.80 (0.70 to 0.90) | 1.00 (0.95 to 1.10) |\n";
        assert!(text.ends_with(table), "{text}");
        assert_eq!(render(&["pintle", "etcd", "etcd #2"], &rows), "");
    }
}
