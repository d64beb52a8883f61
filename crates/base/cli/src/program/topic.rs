//! Descriptions of commands without their code, for completion, man pages and a common help.

use super::{Command, Program};
use crate::flag::Flag;

/// The description of a program, of a command, or of a group of commands.
#[derive(Debug, Clone, Default)]
pub struct Topic {
    /// The names after that of the program, such as `lease` and `grant`.
    pub path: Vec<&'static str>,
    /// The usage line after the names, such as `<ttl>`.
    pub arguments: &'static str,
    /// A description of one line.
    pub short: &'static str,
    /// The whole description.
    pub long: &'static str,
    /// The command's own flags.
    pub flags: &'static [Flag],
    /// The flags that all commands of its program have.
    pub global_flags: &'static [Flag],
    /// The valid values if the command takes exactly one argument.
    pub valid_arguments: &'static [&'static str],
    /// Command lines, which may end with a comment.
    pub examples: Vec<&'static str>,
    /// Whether it only has further commands.
    pub is_group: bool,
    /// Whether unknown flags with two dashes are words.
    pub passes_flags_on: bool,
}

impl Topic {
    /// Returns the last name, if this is a command directly below `path`.
    pub fn name_below(&self, path: &[&str]) -> Option<&'static str> {
        self.path.split_last().filter(|(_, above)| *above == path).map(|(name, _)| *name)
    }

    /// Returns the name with that of the program, such as `etcdctl lease grant`.
    pub fn full_name(&self, program: &str) -> String {
        [&[program], &self.path[..]].concat().join(" ")
    }
}

impl<R: 'static> Program<R> {
    /// Returns the program itself and all commands that the help lists, sorted by path.
    pub fn topics(&'static self) -> Vec<Topic> {
        let (mut topics, mut open) = (Vec::new(), vec![(Vec::new(), &self.root)]);
        while let Some((path, command)) = open.pop() {
            open.extend(
                command.listed_commands().map(|it| ([&path[..], &[it.name()]].concat(), it)),
            );
            let mut topic = self.topic(path, command);
            topic.examples = self.examples_of(&topic.full_name(self.root.name())).collect();
            topics.push(topic);
        }
        topics.sort_by(|one, other| one.path.cmp(&other.path));
        topics
    }

    /// Describes a command, without its examples.
    pub(super) fn topic(&self, path: Vec<&'static str>, command: &Command<R>) -> Topic {
        Topic {
            path,
            arguments: command.usage.split_once(' ').unwrap_or_default().1,
            short: command.short,
            long: if command.long.is_empty() { command.short } else { command.long },
            flags: command.flags,
            global_flags: self.global_flags,
            valid_arguments: command.valid_arguments,
            examples: Vec::new(),
            is_group: command.run.is_none() && !command.commands.is_empty(),
            passes_flags_on: command.passes_flags_on,
        }
    }
}
