//! The measured figures and their table.

use std::time::Duration;

/// A measured number. Its name ends with its unit.
#[derive(Debug)]
pub(crate) struct Figure {
    name: &'static str,
    value: f64,
    decimals: usize,
}

impl Figure {
    pub(crate) fn count(name: &'static str, count: u64) -> Figure {
        Figure { name, value: count as f64, decimals: 0 }
    }

    pub(crate) fn count_if_known(name: &'static str, count: Option<u64>) -> Figure {
        Figure { name, value: count.map_or(f64::NAN, |count| count as f64), decimals: 0 }
    }

    pub(crate) fn megabytes(name: &'static str, bytes: u64) -> Figure {
        Figure { name, value: bytes as f64 / 1e6, decimals: 0 }
    }

    pub(crate) fn seconds(name: &'static str, time: Duration) -> Figure {
        Figure { name, value: time.as_secs_f64(), decimals: 2 }
    }

    pub(crate) fn millis(name: &'static str, time: Duration) -> Figure {
        Figure { name, value: time.as_secs_f64() * 1e3, decimals: 1 }
    }

    pub(crate) fn ratio(name: &'static str, time: Duration, base: Duration) -> Figure {
        Figure { name, value: time.div_duration_f64(base), decimals: 2 }
    }

    fn text(&self) -> String {
        if self.value.is_nan() {
            "-".to_owned()
        } else {
            format!("{:.*}", self.decimals, self.value)
        }
    }
}

/// The figures of one server, each with the name of its part.
#[derive(Debug)]
pub(crate) struct Results {
    server: String,
    figures: Vec<(&'static str, Figure)>,
    /// The highest peak memory of all parts.
    pub(crate) peak_bytes: u64,
}

impl Results {
    pub(crate) fn new(server: &str) -> Results {
        Results { server: server.to_owned(), figures: Vec::new(), peak_bytes: 0 }
    }

    /// Adds the figures of a part, and prints them to standard error.
    pub(crate) fn add(&mut self, part: &'static str, mut figures: Vec<Figure>, peak_bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(peak_bytes);
        figures.push(Figure::megabytes("peak RSS MB", peak_bytes));
        let texts: Vec<_> =
            figures.iter().map(|figure| format!("{} = {}", figure.name, figure.text())).collect();
        eprintln!("{}, {part}: {}", self.server, texts.join("; "));
        self.figures.extend(figures.into_iter().map(|figure| (part, figure)));
    }

    fn figure(&self, row: usize) -> Option<&Figure> {
        self.figures.get(row).map(|(_, figure)| figure)
    }
}

/// Returns a table with a column for each server, and the ratios to the first etcd. All servers
/// have the same figures in the same order, but one that has failed lacks the last ones.
pub(crate) fn render(servers: &[Results]) -> String {
    let Some(longest) = servers.iter().max_by_key(|results| results.figures.len()) else {
        return String::new();
    };
    let baseline = servers.iter().find(|results| !results.server.starts_with("pintle"));
    let baseline = baseline.unwrap_or(&servers[0]);
    let others = || servers.iter().filter(|results| results.server != baseline.server);
    let mut header: Vec<_> = servers.iter().map(|results| results.server.clone()).collect();
    header.extend(others().map(|results| format!("{} / {}", results.server, baseline.server)));
    let alignment = "--:|".repeat(header.len());
    let mut out = format!("| part | figure | {} |\n|---|---|{alignment}\n", header.join(" | "));
    for (row, (part, figure)) in longest.figures.iter().enumerate() {
        let values = servers.iter().map(|results| results.figure(row).map(Figure::text));
        let ratios = others().map(|results| {
            let ratio = results.figure(row)?.value / baseline.figure(row)?.value;
            ratio.is_finite().then(|| format!("{ratio:.2}"))
        });
        let cells: Vec<_> =
            values.chain(ratios).map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect();
        out += &format!("| {part} | {} | {} |\n", figure.name, cells.join(" | "));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::{Figure, Results, render};

    #[test]
    fn a_row_has_a_ratio_if_etcd_has_a_figure_above_zero() {
        let mut servers = [Results::new("pintle"), Results::new("etcd")];
        servers[0].add("return", vec![Figure::count("snapshots", 1)], 10_000_000);
        servers[1].add("return", vec![Figure::count("snapshots", 0)], 40_000_000);
        servers[0].add("join", Vec::new(), 5_000_000);
        let expected = "| part | figure | pintle | etcd | pintle / etcd |\n\
                        |---|---|--:|--:|--:|\n\
                        | return | snapshots | 1 | 0 | - |\n\
                        | return | peak RSS MB | 10 | 40 | 0.25 |\n\
                        | join | peak RSS MB | 5 | - | - |\n";
        assert_eq!(render(&servers), expected);
        assert!(render(&servers[..1]).ends_with("| join | peak RSS MB | 5 |\n"));
        assert_eq!(servers[0].peak_bytes, 10_000_000);
    }
}
