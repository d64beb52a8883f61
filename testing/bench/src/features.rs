//! Times each feature through each interface, on one input and on another ten times as large.
//!
//! Each part runs on a new member without syncs, once for each size and server. Calls are made one
//! after the other, and keys are written in random order. A row has the CPU time of all programs
//! except this one.
//!
//! Files in reading order: `trial`, `client`, the parts, `table`.

mod auth;
mod client;
mod commands;
mod http;
mod leases;
mod proxies;
mod ranges;
mod single_calls;
mod table;
mod trial;
mod watches;

use std::path::PathBuf;

use anyhow::Context as _;

use crate::server::version;
use table::Runs;
use trial::Trial;

/// A group of rows that share their servers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    run: fn(&mut Trial) -> anyhow::Result<()>,
    counterpart: Counterpart,
}

/// The etcd beside which a part runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Counterpart {
    /// The first one.
    Any,
    /// The first one with the v2 API.
    WithV2,
    None,
}

const fn part(name: &'static str, run: fn(&mut Trial) -> anyhow::Result<()>) -> Part {
    Part { name, run, counterpart: Counterpart::Any }
}

pub(crate) const PARTS: &[Part] = &[
    part("single-calls", single_calls::run),
    part("json", http::json),
    part("tls", http::tls),
    part("auth", auth::run),
    part("locks", leases::locks),
    part("leases", leases::leases),
    part("ranges", ranges::in_memory),
    part("db-file", ranges::in_db_file),
    part("watches", watches::at_member),
    part("proxies", proxies::run),
    Part { counterpart: Counterpart::WithV2, ..part("v2", http::v2) },
    part("commands", commands::of_etcd),
    Part { counterpart: Counterpart::None, ..part("own-commands", commands::own) },
];

/// The options of `bench features`.
#[derive(Debug)]
pub(crate) struct FeaturesOptions {
    pub(crate) pintle: PathBuf,
    /// Each has its `etcdctl` and `etcdutl` beside it.
    pub(crate) etcds: Vec<PathBuf>,
    pub(crate) parts: Vec<Part>,
    pub(crate) dir: PathBuf,
}

/// Measures the parts, and returns the tables.
pub(crate) fn features(options: &FeaturesOptions) -> anyhow::Result<String> {
    let mut with_v2 = None;
    for etcd in options.etcds.iter().rev() {
        let version = version(etcd)?;
        if version.starts_with("etcd 3.4.") || version.starts_with("etcd 3.5.") {
            with_v2 = Some(etcd);
        }
    }
    let mut runs = Runs::default();
    for part in &options.parts {
        eprintln!("bench: {}", part.name);
        let measure = |program: &PathBuf, is_pintle, scale| {
            let mut trial = Trial::new(program, is_pintle, scale, &options.dir)?;
            let outcome = (part.run)(&mut trial);
            outcome.with_context(|| format!("{} of {}", part.name, program.display()))?;
            anyhow::Ok(trial.into_rows())
        };
        let etcd = match part.counterpart {
            Counterpart::Any => options.etcds.first(),
            Counterpart::WithV2 => with_v2,
            Counterpart::None => None,
        };
        for (at, scale) in [1, 10].into_iter().enumerate() {
            runs.pintle[at].extend(measure(&options.pintle, true, scale)?);
            if let Some(etcd) = etcd {
                runs.etcd[at].extend(measure(etcd, false, scale)?);
            }
        }
    }
    Ok(table::render(&runs))
}
