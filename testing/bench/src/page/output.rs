//! Reads the figures from the tables that the commands of `bench` print.

use anyhow::bail;

/// One figure of one server.
#[derive(Debug)]
pub(super) struct Value {
    /// `pintle` or `etcd`.
    server: &'static str,
    /// The labels of its row, the parts of its column's header, and the label of its command.
    labels: Vec<String>,
    /// Not a number, if the command has printed none.
    pub(super) number: f64,
    decimals: usize,
}

impl Value {
    /// Returns the number with commas between thousands, and without decimals from 100 on.
    pub(super) fn text(&self) -> String {
        match self.number {
            number if !number.is_finite() => "-".to_owned(),
            number if number < 100.0 => format!("{number:.*}", self.decimals),
            number => with_commas(number.round() as u64),
        }
    }
}

pub(super) fn with_commas(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}

/// Returns the cells of a line of a Markdown table.
pub(super) fn cells(line: &str) -> Vec<String> {
    let line = line.trim_end();
    let line = line.trim_prefix('|');
    let line = line.trim_suffix('|');
    line.split('|').map(|cell| cell.trim().to_owned()).collect()
}

/// Returns the figures of the first table in the output of a command.
///
/// The servers are in a column `server`, or have a column each if there is a column `figure`. A
/// table with neither is about pintle. Latencies in microseconds become milliseconds.
pub(super) fn parse(output: &str, command_label: Option<&str>) -> Vec<Value> {
    let lines = output.lines().skip_while(|line| !line.starts_with('|'));
    let table: Vec<_> = lines.take_while(|line| line.starts_with('|')).map(cells).collect();
    let [header, rules, rows @ ..] = &table[..] else { return Vec::new() };
    let has_server_columns = header.iter().any(|name| name == "figure");
    let mut values = Vec::new();
    for row in rows {
        let columns = || header.iter().zip(rules).zip(row);
        let row_server = columns().find(|((name, _), _)| *name == "server");
        let row_server = row_server.map_or("pintle", |(_, cell)| cell);
        let (figures, labels): (Vec<_>, Vec<_>) =
            columns().partition(|((_, rule), _)| rule.ends_with(':'));
        for ((name, _), cell) in figures {
            let Some(server) = server(if has_server_columns { name } else { row_server }) else {
                continue;
            };
            let mut number = cell.parse().unwrap_or(f64::NAN);
            let mut decimals = cell.split_once('.').map_or(0, |(_, digits)| digits.len());
            let mut name = name.clone();
            if let Some(latency) = name.strip_suffix(" us") {
                name = format!("{latency} ms");
                number /= 1000.0;
                decimals = if number < 10.0 { 2 } else { 1 };
            }
            let labels = labels.iter().map(|(_, label)| label.as_str());
            let labels = labels.chain(name.split(": ")).chain(command_label);
            let labels = labels.map(str::to_owned).collect();
            values.push(Value { server, labels, number, decimals });
        }
    }
    values
}

/// Returns the server for a name such as `etcd 3.7.1`, and nothing for `floor` or a ratio.
fn server(name: &str) -> Option<&'static str> {
    let first_word = name.split(' ').next().filter(|_| !name.contains('/'))?;
    ["pintle", "etcd"].into_iter().find(|server| *server == first_word)
}

/// Returns the only figure of a server that has all of these labels.
pub(super) fn find<'a>(
    values: &'a [Value],
    server: &str,
    labels: &[&str],
) -> anyhow::Result<&'a Value> {
    let has_labels =
        |value: &&Value| labels.iter().all(|label| value.labels.iter().any(|own| own == label));
    let found: Vec<_> = values.iter().filter(|it| it.server == server).filter(has_labels).collect();
    match found[..] {
        [value] => Ok(value),
        _ => bail!("the output has {} figures of {server} for {labels:?}, not one", found.len()),
    }
}
