//! Measures the memory of members in simulated containers, on simulated hosts.
//!
//! The figure is the anonymous memory, which the kernel cannot take back without swap. Nothing
//! enforces a limit, so a member that exceeds it shows by how much.

mod host;
mod phases;
mod sampler;

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use pintle_env::{Clock, RealClock};

use crate::server::{Server, ServerFeatures};
use host::Host;
use phases::{Cluster, PHASES, VALUE_BYTES};
use sampler::Peaks;

/// The keys that the manual allows: at 200 bytes each, their index takes an eighth of the limit.
const KEYS_PER_MIB: usize = 625;

/// Options of a measurement within limits. Each combination of the lists is one row.
#[derive(Debug)]
pub(crate) struct LimitsOptions {
    pub(crate) pintle: PathBuf,
    pub(crate) etcd: Option<PathBuf>,
    pub(crate) members: Vec<usize>,
    pub(crate) limits_mib: Vec<usize>,
    pub(crate) cores: Vec<usize>,
    pub(crate) dir: PathBuf,
}

/// Prints the tables row by row. Fails in the end if a process has needed too much memory.
pub(crate) fn limits(options: &LimitsOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    print(&format!(
        "Peak anonymous memory of the largest process in MiB, with values of {VALUE_BYTES} bytes \
         and continuous backups. Limits and cores are simulated.\n\n\
         | limit MiB | keys | members | cores | {} | threads | descriptors |\n|{}\n",
        PHASES.map(|(name, _)| name).join(" | "),
        "--:|".repeat(PHASES.len() + 6)
    ));
    let mut failures = Vec::new();
    for &limit_mib in &options.limits_mib {
        for &members in &options.members {
            for &cores in &options.cores {
                let row = Row { limit_mib, members, cores };
                let peaks = row.measure(options).with_context(|| row.name())?;
                print(&row.render(&peaks));
                failures.extend(row.failures(&peaks));
            }
        }
    }
    if let Some(etcd) = &options.etcd {
        failures.extend(compare_idle(options, etcd, print)?);
    }
    ensure!(failures.is_empty(), "too much memory:\n{}", failures.join("\n"));
    Ok(())
}

#[derive(Debug, Clone, Copy)]
struct Row {
    limit_mib: usize,
    members: usize,
    cores: usize,
}

impl Row {
    fn name(self) -> String {
        format!("--limits {} --members {} --cores {}", self.limit_mib, self.members, self.cores)
    }

    fn keys(self) -> usize {
        self.limit_mib * KEYS_PER_MIB
    }

    /// Returns the peaks of each phase.
    fn measure(self, options: &LimitsOptions) -> anyhow::Result<Vec<Peaks>> {
        let host = Host::new(&options.pintle, &options.dir, self.cores, Some(self.limit_mib))?;
        let mut cluster = Cluster::start(&host, self.members, self.keys())?;
        let (mut sampler, mut all) = (host.sampler(), Vec::new());
        for (name, phase) in PHASES {
            let clock = RealClock::new();
            let peaks = sampler.measure(|| phase(&mut cluster)).context(name)?;
            eprintln!("{}, {name}: {:.0} MiB, {:.1?}", self.name(), peaks.mib(), clock.now());
            all.push(peaks);
        }
        Ok(all)
    }

    fn render(self, peaks: &[Peaks]) -> String {
        let Self { limit_mib, members, cores } = self;
        let cells: Vec<_> = peaks.iter().map(|peaks| format!("{:.0}", peaks.mib())).collect();
        let Peaks { threads, descriptors, .. } =
            peaks.iter().copied().fold(Peaks::default(), Peaks::max);
        format!(
            "| {limit_mib} | {} | {members} | {cores} | {} | {threads} | {descriptors} |\n",
            self.keys(),
            cells.join(" | ")
        )
    }

    fn failures(self, peaks: &[Peaks]) -> Vec<String> {
        let over = PHASES.iter().zip(peaks).filter(|(_, it)| it.mib() >= self.limit_mib as f64);
        over.map(|((phase, _), it)| format!("{}, {phase}: {:.0} MiB", self.name(), it.mib()))
            .collect()
    }
}

/// Prints the needs of an idle member without a limit. Returns the cases in which etcd needs less.
fn compare_idle(
    options: &LimitsOptions,
    etcd: &Path,
    print: &dyn Fn(&str),
) -> anyhow::Result<Vec<String>> {
    print(
        "\nAn idle member without a limit.\n\n\
         | server | cores | MiB | threads | descriptors |\n|---|--:|--:|--:|--:|\n",
    );
    let mut failures = Vec::new();
    for &cores in &options.cores {
        let measure = |name: &str, program: &Path| {
            let host = Host::new(program, &options.dir, cores, None)?;
            let _server =
                Server::start(&host.program(), host.dir(), 0, 1, ServerFeatures::default())?;
            let peaks = host.sampler().measure(phases::idle)?;
            let Peaks { threads, descriptors, .. } = peaks;
            print(&format!(
                "| {name} | {cores} | {:.1} | {threads} | {descriptors} |\n",
                peaks.mib()
            ));
            anyhow::Ok(peaks.anonymous_kib)
        };
        if measure("pintle", &options.pintle)? > measure("etcd", etcd)? {
            failures.push(format!("--cores {cores}, idle: more than etcd"));
        }
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use super::{Peaks, Row};

    #[test]
    fn a_phase_that_reaches_the_limit_is_a_failure() {
        let row = Row { limit_mib: 128, members: 3, cores: 64 };
        let peaks = [(128, 20), (127, 30)].map(|(mib, threads)| Peaks {
            anonymous_kib: mib << 10,
            threads,
            descriptors: 9,
        });
        assert_eq!(row.render(&peaks), "| 128 | 80000 | 3 | 64 | 128 | 127 | 30 | 9 |\n");
        assert_eq!(row.failures(&peaks), ["--limits 128 --members 3 --cores 64, fill: 128 MiB"]);
    }
}
