//! Compares servers by running the same loads on them alternately, so that changes of the machine's
//! speed affect all of them.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::process::Signal;

use crate::load;
use crate::neighbours::Neighbours;
use crate::options::{CompareOptions, Target, Workload};
use crate::report::Report;
use crate::server::{Server, ServerFeatures, version};
use crate::table;

/// The reports of a comparison, by workload and server index.
pub(crate) type Reports = BTreeMap<(usize, usize), Vec<Report>>;

/// Runs all workloads on all servers and returns the table.
pub(crate) fn compare(options: &CompareOptions) -> anyhow::Result<String> {
    let servers = name_servers(&options.servers)?;
    let _neighbours = Neighbours::start(options.neighbours)?;
    let mut results = Vec::new();
    for &target in &options.targets {
        results.push((target, run_rounds(options, &servers, target)?));
    }
    let names: Vec<_> = servers.iter().map(|(name, _)| name.as_str()).collect();
    let baseline = servers.iter().position(|(name, _)| !name.starts_with("pintle")).unwrap_or(0);
    let distance = match options.features.delay {
        delay if delay.is_zero() => String::new(),
        delay => format!("Members are {delay:?} apart (round trip). "),
    };
    let spread = |reports| table::render_spread(&names, &options.workloads, reports);
    if options.summary {
        let summary = table::render_summary(&names, baseline, &options.workloads, &results);
        let spreads: String = results.iter().map(|(_, reports)| spread(reports)).collect();
        return Ok(distance + &summary + &spreads);
    }
    let tables = results.iter().map(|(target, reports)| {
        let table = table::render(&names, baseline, options.members, &options.workloads, reports);
        let table = table + &spread(reports);
        match target {
            Target::All => format!("{distance}{table}"),
            _ => format!("{distance}The {} gets the load. {table}", target.name()),
        }
    });
    Ok(tables.collect::<Vec<_>>().join("\n"))
}

fn run_rounds(
    options: &CompareOptions,
    servers: &[(String, PathBuf)],
    target: Target,
) -> anyhow::Result<Reports> {
    let mut reports = Reports::new();
    let mut number = 0;
    for round in 0..options.rounds {
        for (workload_index, &workload) in options.workloads.iter().enumerate() {
            for server_index in server_order(round, servers.len()) {
                let (name, program) = &servers[server_index];
                number += 1;
                let report = run_workload(options, name, program, workload, target, number)?;
                eprintln!("{}", report.json());
                append_to_log(options, &report)?;
                reports.entry((workload_index, server_index)).or_default().push(report);
            }
        }
    }
    Ok(reports)
}

/// Returns the order in which the servers are measured. Each round starts with a different one.
fn server_order(round: usize, servers: usize) -> impl Iterator<Item = usize> {
    (0..servers).map(move |offset| (offset + round) % servers)
}

/// Calls `measure` for each server in each round, with its name, its program and a unique number.
/// Returns the measurements of each server, one per round.
pub(crate) fn alternate<T>(
    servers: &[(Option<String>, PathBuf)],
    rounds: usize,
    measure: impl Fn(&str, &Path, usize) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<(String, Vec<T>)>> {
    let programs = name_servers(servers)?;
    let mut measurements: Vec<_> =
        programs.iter().map(|(name, _)| (name.clone(), Vec::new())).collect();
    for round in 0..rounds {
        for at in server_order(round, programs.len()) {
            let (name, program) = &programs[at];
            let number = round * programs.len() + at;
            let measured =
                measure(name, program, number).with_context(|| format!("with {name}"))?;
            measurements[at].1.push(measured);
        }
    }
    Ok(measurements)
}

/// Returns the servers with unique names. If two programs have the same version, a number is
/// appended.
pub(crate) fn name_servers(
    servers_and_programs: &[(Option<String>, PathBuf)],
) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let mut servers: Vec<(String, PathBuf)> = Vec::new();
    for (name, program) in servers_and_programs {
        let program = std::path::absolute(program)?;
        let mut unique = match name {
            Some(name) => name.clone(),
            None => version(&program)?,
        };
        let same_name = servers.iter().filter(|(name, _)| name.starts_with(&unique)).count();
        if same_name > 0 {
            unique = format!("{unique} #{}", same_name + 1);
        }
        servers.push((unique, program));
    }
    Ok(servers)
}

/// Runs one workload on a newly started server, so that no load is affected by an earlier one.
fn run_workload(
    options: &CompareOptions,
    name: &str,
    program: &Path,
    workload: Workload,
    target: Target,
    number: usize,
) -> anyhow::Result<Report> {
    let context = || format!("{} on {name}", workload.name());
    let features = ServerFeatures { v2: matches!(workload, Workload::V2(_)), ..options.features };
    let server = Server::start(program, &options.dir, number, options.members, features);
    let server = server.with_context(context)?;
    let endpoints = server.endpoints().with_context(context)?;
    let load = options.load_options(workload, target.select(&endpoints).to_vec(), server.pids()?);
    let mut report = load::run(&load).with_context(context)?;
    report.server = Some(name.to_owned());
    report.target = (target != Target::All).then(|| target.name());
    if options.members > 1 {
        // After SIGTERM, a leader tries for seconds to hand over to members that are stopping too.
        (0..options.members).try_for_each(|at| server.signal(at, Signal::KILL))?;
    }
    Ok(report)
}

fn append_to_log(options: &CompareOptions, report: &Report) -> anyhow::Result<()> {
    let Some(path) = &options.log else { return Ok(()) };
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    writeln!(file, "{}", report.json())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::server_order;

    #[test]
    fn each_round_starts_with_a_different_server() {
        let order = |round| server_order(round, 3).collect::<Vec<_>>();
        assert_eq!(
            (0..4).map(order).collect::<Vec<_>>(),
            [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]
        );
    }
}
