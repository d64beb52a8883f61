//! The command `v2-migration start`.

use std::ffi::OsString;
use std::io::{Write as _, stdout};
use std::process::ExitCode;

use cli::Flags;

use super::copier::preview;
use super::flags::{self, COMMAND};
use super::names::{count, list};
use super::source::SourceTree;
use super::{Failure, Migration};

/// Runs `pintle v2-migration`. `arguments` are those after the command's name.
pub fn start(arguments: &[OsString]) -> ExitCode {
    let flags = match COMMAND.parse_or_print(arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(run(&flags)),
        Err(error) => Err(Failure::Refused(error.to_string())),
    };
    result.unwrap_or_else(|error| {
        eprintln!("Error: {error}");
        ExitCode::FAILURE
    })
}

async fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let source = flags::source_client(flags)?;
    let target = flags::target_options(flags)?;
    let migration = Migration::new(
        source,
        flags.text("prefix"),
        target,
        flags.text("dest-prefix"),
        flags.bool("resync"),
    );
    if flags.bool("dry-run") {
        print(&dry_run(&migration).await?);
        return Ok(ExitCode::SUCCESS);
    }
    if flags.bool("finish") {
        let quiet_time = flags.duration("quiet-time").to_std();
        let comparison = migration.finish(quiet_time, flags.bool("skip-hidden")).await?;
        print(&comparison.to_string());
        return Ok(if comparison.is_equal() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    match migration.follow().await? {}
}

/// Returns what a migration would do.
async fn dry_run(migration: &Migration) -> Result<String, Failure> {
    let source = &migration.source;
    let tree = source.read().await?;
    let SourceTree { files, empty_directories, .. } = &tree;
    let bytes: usize = files.values().map(|file| file.value.len()).sum();
    let with_ttl = files.values().filter(|file| file.ttl.is_some()).count();
    let preview = preview(&tree, &mut migration.target()?).await?;
    Ok([
        format!(
            "{}: {}, {with_ttl} of them with a TTL, {bytes} bytes of values\n",
            source.directory(),
            count(files.len())
        ),
        list("to write", &preview.write),
        list("to delete", &preview.delete),
        list("written by others, would stay as they are", &preview.foreign),
        list("empty directories, not copied", empty_directories),
    ]
    .concat())
}

fn print(text: &str) {
    // Without a reader there is nobody to tell that it has gone.
    let _ = stdout().write_all(text.as_bytes());
}
