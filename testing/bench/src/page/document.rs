//! The Markdown of the page, with the tables that are measured.
//!
//! ````text
//! Measured with ...                      the line that names the build and the machine
//!
//! ```
//! bench compare --pintle $PINTLE --etcd $ETCD --tls  # TLS
//! ```
//!
//! | workload | TLS: p99 ms | etcd |
//! |---|--:|--:|
//! | put | 4.2 | 5.7 |
//! ````
//!
//! A table is measured if it directly follows a code block with commands of `bench`. Its columns
//! that are aligned to the right have figures, and the others have labels. The labels of a row and
//! the parts of a column's header together select one figure of pintle from the output. A comment
//! after a command is one more label for all of its figures. A column named `etcd` has etcd's
//! figure for the column to its left.

use anyhow::{Context, ensure};

use super::output::{Value, cells, find};

const SETUP_PREFIX: &str = "Measured with ";
/// A figure of pintle is bold if it is worse than etcd's by more than this share.
const TOLERANCE: f64 = 0.05;

/// The lines of a page.
#[derive(Debug)]
pub(super) struct Document {
    lines: Vec<String>,
}

/// A table of the page, with its commands.
#[derive(Debug)]
pub(super) struct Table {
    /// The anchor of the heading above it.
    pub(super) section: String,
    pub(super) commands: Vec<String>,
    header: Vec<String>,
    /// For each column, whether it has figures.
    has_figures: Vec<bool>,
    rows: Vec<Vec<String>>,
    /// The index of the line of the first row.
    first_row: usize,
}

impl Document {
    pub(super) fn new(text: &str) -> Document {
        Document { lines: text.lines().map(str::to_owned).collect() }
    }

    pub(super) fn text(&self) -> String {
        self.lines.join("\n") + "\n"
    }

    /// Returns the tables that have commands.
    pub(super) fn tables(&self) -> anyhow::Result<Vec<Table>> {
        let (mut tables, mut commands) = (Vec::new(), Vec::new());
        let (mut section, mut in_code) = (String::new(), false);
        for (at, line) in self.lines.iter().enumerate() {
            if line.starts_with("```") {
                in_code = !in_code;
                if in_code {
                    commands.clear();
                }
            } else if in_code {
                commands.extend(line.starts_with("bench ").then(|| line.clone()));
            } else if line.starts_with('|') && !commands.is_empty() {
                tables.push(self.table_at(at, section.clone(), std::mem::take(&mut commands))?);
            } else if !line.is_empty() {
                commands.clear();
                if line.starts_with('#') {
                    section = anchor(line);
                }
            }
        }
        Ok(tables)
    }

    fn table_at(&self, at: usize, section: String, commands: Vec<String>) -> anyhow::Result<Table> {
        let lines = self.lines[at..].iter().take_while(|line| line.starts_with('|'));
        let mut rows: Vec<_> = lines.map(|line| cells(line)).collect();
        let is_complete = rows.len() > 2 && rows.iter().all(|row| row.len() == rows[0].len());
        ensure!(is_complete, "line {}: the table needs rows, with a cell for each column", at + 1);
        let header = rows.remove(0);
        let has_figures = rows.remove(0).iter().map(|rule| rule.ends_with(':')).collect();
        Ok(Table { section, commands, header, has_figures, rows, first_row: at + 2 })
    }

    /// Names the build and the machine. If the page has named others, removes all figures and
    /// returns true.
    pub(super) fn set_setup(&mut self, setup: &str) -> anyhow::Result<bool> {
        let line = self.lines.iter_mut().find(|line| line.starts_with(SETUP_PREFIX));
        let line = line.with_context(|| format!("no line begins with \"{SETUP_PREFIX}\""))?;
        let new_line = format!("{SETUP_PREFIX}{setup}.");
        if *line == new_line {
            return Ok(false);
        }
        *line = new_line;
        for table in self.tables()? {
            self.write_figures(&table, |_, _| String::new());
        }
        Ok(true)
    }

    /// Replaces the figures of the table with these commands. Cells for which `values` has no
    /// figure, or several, become empty, and the first of them is returned as an error.
    pub(super) fn fill(&mut self, commands: &[String], values: &[Value]) -> anyhow::Result<()> {
        let tables = self.tables()?;
        let table = tables.iter().find(|table| table.commands == commands);
        let table = table.context("the commands of the table have changed")?;
        let mut first_error = None;
        self.write_figures(table, |row, column| {
            table.cell(row, column, values).unwrap_or_else(|error| {
                first_error.get_or_insert(error);
                String::new()
            })
        });
        first_error.map_or(Ok(()), Err)
    }

    fn write_figures(&mut self, table: &Table, mut cell: impl FnMut(&[String], usize) -> String) {
        for (line, row) in self.lines[table.first_row..].iter_mut().zip(&table.rows) {
            *line = "|".to_owned();
            for (column, old) in row.iter().enumerate() {
                let text = if table.has_figures[column] { cell(row, column) } else { old.clone() };
                *line += &if text.is_empty() { " |".to_owned() } else { format!(" {text} |") };
            }
        }
    }
}

impl Table {
    pub(super) fn lacks_figures(&self) -> bool {
        let mut cells = self.rows.iter().flat_map(|row| row.iter().zip(&self.has_figures));
        cells.any(|(cell, is_figure)| *is_figure && cell.is_empty())
    }

    /// Returns the figures of pintle and etcd in a column, from the first row with this label.
    pub(super) fn pair(&self, label: &str, column: &str) -> Option<[f64; 2]> {
        let row = self.rows.iter().find(|row| row.iter().any(|cell| cell == label))?;
        let column = self.header.windows(2).position(|names| names == [column, "etcd"])?;
        let number = |cell: &str| cell.replace(['*', ','], "").parse().ok();
        Some([number(&row[column])?, number(&row[column + 1])?])
    }

    /// Returns the text of a cell with a figure.
    fn cell(&self, row: &[String], column: usize, values: &[Value]) -> anyhow::Result<String> {
        let is_etcd = |column: usize| self.header.get(column).is_some_and(|name| name == "etcd");
        let own_column = if is_etcd(column) { column.saturating_sub(1) } else { column };
        let labels = row.iter().zip(&self.has_figures).filter(|(_, is_figure)| !**is_figure);
        let mut labels: Vec<_> = labels.map(|(label, _)| label.as_str()).collect();
        labels.extend(self.header[own_column].split(": ").filter(|part| *part != "pintle"));
        if is_etcd(column) {
            return Ok(find(values, "etcd", &labels)?.text());
        }
        let own = find(values, "pintle", &labels)?;
        let rival = find(values, "etcd", &labels).ok().filter(|_| is_etcd(column + 1));
        let is_rate = labels.iter().any(|label| label.ends_with("/s"));
        let is_worse = rival.is_some_and(|etcd| match is_rate {
            true => own.number < etcd.number * (1.0 - TOLERANCE),
            false => own.number > etcd.number * (1.0 + TOLERANCE),
        });
        Ok(if is_worse { format!("**{}**", own.text()) } else { own.text() })
    }
}

/// Returns the anchor of a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "")
}
