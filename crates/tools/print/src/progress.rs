//! The progress of long commands.

use indicatif::{ProgressBar, ProgressStyle};

/// The unit that a command counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Bytes, shown as `12.50 MB`.
    Bytes,
    /// Keys, records or requests, shown as `12,500`.
    Items,
}

impl Unit {
    /// Returns the template of the line, with or without a total amount.
    fn template(self, has_total: bool) -> &'static str {
        match (self, has_total) {
            (Self::Bytes, true) => {
                "{prefix} [{bar:30}] {decimal_bytes} of {decimal_total_bytes}, \
                 {decimal_bytes_per_sec}, {eta} left{msg}"
            }
            (Self::Bytes, false) => "{prefix} {decimal_bytes}, {decimal_bytes_per_sec}{msg}",
            (Self::Items, true) => {
                "{prefix} [{bar:30}] {human_pos} of {human_len}, {eta} left{msg}"
            }
            (Self::Items, false) => "{prefix} {human_pos}{msg}",
        }
    }
}

/// A line on standard error that shows the progress of a command, if that is a terminal. Otherwise
/// nothing is printed. The line disappears when this is dropped.
///
/// ```
/// use pintle_print::progress::{Progress, Unit};
///
/// let progress = Progress::new("Copying", Unit::Bytes, Some(2_000));
/// progress.add(1_000);
/// progress.set_note("3 files");
/// progress.hide_during(|| eprintln!("a log line"));
/// ```
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Shows a line that begins with `action`. `total` is the expected amount, if it is known.
    pub fn new(action: &'static str, unit: Unit, total: Option<u64>) -> Progress {
        let bar = match total {
            Some(total) => ProgressBar::new(total),
            None => ProgressBar::no_length(),
        };
        let style = ProgressStyle::with_template(unit.template(total.is_some()));
        let style = style.unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("=> ");
        Progress { bar: bar.with_style(style).with_prefix(action) }
    }

    /// Adds to the amount that is done.
    pub fn add(&self, amount: u64) {
        self.bar.inc(amount);
    }

    /// Sets the expected amount.
    pub fn set_total(&self, total: u64) {
        self.bar.set_length(total);
    }

    /// Sets the amount that is done.
    pub fn set(&self, amount: u64) {
        self.bar.set_position(amount);
    }

    /// Shows a text at the end of the line, for example `5 revisions behind`.
    pub fn set_note(&self, note: &str) {
        self.bar.set_message(format!(", {note}"));
    }

    /// Hides the line while `write` writes to the terminal.
    pub fn hide_during<T>(&self, write: impl FnOnce() -> T) -> T {
        self.bar.suspend(write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_templates_are_valid() {
        for unit in [Unit::Bytes, Unit::Items] {
            for has_total in [false, true] {
                assert!(ProgressStyle::with_template(unit.template(has_total)).is_ok());
            }
        }
    }
}
