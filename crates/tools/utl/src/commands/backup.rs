use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::ZonedDateTime;
use pintle_backup::{Ownership, Point, Retention, Routes};
use pintle_cli::{Flag, FlagKind, Flags, flag};
use pintle_print::backup::Report;
use pintle_print::finding::{Finding, Findings};
use pintle_print::progress::{Progress, Unit};
use pintle_print::{Style, json};

use super::{Command, Context, Failure};
use crate::backups::{self, Backup, Destination, NewMember, RestoreRequest};

/// The flag with the keys of a backup.
pub const BACKUP_KEY_FLAG: Flag =
    flag("backup-key-file", FlagKind::Path, "", "file with the keys of an encrypted backup");
/// The flag that chooses among the runs of a backup.
pub const BACKUP_RUN_FLAG: Flag =
    flag("run", FlagKind::Text, "", "id of a run of the backup, from `etcdutl backup list`");
const DRY_RUN: Flag = flag("dry-run", FlagKind::Bool, "", "only show what would be done");

pub(super) const COMMAND: Command = Command {
    usage: "backup <subcommand>",
    short: "Works with the continuous backups of --backup-url",
    commands: &[CHECK, LIST, PRUNE, RESTORE, VERIFY],
    ..Command::EMPTY
};

const CHECK: Command = Command {
    usage: "check <url>",
    short: "Tries to write, list, read and delete an object, and names the rights that are missing",
    run: Some(check),
    ..Command::EMPTY
};

const LIST: Command = Command {
    usage: "list <url>",
    short: "Shows the times and revisions that can be restored, and the gaps",
    flags: &[BACKUP_KEY_FLAG],
    run: Some(list),
    ..Command::EMPTY
};

const VERIFY: Command = Command {
    usage: "verify <url>",
    short: "Reads a backup, replays each base up to the next one, and compares the two",
    flags: &[
        BACKUP_KEY_FLAG,
        flag("newest", FlagKind::Uint(32), "0", "verify only this many bases; 0 is all"),
        BACKUP_RUN_FLAG,
        flag("scratch-dir", FlagKind::Path, "", "directory for one db file; $TMPDIR if empty"),
    ],
    run: Some(verify),
    ..Command::EMPTY
};

const RESTORE: Command = Command {
    usage: "restore <url> (--data-dir {new dir} | --output-snapshot {new file})",
    short: "Restores the newest state, a revision, a time or a named backup",
    flags: &[
        BACKUP_KEY_FLAG,
        flag("data-dir", FlagKind::Path, "", "directory for a member of a new cluster"),
        DRY_RUN,
        flag(
            "initial-advertise-peer-urls",
            FlagKind::Text,
            "http://localhost:2380",
            "peer URLs of the new member",
        ),
        flag("initial-cluster", FlagKind::Text, "", "all new members; only this one if empty"),
        flag("initial-cluster-token", FlagKind::Text, "etcd-cluster", "token of these members"),
        flag(
            "keep-revision",
            FlagKind::Bool,
            "",
            "keep revision and history, although clients may have seen a later revision",
        ),
        flag("name", FlagKind::Text, "default", "name of the new member"),
        flag("output-snapshot", FlagKind::Path, "", "write a file for `snapshot restore` instead"),
        BACKUP_RUN_FLAG,
        flag("to-name", FlagKind::Text, "", "restore the backup of `etcdctl backup now --name`"),
        flag("to-revision", FlagKind::Uint(63), "0", "stop at this revision"),
        flag("to-time", FlagKind::Text, "", "stop at this time: \"2026-12-18 03:00\", \"15m ago\""),
        flag("wal-dir", FlagKind::Path, "", "directory for the new log, if not in --data-dir"),
    ],
    run: Some(restore),
    ..Command::EMPTY
};

const PRUNE: Command = Command {
    usage: "prune <url> (--retention {time} | --run {id})",
    short: "Deletes the owner's old backups, or one run",
    flags: &[
        BACKUP_KEY_FLAG,
        DRY_RUN,
        flag("force", FlagKind::Bool, "", "delete the run even if it has the newest backup"),
        flag("keep-daily", FlagKind::Uint(32), "30", "number of days that keep one base"),
        flag("retention", FlagKind::Time, "0s", "keep everything from this period, such as 7d"),
        BACKUP_RUN_FLAG,
    ],
    run: Some(prune),
    ..Command::EMPTY
};

/// Returns the only argument. A format that has no report fails before any work.
fn url_and_style(context: &Context<'_>) -> Result<(String, Style), Failure> {
    let (arguments, style) = (&context.arguments, context.style()?);
    let Some(url) = arguments.text(0).filter(|_| arguments.words.len() == 1) else {
        return Err(Failure::bad_arguments(
            "this command needs one argument: the URL of the backup",
        ));
    };
    if style.format != pintle_print::Format::Table {
        style.print(&Report { fields: Vec::new(), findings: Findings::new(Vec::new()) })?;
    }
    Ok((url.into(), style))
}

fn open(context: &Context<'_>) -> Result<(Backup, Style), Failure> {
    open_run(context, "")
}

fn open_run(context: &Context<'_>, run: &str) -> Result<(Backup, Style), Failure> {
    let (url, style) = url_and_style(context)?;
    let key_file = Path::new(context.arguments.flags.path("backup-key-file"));
    Ok((Backup::open_run(Arc::clone(&context.opener.disk), &url, key_file, run)?, style))
}

fn check(context: &mut Context<'_>) -> Result<(), Failure> {
    let (url, style) = url_and_style(context)?;
    let report = backups::check(&context.opener.disk, &url)?;
    context.print(style, &report)?;
    match report.findings.has_errors() {
        true => Err(Failure::failed("the target does not allow all that backups need")),
        false => Ok(()),
    }
}

fn list(context: &mut Context<'_>) -> Result<(), Failure> {
    let (mut backup, style) = open(context)?;
    context.print(style, &backups::list(&mut backup)?)
}

fn verify(context: &mut Context<'_>) -> Result<(), Failure> {
    let flags = &context.arguments.flags;
    let (backup, style) = open_run(context, flags.text("run"))?;
    let newest = Some(flags.uint("newest") as usize).filter(|count| *count > 0);
    let (scratch_dir, run) =
        (Path::new(flags.path("scratch-dir")), backup.find_run(flags.text("run"))?);
    let report = backups::verify(&backup, newest.unwrap_or(usize::MAX), run, scratch_dir)?;
    context.print(style, &report)?;
    if report.findings.has_errors() {
        Err(Failure::failed("the backup is damaged"))
    } else {
        Ok(())
    }
}

fn restore(context: &mut Context<'_>) -> Result<(), Failure> {
    let flags = &context.arguments.flags;
    let ((point, findings), destination) = (point(flags)?, destination(flags)?);
    let (backup, style) = open(context)?;
    let mut run = backup.find_run(flags.text("run"))?;
    if flags.is_given("to-name") {
        let named = backup.catalog.find_label(&backup.store, flags.text("to-name"), run);
        run = Some(named.map_err(Failure::failed)?);
    }
    let request = RestoreRequest {
        point,
        run,
        destination,
        keeps_revision: flags.bool("keep-revision"),
        is_dry_run: flags.bool("dry-run"),
        flags: repeat_flags(flags),
    };
    let report = backups::restore(backup, &request, findings)?;
    context.print(style, &report)
}

/// Returns the given flags of a restore that describe its result, for another command line.
fn repeat_flags(flags: &Flags) -> String {
    let of_source = ["backup-key-file", "run", "to-name", "to-revision", "to-time"];
    let is_repeated = |flag: &&Flag| flags.is_given(flag.name) && !of_source.contains(&flag.name);
    let words = RESTORE.flags.iter().filter(is_repeated).map(|&Flag { name, kind, .. }| {
        let value = match kind {
            FlagKind::Bool => flags.bool(name).to_string(),
            FlagKind::Path => flags.path(name).to_string_lossy().into_owned(),
            _ => flags.text(name).to_owned(),
        };
        format!("--{name}={}", pintle_restore::quote_for_shell(&value))
    });
    Vec::from_iter(words).join(" ")
}

/// Returns the point of the flags, and says how a time was understood.
fn point(flags: &Flags) -> Result<(Point, Vec<Finding>), Failure> {
    if flags.is_given("to-name") && (flags.is_given("to-revision") || flags.is_given("to-time")) {
        return Err(Failure::bad_arguments("--to-name, --to-revision and --to-time: choose one"));
    }
    match (flags.is_given("to-revision"), flags.is_given("to-time")) {
        (false, false) => Ok((Point::Newest, Vec::new())),
        (true, false) => Ok((Point::Revision(flags.uint("to-revision") as i64), Vec::new())),
        (false, true) => {
            let parsed = backups::parse_time(flags.text("to-time"), &ZonedDateTime::now());
            let (time, meaning) = parsed.map_err(Failure::bad_arguments)?;
            Ok((Point::Time(time), vec![Finding::info(meaning)]))
        }
        (true, true) => Err(Failure::bad_arguments("--to-revision and --to-time: choose one")),
    }
}

fn destination(flags: &Flags) -> Result<Destination, Failure> {
    let path = |name| Some(flags.path(name)).filter(|path| !path.is_empty()).map(PathBuf::from);
    match (path("data-dir"), path("output-snapshot")) {
        (Some(data_dir), None) => Ok(Destination::Member(NewMember {
            data_dir,
            wal_dir: path("wal-dir"),
            name: flags.text("name").to_owned(),
            peer_urls: flags.text("initial-advertise-peer-urls").to_owned(),
            initial_cluster: flags.text("initial-cluster").to_owned(),
            cluster_token: flags.text("initial-cluster-token").to_owned(),
        })),
        (None, Some(file)) => Ok(Destination::Snapshot(file)),
        _ => Err(Failure::bad_arguments("restore needs either --data-dir or --output-snapshot")),
    }
}

fn prune(context: &mut Context<'_>) -> Result<(), Failure> {
    let flags = &context.arguments.flags;
    let (time, is_dry_run) = (flags.duration("retention").to_std(), flags.bool("dry-run"));
    if time.is_zero() == flags.text("run").is_empty() {
        return Err(Failure::bad_arguments("prune needs either --retention above 0, or --run"));
    }
    let (Backup { store, catalog, .. }, style) = open(context)?;
    let routes = Routes::find(&store, &catalog).map_err(Failure::failed)?;
    let mut findings = Vec::new();
    let groups = match flags.text("run") {
        "" => {
            let owner = routes.owner().and_then(Ownership::into_owner).map_err(Failure::failed)?;
            let retention = Retention { time, daily_bases: flags.uint("keep-daily") as usize };
            pintle_backup::find_expired(&routes, owner, retention).map_err(Failure::failed)?
        }
        run => {
            let run = catalog.find_run(run).map_err(Failure::failed)?;
            if !flags.bool("force")
                && pintle_backup::may_have_last_copy(&routes, run).map_err(Failure::failed)?
            {
                let (text, remedy) = (
                    format!(
                        "the run {} may have the newest readable backup of its cluster",
                        run.id
                    ),
                    "run `pintle backup verify` with the same key file, or add --force to delete it",
                );
                if !is_dry_run {
                    return Err(Failure::failed(format!("{text}: {remedy}")));
                }
                findings.push(Finding::warning(text, remedy));
            }
            pintle_backup::find_objects_of_run(&store, run).map_err(Failure::failed)?
        }
    };
    let (bases, objects) = (groups.first().map_or(0, Vec::len), groups.concat());
    if !is_dry_run {
        let bar = Progress::new("Deleting objects", Unit::Items, Some(objects.len() as u64));
        store.delete(&groups, &|count| bar.add(count)).map_err(Failure::failed)?;
    }
    let verb = if is_dry_run { "would delete" } else { "deleted" };
    findings.push(Finding::info(format!("{verb} {} objects, with {bases} bases", objects.len())));
    let names = json::array(objects.iter().map(|name| json::string(name)));
    let fields = vec![("objects", names), ("dry_run", is_dry_run.to_string())];
    context.print(style, &Report { fields, findings: Findings::new(findings) })
}
