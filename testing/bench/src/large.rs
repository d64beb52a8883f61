//! Measures a large store: compaction, a load like that of Kubernetes, recovery, a large deletion.
//!
//! Each server is filled once, and the parts run on that cluster in the order of [`Part::ALL`].
//!
//! Files in reading order: `store`, `compaction`, `kubernetes`, `page_cache`,
//! `recovery`, `deletion`.

mod compaction;
mod deletion;
mod kubernetes;
mod page_cache;
pub(crate) mod recovery;
pub(crate) mod store;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::process::Signal;

use self::store::Store;
use crate::compare::name_servers;
use crate::figures::{self, Figure, Results};
use crate::process::{Usage, reset_peak_memory};
use crate::server::{Server, ServerFeatures};

/// Options of a measurement of a large store.
#[derive(Debug)]
pub(crate) struct LargeOptions {
    /// Names and paths, as in [`crate::options::CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    pub(crate) parts: Vec<Part>,
    pub(crate) objects: usize,
    pub(crate) value_size: usize,
    /// The number of old versions that the compaction deletes.
    pub(crate) versions: usize,
    /// The number of small writes after the fill, and again while a member is down.
    pub(crate) writes: usize,
    /// The number of keys that one request deletes.
    pub(crate) small_keys: usize,
    /// Guarded updates per second.
    pub(crate) rate: u32,
    /// The duration of the guarded updates.
    pub(crate) time: Duration,
    pub(crate) dir: PathBuf,
}

/// A measurement on the filled cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Compaction,
    Load,
    CompactingLoad,
    Restart,
    Return,
    Join,
    Deletion,
}

impl Part {
    /// The compaction is first, because other parts leave old versions that it would delete too.
    pub(crate) const ALL: [Part; 7] = [
        Part::Compaction,
        Part::Load,
        Part::CompactingLoad,
        Part::Restart,
        Part::Return,
        Part::Join,
        Part::Deletion,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::Compaction => "compaction",
            Part::Load => "load",
            Part::CompactingLoad => "compacting-load",
            Part::Restart => "restart",
            Part::Return => "return",
            Part::Join => "join",
            Part::Deletion => "deletion",
        }
    }

    fn measure(self, store: &mut Store, options: &LargeOptions) -> anyhow::Result<Vec<Figure>> {
        match self {
            Part::Compaction => compaction::compact(store, options),
            Part::Load => kubernetes::run_load(store, options, false),
            Part::CompactingLoad => kubernetes::run_load(store, options, true),
            Part::Restart => recovery::restart(store),
            Part::Return => recovery::return_to_cluster(store, options),
            Part::Join => recovery::join(store),
            Part::Deletion => deletion::delete(store, options),
        }
    }
}

/// Measures the servers one after another and prints the table. If a server fails, its remaining
/// parts are left out, and an error is returned after the table.
pub(crate) fn large(options: &LargeOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    let (mut all_results, mut failed) = (Vec::new(), Vec::new());
    for (number, (name, program)) in name_servers(&options.servers)?.into_iter().enumerate() {
        let mut results = Results::new(&name);
        if let Err(error) = measure_server(options, &program, number, &mut results) {
            eprintln!("bench: with {name}: {error:#}");
            failed.push(name);
        }
        all_results.push(results);
    }
    print(&format!("{}\n\n{}", describe(options), figures::render(&all_results)));
    ensure!(failed.is_empty(), "figures of {} are missing; see above", failed.join(" and "));
    Ok(())
}

fn measure_server(
    options: &LargeOptions,
    program: &Path,
    number: usize,
    results: &mut Results,
) -> anyhow::Result<()> {
    let features = ServerFeatures::default();
    let server = Server::start(program, &options.dir, number, options.members, features)?;
    let (mut store, figures) = Store::fill(server, options).context("fill")?;
    results.add("fill", figures, take_peak_bytes(&store.server)?);
    for part in Part::ALL.into_iter().filter(|part| options.parts.contains(part)) {
        let figures = part.measure(&mut store, options).context(part.name())?;
        results.add(part.name(), figures, take_peak_bytes(&store.server)?);
        if part == Part::Join {
            recovery::remove_new_member(&mut store).context("remove the new member")?;
        }
    }
    results.add("all parts", Vec::new(), results.peak_bytes);
    // After SIGTERM, a leader tries for seconds to hand over to members that are stopping too.
    (0..options.members).try_for_each(|at| store.server.signal(at, Signal::KILL))
}

/// Returns the highest resident memory that a member has had since the last call.
fn take_peak_bytes(server: &Server) -> anyhow::Result<u64> {
    let mut peak_bytes = 0;
    for pid in server.pids()? {
        peak_bytes = peak_bytes.max(Usage::of(pid)?.peak_bytes);
        reset_peak_memory(pid)?;
    }
    Ok(peak_bytes)
}

fn describe(options: &LargeOptions) -> String {
    let LargeOptions { members, objects, value_size, versions, writes, rate, time, .. } = options;
    let mut text = format!("Members: {members}, with {objects} objects of {value_size} bytes. ");
    for part in &options.parts {
        text += &match part {
            Part::Compaction => format!("Compaction: {versions} old versions. "),
            Part::Load => format!("Load: {rate} guarded updates per second for {time:?}. "),
            Part::CompactingLoad => "Compacting load: the load during a compaction. ".to_owned(),
            Part::Restart => "Restart: after SIGKILL, with a cold cache. ".to_owned(),
            Part::Return => format!("Return: with a cold cache, after {writes} small writes. "),
            Part::Join => "Join: as a learner, under 5 MB of writes per second. ".to_owned(),
            Part::Deletion => format!("Deletion: {} small keys. ", options.small_keys),
        };
    }
    text + "CPU time is that of all members together, RSS that of the largest one. One run."
}
