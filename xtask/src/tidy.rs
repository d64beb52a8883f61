//! `cargo xtask tidy`: checks of rules that the compiler and clippy do not know.
//!
//! It only reads files, so it is fast enough to run after each save. A rule is a function that
//! checks a file and returns findings. A finding is printed as one line, `file:line: message`.

mod cycles;
mod exceptions;
mod files;
mod layers;
mod layout;
mod links;
mod mask;
mod source;

use std::fmt;
use std::path::Path;

use anyhow::bail;

use exceptions::Exceptions;

/// A violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) path: String,
    /// The line number, from 1.
    pub(crate) line: usize,
    pub(crate) message: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}: {}", self.path, self.line, self.message)
    }
}

pub(crate) fn run(root: &Path) -> anyhow::Result<()> {
    let files = files::text_files(root)?;
    let mut exceptions = Exceptions::read(root)?;
    let mut findings = Vec::new();
    for file in &files {
        source::check(file, &mut exceptions, &mut findings);
        layout::check(file, &mut findings);
    }
    layers::check(&files, &mut findings);
    cycles::check(&files, &mut findings);
    links::check(root, &files, &mut findings);
    exceptions.report_unneeded(&mut findings);
    findings.sort();
    for finding in &findings {
        eprintln!("{finding}");
    }
    match findings.len() {
        0 => Ok(()),
        count => bail!("tidy: {count} findings in {} files", files.len()),
    }
}
