//! The command `v2-migration start`.

mod flags;
pub(crate) mod report;

use std::ffi::OsString;
use std::io::{Write as _, stdout};
use std::process::ExitCode;

use pintle_cli::Flags;
use pintle_mirror::v2::Migration;

pub use self::flags::COMMAND;
use self::report::{format_comparison, format_preview, new_report};
use crate::Error;

/// Runs `pintle v2-migration`. `arguments` are those after the command's name.
pub fn start(arguments: &[OsString]) -> ExitCode {
    let flags = match COMMAND.parse_or_print(arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(run(&flags)),
        Err(error) => Err(Error::failed(error.to_string())),
    };
    result.unwrap_or_else(|error| {
        eprintln!("Error: {error}");
        ExitCode::FAILURE
    })
}

async fn run(flags: &Flags) -> Result<ExitCode, Error> {
    let source = flags::source_client(flags)?;
    let target = flags::target_options(flags)?;
    let migration = Migration::new(
        source,
        flags.text("prefix"),
        target,
        flags.text("dest-prefix"),
        flags.bool("resync"),
        new_report,
    );
    if flags.bool("dry-run") {
        print(&format_preview(&migration.preview().await?));
        return Ok(ExitCode::SUCCESS);
    }
    if flags.bool("finish") {
        let quiet_time = flags.duration("quiet-time").to_std();
        let comparison = migration.finish(quiet_time, flags.bool("skip-hidden")).await?;
        print(&format_comparison(&comparison));
        return Ok(if comparison.is_equal() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    match migration.follow().await? {}
}

fn print(text: &str) {
    // Without a reader there is nobody to tell that it has gone.
    let _ = stdout().write_all(text.as_bytes());
}
