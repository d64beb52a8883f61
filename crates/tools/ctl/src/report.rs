//! Output that is no reply of a server, as text or as JSON.

use pintle_cli::{Flag, FlagKind, flag};

use crate::{Context, Error};

/// The flag of commands that lack the global ones.
pub const WRITE_OUT: Flag = flag("write-out", FlagKind::Text, "simple", "print as simple or json")
    .letter('w')
    .values(&["simple", "json"]);

/// The two forms of a command's output.
#[derive(Debug)]
pub(crate) struct Report {
    /// Whole lines.
    pub(crate) text: String,
    pub(crate) json: serde_json::Value,
}

impl Report {
    /// Prints the form that `--write-out` selects, at once.
    pub(crate) fn print(&self, context: &mut Context) -> Result<(), Error> {
        match context.flags().text(WRITE_OUT.name) {
            "json" => context.write_line(&self.json)?,
            _ => context.write(self.text.as_bytes())?,
        }
        context.flush()
    }
}
