//! Measures the tables of the page of benchmarks, and draws its chart.
//!
//! The page itself says what is measured: each table follows a code block with its commands, and
//! its labels select figures from their output. `document` has the format. So a table can be added
//! or changed without a change of this program.
//!
//! All figures of a page are from one build and one machine. If either differs from what the page
//! names, all tables are emptied first.
//!
//! Files in reading order: `document`, `output`, `setup`, `chart`.

mod chart;
mod document;
mod output;
mod setup;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};
use pintle_env::{Clock, RealClock};

use crate::arguments;
use document::{Document, Table};

/// The options of `bench page`.
#[derive(Debug)]
pub(crate) struct PageOptions {
    pub(crate) file: PathBuf,
    pub(crate) pintle: PathBuf,
    pub(crate) etcd: PathBuf,
    /// The anchors of the sections to measure. `None` selects the tables that lack figures.
    pub(crate) sections: Option<Vec<String>>,
}

/// The standard output of a command, and whether it has succeeded.
type Outcome = (String, bool);

/// Measures the selected tables, and saves the page and the chart after each one.
pub(crate) fn page(options: &PageOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    let setup = setup::describe(&options.pintle, &options.etcd)?;
    let program = std::env::current_exe()?;
    update(options, &setup, &|arguments| {
        // A process of its own, because some measurements change its priority or its limits.
        let output = Command::new(&program).args(arguments).stderr(Stdio::inherit()).output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        print(&format!("{text}\n"));
        Ok((text, output.status.success()))
    })
}

/// Does the work of [`page`]. A table that fails does not keep the others from being measured.
fn update(
    options: &PageOptions,
    setup: &str,
    run: &dyn Fn(&[OsString]) -> anyhow::Result<Outcome>,
) -> anyhow::Result<()> {
    let mut document = read(&options.file)?;
    if document.set_setup(setup)? {
        eprintln!("bench: the page names another build or machine, so all tables start empty");
    }
    let tables = select(document.tables()?, options)?;
    save(&document, &options.file)?;
    if tables.is_empty() {
        eprintln!("bench: all tables are measured; use --sections to measure some again");
    }
    let mut failures = Vec::new();
    for (number, table) in (1..).zip(&tables) {
        let (clock, section) = (RealClock::new(), &table.section);
        eprintln!("bench: table {number} of {}, in {section}", tables.len());
        if let Err(error) = measure(table, options, run) {
            eprintln!("bench: {error:#}");
            failures.push(format!("{section}: {error:#}"));
        }
        eprintln!("bench: the table in {section} took {} s", clock.now().as_secs());
    }
    ensure!(failures.is_empty(), "measure these again with --sections:\n{}", failures.join("\n"));
    if options.sections.is_none() {
        chart::render(&read(&options.file)?.tables()?)?;
    }
    Ok(())
}

/// Returns the tables to measure. Their commands are checked now, and not after an hour.
fn select(mut tables: Vec<Table>, options: &PageOptions) -> anyhow::Result<Vec<Table>> {
    let mut known: Vec<_> = tables.iter().map(|table| table.section.clone()).collect();
    known.dedup();
    match &options.sections {
        None => tables.retain(Table::lacks_figures),
        Some(sections) => {
            if let Some(unknown) = sections.iter().find(|section| !known.contains(section)) {
                bail!("--sections must be among {}, not {unknown}", known.join(", "));
            }
            tables.retain(|table| sections.contains(&table.section));
        }
    }
    for line in tables.iter().flat_map(|table| &table.commands) {
        let parser = lexopt::Parser::from_args(expand(line, options));
        arguments::parse(parser).with_context(|| format!("check `{line}`"))?;
    }
    Ok(tables)
}

/// Returns the arguments of a command on the page, with the paths of the servers.
fn expand(line: &str, options: &PageOptions) -> Vec<OsString> {
    let words = line.split_whitespace().skip(1).take_while(|word| *word != "#");
    let expanded = words.map(|word| match word {
        "$PINTLE" => options.pintle.clone().into(),
        "$ETCD" => options.etcd.clone().into(),
        word => word.into(),
    });
    expanded.collect()
}

/// Runs the commands of a table and saves their figures, also those of a command that fails.
fn measure(
    table: &Table,
    options: &PageOptions,
    run: &dyn Fn(&[OsString]) -> anyhow::Result<Outcome>,
) -> anyhow::Result<()> {
    let (mut values, mut failed) = (Vec::new(), Vec::new());
    for line in &table.commands {
        let (text, succeeded) = run(&expand(line, options))?;
        let parsed = output::parse(&text, line.split_once(" # ").map(|(_, label)| label.trim()));
        // The figures that a failure has prevented stay empty, so the next run measures them.
        values.extend(parsed.into_iter().filter(|value| succeeded || value.number.is_finite()));
        if !succeeded {
            failed.push(line.as_str());
        }
    }
    // The text of the page may have been edited in the meantime.
    let mut document = read(&options.file)?;
    let filled = document.fill(&table.commands, &values);
    save(&document, &options.file)?;
    ensure!(failed.is_empty(), "`{}` has failed", failed.join("` and `"));
    filled
}

fn read(file: &Path) -> anyhow::Result<Document> {
    let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    Ok(Document::new(&text))
}

/// Writes the page, and the chart as soon as the page has the figures for it.
fn save(document: &Document, file: &Path) -> anyhow::Result<()> {
    replace(file, &document.text())?;
    match chart::render(&document.tables()?) {
        Ok(chart) => replace(&file.with_extension("svg"), &chart),
        Err(_) => Ok(()),
    }
}

/// Replaces a file in one step, because a measurement can fill the disk.
fn replace(file: &Path, text: &str) -> anyhow::Result<()> {
    let temporary = file.with_extension("tmp");
    let written = fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, file));
    written.with_context(|| format!("write {}", file.display()))
}

#[cfg(test)]
mod tests;
