//! Runs cluster scripts: `script` parses them, `cluster` simulates nodes, storage and network,
//! `commands` implements the commands, and `trace` writes events for the TLA+ specification.

mod cluster;
mod commands;
mod script;
mod trace;

use cluster::Cluster;
use script::Section;

/// Runs a script. Returns it with the actual output in place of the expected output.
pub(crate) fn run(text: &str) -> Result<String, String> {
    run_on(&mut Cluster::default(), text)
}

/// Like [`run`], and also returns the events for the TLA+ specification, in their order over all
/// nodes. Scripts with pre-vote or asynchronous writes are rejected, since the specification does
/// not model them.
pub(crate) fn run_traced(text: &str) -> Result<(String, String), String> {
    let mut cluster = Cluster { events: Some(String::new()), ..Cluster::default() };
    let output = run_on(&mut cluster, text)?;
    cluster.take_events();
    Ok((output, cluster.events.unwrap_or_default()))
}

fn run_on(cluster: &mut Cluster, text: &str) -> Result<String, String> {
    let mut trace = String::new();
    for section in script::parse(text)? {
        match section {
            Section::Text(text) => {
                trace.push_str(&text);
                trace.push('\n');
            }
            Section::Command(command) => {
                let output = commands::run(cluster, &command)
                    .map_err(|error| format!("line {}: {error}", command.line))?;
                trace.push_str(&command.source);
                trace.push_str(&script::format_output(&output));
            }
        }
    }
    Ok(trace)
}
