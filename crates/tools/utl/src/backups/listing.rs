//! The reports of `backup list` and `backup verify`.

use std::path::Path;

use pintle_backup::{Position, Range, Routes, RunId, find_gaps};
use pintle_print::backup::{Listing, NamedBackup, Report};
use pintle_print::finding::{Finding, Findings};
use pintle_print::progress::{Progress, Unit};
use pintle_restore::SAFE_BUMP;

use super::{Backup, ScratchDir, describe_dispute, printed};
use crate::Error;

/// Returns the ranges that can be restored, and what lies between them.
pub(crate) fn list(backup: &mut Backup) -> Result<Listing, Error> {
    let broken = backup.catalog.forget_broken_bases(&backup.store)?;
    let routes = Routes::find(&backup.store, &backup.catalog)?;
    let ranges = routes.ranges()?;
    let gaps = find_gaps(&ranges);
    let mut findings: Vec<_> = gaps.iter().map(|(from, to)| describe_gap(*from, *to)).collect();
    findings
        .extend(broken.iter().map(|it| Finding::warning(it.to_string(), "its base is not listed")));
    for run in &backup.catalog.runs {
        let ends = ranges.iter().filter(|it| it.runs.contains(&run.id)).map(|it| it.end.index);
        let restorable = ends.max();
        if let Some(end) = run.end().filter(|end| restorable.is_none_or(|index| index < end.index))
        {
            let text =
                format!("the run {} has entries up to {end} that cannot be restored", run.id);
            let remedy = match run.bases.is_empty() {
                true => "its first base may still be uploading; otherwise run `backup verify`",
                false => "objects are missing, which `backup verify` names",
            };
            findings.push(Finding::warning(text, remedy));
        }
    }
    let doubt = "the backup may have fewer gaps than these";
    let unread = backup.catalog.runs.iter().find_map(|run| routes.unread_reason(run.id));
    findings.extend(unread.map(|it| Finding::warning(it, doubt)));
    findings.extend(describe_unknown(backup));
    findings.extend(describe_dispute(&routes, &restore_command(backup))?);
    let print = |range: &Range, runs: &[RunId]| pintle_print::backup::Range {
        runs: runs.iter().map(ToString::to_string).collect(),
        start: printed(range.start),
        end: printed(range.end),
        bases: range.bases,
    };
    let gaps = gaps.iter().map(|(from, to)| (printed(*from), printed(*to))).collect();
    let names = backup.catalog.runs.iter().filter_map(|run| {
        let (name, point) = (run.label.clone()?, printed(run.bases.first()?.position));
        Some(NamedBackup { name, run: run.id.to_string(), point })
    });
    Ok(Listing {
        ranges: ranges.iter().map(|range| print(range, &range.runs)).collect(),
        rows: routes.ranges_by_run()?.iter().map(|(run, range)| print(range, &[*run])).collect(),
        gaps,
        names: names.collect(),
        findings: Findings::new(findings),
    })
}

/// Restores the `newest` bases, of one run or of all, with their logs below `scratch_dir`, and
/// compares them.
pub(crate) fn verify(
    backup: &Backup,
    newest: usize,
    run: Option<RunId>,
    scratch_dir: &Path,
) -> Result<Report, Error> {
    let routes = Routes::find(&backup.store, &backup.catalog)?;
    let scratch = ScratchDir::new(&backup.disk, scratch_dir)?;
    let bar =
        Progress::new("Verifying bases", Unit::Items, Some(newest.min(routes.all.len()) as u64));
    let result = pintle_backup::verify(&routes, newest, run, scratch.db(), &|done, total| {
        bar.set_total(total);
        bar.set(done);
    })?;
    let remedy = "restore a point before it, or from the next base on";
    let lost_base = run.is_none().then(|| pintle_backup::find_lost_base(&routes)).flatten();
    let problems = result.problems.iter().chain(&lost_base);
    let problems =
        problems.map(|it| Finding::error(it.to_string(), it.bad_object().map_or("", |_| remedy)));
    let incomplete = result.incomplete_bases.iter().map(|dir| {
        Finding::warning(format!("the base {dir} has no manifest"), "its upload may still go on")
    });
    let (bases, compared, entries) = (result.bases, result.compared_bases, result.entries);
    let summary = Finding::info(format!(
        "restored {bases} bases, replayed {entries} entries, and compared {compared} bases with the \
         log before them"
    ));
    let others = describe_unknown(backup)
        .into_iter()
        .chain(describe_dispute(&routes, &restore_command(backup))?);
    let findings = problems.chain(incomplete).chain(others).chain([summary]);
    let fields = vec![
        ("bases", bases.to_string()),
        ("compared_bases", compared.to_string()),
        ("entries", entries.to_string()),
    ];
    Ok(Report { fields, findings: Findings::new(findings.collect()) })
}

fn restore_command(backup: &Backup) -> String {
    format!("{} --data-dir=NEW_DIR", backup.restore_command)
}

fn describe_gap(from: Position, to: Position) -> Finding {
    let gap = format!("gap from {} to {}", from.time, to.time);
    match to.revision - from.revision {
        raised if raised >= SAFE_BUMP as i64 => {
            Finding::info(format!("{gap}, in which a restore has raised the revision"))
        }
        raised if raised < 0 || to.index < from.index => Finding::warning(
            format!("{gap}: the log went back; revision {} follows {}", to.revision, from.revision),
            "the cluster was wiped or restored; choose the data before or after that with --run",
        ),
        0 | 1 => Finding::info(format!("{gap}, in which no revision is missing")),
        _ => {
            let (first, last) = (from.revision + 1, to.revision - 1);
            Finding::warning(format!("{gap}: revisions {first} to {last} cannot be restored"), "")
        }
    }
}

fn describe_unknown(backup: &Backup) -> Option<Finding> {
    let (first, count) = (backup.catalog.unknown.first()?, backup.catalog.unknown.len());
    let text = format!("{count} objects have names that no member has written, such as {first:?}");
    Some(Finding::warning(text, "they are never read or deleted"))
}
