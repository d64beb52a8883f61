//! Help and usage texts in the layout of Go's library cobra.

use super::{Command, HELP, HELP_COMMAND, Path, Program};
use crate::flag::Flag;

/// The least width of the column with the names of commands.
const MIN_NAME_WIDTH: usize = 11;

impl<R: 'static> Program<R> {
    /// Returns the help text of a command.
    pub(super) fn help(&'static self, path: &Path<R>) -> String {
        let command = path.last().copied().unwrap_or(&self.root);
        let mut text = String::new();
        if self.shows_description {
            let long = if command.long.is_empty() { command.short } else { command.long };
            text.push_str(&format!("{}\n\n", long.trim_end()));
        }
        text.push_str(&self.usage(path));
        if !self.help_footer.is_empty() {
            text.push_str(&format!("{}\n", self.help_footer));
        }
        text
    }

    /// Returns the usage text of a command.
    pub(super) fn usage(&'static self, path: &Path<R>) -> String {
        let command = path.last().copied().unwrap_or(&self.root);
        let names: Vec<_> = path.iter().map(|command| command.name()).collect();
        let full_name = names.join(" ");
        let mut text = "Usage:".to_owned();
        if command.run.is_some() || command.name() == HELP_COMMAND {
            text.push_str(&format!("\n  {}", usage_line(command, &names)));
        }
        if !command.commands.is_empty() {
            text.push_str(&format!("\n  {full_name} [command]"));
        }
        text.push_str(&self.example_section(command, &full_name));
        text.push_str(&self.command_lists(command));
        text.push_str(&self.flag_lists(path, command));
        if !command.commands.is_empty() {
            text.push_str(&format!("\n\nSee \"{full_name} [command] --help\" for its flags."));
        }
        text.push('\n');
        text
    }

    /// Returns the list of global flags.
    pub fn global_flag_list(&self) -> String {
        flag_lines(self.global_flags.iter())
    }

    fn command_lists(&self, command: &Command<R>) -> String {
        let mut commands: Vec<_> = command.listed_commands().collect();
        if commands.is_empty() {
            return String::new();
        }
        commands.sort_by_key(|command| command.name());
        let width = commands.iter().map(|command| command.name().len()).max().unwrap_or_default();
        let width = width.max(MIN_NAME_WIDTH);
        let is_root = std::ptr::eq(command, &self.root);
        let groups = match is_root && !self.groups.is_empty() {
            true => self.groups,
            false => &["Available Commands:"],
        };
        let mut text = String::new();
        for group in groups {
            text.push_str(&format!("\n\n{group}"));
            let in_group = |command: &&&Command<R>| command.group == *group || groups.len() == 1;
            for Command { usage, short, .. } in commands.iter().filter(in_group) {
                let name = usage.split(' ').next().unwrap_or_default();
                text.push_str(&format!("\n  {name:width$} {short}"));
            }
        }
        text
    }

    /// Returns the lists of flags. Those that the command above has too are inherited from it.
    fn flag_lists(&self, path: &Path<R>, command: &Command<R>) -> String {
        let is_root = std::ptr::eq(command, &self.root);
        let columns = |flag: &'static Flag| (flag.name, flag.usage_columns());
        let above = path.iter().rev().nth(1).map_or(&[][..], |above| above.flags);
        let is_inherited = |flag: &&Flag| above.iter().any(|other| other.name == flag.name);
        let listed = command.flags.iter().filter(|flag| !flag.usage.is_empty());
        let (inherited, own): (Vec<_>, Vec<_>) = listed.partition(is_inherited);
        let mut inherited: Vec<_> = inherited.into_iter().map(columns).collect();
        let mut own: Vec<_> = own.into_iter().map(columns).collect();
        if !is_root || self.shows_global_flags {
            own.push((HELP.name, ("  -h, --help".to_owned(), HELP.usage.to_owned())));
        }
        let global = self.global_flags.iter().map(columns);
        let mut text = String::new();
        match (self.shows_global_flags, is_root) {
            (true, true) => own.extend(global),
            (true, false) => inherited.extend(global),
            (false, _) => {}
        }
        for (title, flags) in [("Flags", own), ("Global Flags", inherited)] {
            if !flags.is_empty() {
                text.push_str(&format!("\n\n{title}:\n{}", flag_list(flags).trim_end()));
            }
        }
        text
    }
}

/// Returns the usage line with the names of the commands above.
fn usage_line<R: 'static>(command: &Command<R>, names: &[&str]) -> String {
    let above = names.len().saturating_sub(1);
    let above = names.get(..above).unwrap_or_default().join(" ");
    let line = format!("{above} {}", command.usage);
    // Commands with a fixed list of arguments have no flags of their own.
    let is_complete = line.contains("[flags]") || !command.valid_arguments.is_empty();
    let flags = if is_complete { "" } else { " [flags]" };
    format!("{}{flags}", line.trim_start())
}

/// Returns a line for each flag that has a description.
pub fn flag_lines<'a>(flags: impl Iterator<Item = &'a Flag>) -> String {
    let listed = flags.filter(|flag| !flag.usage.is_empty());
    flag_list(listed.map(|flag| (flag.name, flag.usage_columns())).collect())
}

/// The name of a flag and its two columns.
type Row = (&'static str, (String, String));

fn flag_list(mut rows: Vec<Row>) -> String {
    rows.sort_by_key(|(name, _)| *name);
    let width = rows.iter().map(|(_, (left, _))| left.len()).max().unwrap_or_default();
    let lines = rows.iter().map(|(_, (left, right))| format!("{left:width$}   {right}\n"));
    lines.collect()
}
