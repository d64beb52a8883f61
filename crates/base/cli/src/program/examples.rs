//! Examples in the help.
//!
//! A program has them in one text. The examples of a command follow its name; each may end with a
//! comment:
//!
//! ```text
//! etcdctl lease grant
//!   etcdctl lease grant 30  # ends after 30 seconds, unless it is renewed
//! ```

use std::ffi::OsString;

use super::{Command, Path, Program, Request};

/// Examples with longer commands do not move the comments of the others.
const MAX_WIDTH: usize = 60;

impl<R: 'static> Program<R> {
    /// Returns the section of the help text. For a command with further ones, it has the first
    /// example of each of them.
    pub(super) fn example_section(&self, command: &Command<R>, full_name: &str) -> String {
        let mut examples: Vec<_> = self.examples_of(full_name).collect();
        if examples.is_empty() {
            let mut names: Vec<_> = command.listed_commands().map(Command::name).collect();
            names.sort_unstable();
            let first = |name| self.examples_of(&format!("{full_name} {name}")).next();
            examples = names.into_iter().filter_map(first).collect();
        }
        if examples.is_empty() {
            return String::new();
        }
        format!("\n\nExamples:{}", example_lines(&examples))
    }

    pub(super) fn examples_of(
        &self,
        full_name: &str,
    ) -> impl Iterator<Item = &'static str> + use<R> {
        let mut lines = self.examples.lines();
        lines.find(|line| *line == full_name);
        lines.take_while(|line| line.starts_with(' ')).map(str::trim)
    }

    /// Parses all examples, for a test of the program. Returns a line for each that is not valid,
    /// and for each command without examples.
    pub fn check_examples(&'static self) -> Vec<String> {
        let mut problems = Vec::new();
        let mut title = "";
        for line in self.examples.lines().filter(|line| !line.is_empty()) {
            if !line.starts_with(' ') {
                title = line;
                if self.examples.lines().filter(|other| *other == title).count() > 1 {
                    problems.push(format!("{title} is there twice"));
                }
            } else if let Err(problem) = self.check_example(title, line) {
                problems.push(format!("{line}: {problem}"));
            }
        }
        for topic in self.topics() {
            let words = topic.path.iter().copied().chain(["--help"]).map(OsString::from);
            let help = self.parse(&words.collect::<Vec<_>>());
            if !matches!(help, Request::Help(text) if text.contains("\n\nExamples:\n")) {
                problems.push(format!("{} has no examples", topic.full_name(self.root.name())));
            }
        }
        problems
    }

    /// Checks that an example is valid, and calls the command in the title.
    fn check_example(&'static self, title: &str, line: &str) -> Result<(), String> {
        let words = shell_words(split_comment(line).0);
        let is_program = |word: &String| word == self.root.name();
        let start = words.iter().position(is_program).ok_or("does not call the program")?;
        let is_end = |word: &&String| !["|", "<", ">", "&"].contains(&word.as_str());
        let arguments: Vec<_> =
            words.iter().skip(start + 1).take_while(is_end).map(OsString::from).collect();
        let (path, rest) = self.find(&arguments)?;
        let path: &Path<R> = &path;
        let names: Vec<_> = path.iter().map(|command| command.name()).collect();
        if names.join(" ") != title && title != self.root.name() {
            return Err(format!("is an example of {}", names.join(" ")));
        }
        let command = path.last().copied().unwrap_or(&self.root);
        self.parse_flags(command, &rest).map(drop).map_err(|error| error.to_string())
    }
}

/// Returns examples with aligned comments, each after a line break.
pub fn example_lines(examples: &[impl AsRef<str>]) -> String {
    let columns: Vec<_> = examples.iter().map(|example| split_comment(example.as_ref())).collect();
    let widths = columns.iter().map(|(line, _)| line.len()).filter(|width| *width <= MAX_WIDTH);
    let width = widths.max().unwrap_or_default();
    let lines = columns.iter().map(|(line, comment)| format!("\n  {line:width$}  {comment}"));
    lines.map(|line| line.trim_end().to_owned()).collect()
}

/// Splits an example into command and comment.
fn split_comment(example: &str) -> (&str, &str) {
    let start = example.find(" # ").unwrap_or(example.len());
    let (line, comment) = example.split_at(start);
    (line.trim_end(), comment.trim_start())
}

/// Splits a command line as a shell does, without variables and escapes.
pub fn shell_words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in line.chars() {
        match quote {
            Some(end) if c == end => quote = None,
            None if c == '"' || c == '\'' => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}
