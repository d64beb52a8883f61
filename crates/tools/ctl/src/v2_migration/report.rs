//! The output of a migration: progress, results, and errors with the flags that resolve them.

use pintle_mirror::v2::{Comparison, Failure, Preview, Report, count, examples};
use pintle_print::progress::{Progress, Unit};

use crate::Error;

/// A progress bar and messages on standard error.
#[derive(Debug)]
struct Output(Progress);

/// Starts the output of an attempt.
pub(crate) fn new_report() -> Box<dyn Report> {
    Box::new(Output(Progress::new("Copying", Unit::Items, None)))
}

impl Report for Output {
    fn line(&self, text: &str) {
        self.0.hide_during(|| eprintln!("{text}"));
    }

    fn set_written(&self, count: u64) {
        self.0.set(count);
    }

    fn set_compared(&self, done: usize, total: usize) {
        self.0.set_note(&format!("{done} of {total} keys compared"));
    }
}

/// Returns the output of `--dry-run`.
pub(super) fn format_preview(preview: &Preview) -> String {
    let Preview { directory, files_with_ttl, size_bytes, .. } = preview;
    [
        format!(
            "{directory}: {}, {files_with_ttl} of them with a TTL, {size_bytes} bytes of values\n",
            count(preview.files)
        ),
        list("to write", &preview.write),
        list("to delete", &preview.delete),
        list("written by others, would stay as they are", &preview.foreign),
        list("empty directories, not copied", &preview.empty_directories),
    ]
    .concat()
}

/// Returns the output at the end of a migration.
pub(crate) fn format_comparison(comparison: &Comparison) -> String {
    let result = match comparison.is_equal() {
        true => "The migration is complete.\n",
        false if !comparison.hidden.is_empty() => {
            "The migration is not complete. Copy the hidden keys by their names, or run it again \
             with --skip-hidden.\n"
        }
        false => "The migration is not complete. Delete these v2 or v3 keys, and run it again.\n",
    };
    [
        format!("equal: {}\n", comparison.equal),
        list("missing", &comparison.missing),
        list("different, written by others", &comparison.different),
        list("only in v3, written by others", &comparison.others),
        list("hidden, not copied", &comparison.hidden),
        result.to_owned(),
    ]
    .concat()
}

/// Returns a line with the number of names and examples; empty if there are none.
fn list(what: &str, names: &[String]) -> String {
    if names.is_empty() {
        return String::new();
    }
    format!("{what}: {} ({})\n", names.len(), examples(names))
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::failed(match &failure {
            Failure::Diverged(_) => format!(
                "{failure}. Save them, or run the command once with --resync to overwrite and \
                 delete them"
            ),
            Failure::Finished(records) => format!(
                "the migration to this --dest-prefix is already complete, and its keys belong to \
                 the v3 clients; to repeat it, delete them and all keys below {records}"
            ),
            Failure::OtherSource { stored, ours, records } => format!(
                "the keys below --dest-prefix are copies of {stored}, not of {ours}; use another \
                 prefix, or delete them and all keys below {records}"
            ),
            _ => failure.to_string(),
        })
    }
}
