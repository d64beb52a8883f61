//! Commands that start a service, with their usage texts. [`crate::program`] parses their flags.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::flag::{Flag, Flags, UsageError};
use crate::os_text::split_flag;
use crate::program::{HELP, Topic, flag_lines};

/// A command in a group of commands, such as `start` in `etcd gateway start`.
#[derive(Debug)]
pub struct Command {
    /// The name of the group: `gateway`.
    pub group: &'static str,
    /// The name of the command: `start`.
    pub name: &'static str,
    /// A description of one line.
    pub short: &'static str,
    /// The flags, sorted by name.
    pub flags: &'static [Flag],
}

/// Returns the name that the program was called by, without its path: `etcd` or `pintle`.
pub fn program_name() -> String {
    let path = std::env::args_os().next().map(PathBuf::from);
    let name = path.as_deref().and_then(Path::file_name).map(|name| name.display().to_string());
    name.unwrap_or_else(|| "pintle".to_owned())
}

impl Command {
    /// Parses the arguments after the group's name. If the command cannot run with them, prints
    /// the help text or the error and returns the exit code.
    pub fn parse_or_print(&self, arguments: &[OsString]) -> Result<Flags, ExitCode> {
        let program = program_name();
        let Some(arguments) = self.own_arguments(arguments) else {
            print(&self.group_usage(&program));
            return Err(ExitCode::SUCCESS);
        };
        match self.parse(&arguments) {
            Ok(Some(flags)) => Ok(flags),
            Ok(None) => {
                print(&format!("{}\n\n{}", self.short, self.usage(&program)));
                Err(ExitCode::SUCCESS)
            }
            Err(error) => {
                eprint!("Error: {error}\n{}", self.usage(&program));
                Err(ExitCode::FAILURE)
            }
        }
    }

    /// Returns the usage text of the group.
    fn group_usage(&self, program: &str) -> String {
        let Self { group, name, short, .. } = self;
        format!(
            "Usage:\n  {program} {group} [command]\n\n\
             Available Commands:\n  {name:11} {short}\n\n\
             Flags:\n  -h, --help   explain this command\n\n\
             See \"{program} {group} [command] --help\" for its flags.\n"
        )
    }

    /// Returns the usage text of the command.
    fn usage(&self, program: &str) -> String {
        let Self { group, name, .. } = self;
        let flags = flag_lines(self.flags.iter().chain([&HELP]));
        format!("Usage:\n  {program} {group} {name} [flags]\n\nFlags:\n{flags}")
    }

    /// Parses the command's flags, and ignores other arguments. Returns `None` for `--help`.
    pub fn parse(&self, arguments: &[OsString]) -> Result<Option<Flags>, UsageError> {
        let topic = Topic { flags: self.flags, ..Topic::default() };
        Ok(topic.parse_flags(self.group, arguments)?.map(|arguments| arguments.flags))
    }

    /// Returns the arguments without the command's name, or `None` if they name another command or
    /// none. Flags may precede the name. They are not known at this point, so one without `=` takes
    /// the next argument as its value.
    fn own_arguments(&self, arguments: &[OsString]) -> Option<Vec<OsString>> {
        let mut words = arguments.iter().enumerate();
        while let Some((at, argument)) = words.next() {
            if argument == "--" {
                return None;
            }
            let (word, value) = split_flag(argument);
            let takes_next = match word.strip_prefix("--") {
                Some(flag) => flag != HELP.name && value.is_none(),
                None => argument != "-h" && word.starts_with('-') && argument.len() == 2,
            };
            if takes_next {
                words.next();
            } else if !word.starts_with('-') {
                let rest = arguments.iter().take(at).chain(arguments.iter().skip(at + 1));
                return (argument == OsStr::new(self.name)).then(|| rest.cloned().collect());
            }
        }
        None
    }
}

#[expect(clippy::print_stdout, reason = "the user has asked for help")]
fn print(text: &str) {
    print!("{text}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FlagKind, flag};

    static COMMAND: Command = Command {
        group: "gateway",
        name: "start",
        short: "start the gateway",
        flags: &[
            flag("endpoints", FlagKind::List, "127.0.0.1:2379", "comma separated endpoints"),
            flag("insecure-discovery", FlagKind::Bool, "", "also use records without TLS"),
            flag("listen-addr", FlagKind::Text, "127.0.0.1:23790", "listen address"),
            flag("retry-delay", FlagKind::Duration, "1m0s", "delay before a retry"),
        ],
    };

    fn words(text: &str) -> Vec<OsString> {
        text.split_whitespace().map(OsString::from).collect()
    }

    #[test]
    fn flags_may_precede_the_commands_name() {
        let own_arguments = |text: &str| {
            let rest = COMMAND.own_arguments(&words(text))?;
            Some(rest.join(OsStr::new(" ")).into_string().expect("valid UTF-8"))
        };
        for (text, expected) in [
            ("start --endpoints a:1", "--endpoints a:1"),
            ("--endpoints=a:1 start x", "--endpoints=a:1 x"),
            ("--endpoints a:1 start -h", "--endpoints a:1 -h"),
            ("-h start", "-h"),
        ] {
            assert_eq!(own_arguments(text).as_deref(), Some(expected));
        }
        for text in ["", "stop", "--endpoints start", "-- start", "-x start", "help start"] {
            assert_eq!(own_arguments(text), None, "{text}");
        }
    }

    #[test]
    fn the_usage_lists_all_flags_in_columns() {
        assert_eq!(
            COMMAND.usage("etcd"),
            "Usage:\n  etcd gateway start [flags]\n\nFlags:\n\
             \x20     --endpoints strings      comma separated endpoints \
             (default [127.0.0.1:2379])\n\
             \x20 -h, --help                   explain this command\n\
             \x20     --insecure-discovery     also use records without TLS\n\
             \x20     --listen-addr string     listen address (default \"127.0.0.1:23790\")\n\
             \x20     --retry-delay duration   delay before a retry (default 1m0s)\n"
        );
        let group = COMMAND.group_usage("etcd");
        assert!(group.contains("\n  start       start the gateway\n"), "{group}");
    }
}
