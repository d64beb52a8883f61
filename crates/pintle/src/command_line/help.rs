//! The texts of `pintle help`.

use std::ffi::OsString;

use pintle_cli::program::{Topic, example_lines, flag_lines};
use pintle_config::options::help::{flag_list, flags_about};

use super::find::Call;
use super::table::{Command, Runner, TASKS};
use super::{PROGRAM, output_flags};

/// The flags of all commands that the help of each one lists.
const COMMON_FLAGS: [&str; 4] = ["endpoints", "user", "write-out", "timeout"];

pub(super) const ABOUT_OPTIONS: &str = "\
Each option of a member can be a flag (--data-dir), a variable (ETCD_DATA_DIR), or a key
of the YAML file that --config-file names (data-dir). The file replaces all flags and
variables. With --check-config, pintle only checks the options and prints their values.
";

const MORE_HELP: &str = "
More help:
  pintle help COMMAND          flags and examples of a command
  pintle help options [WORD]   options of a member: all, or those about backup, cert, log, ...
  pintle options               flags with which commands reach a cluster
";

/// Returns the help for the arguments after `help`, or `None` if `ctl` or `utl` has to give it.
pub(super) fn answer(all: &[Command], arguments: &[OsString]) -> Result<Option<String>, String> {
    let call = Call::find(all, arguments);
    match (&call.path[..], call.rest.first()) {
        (["ctl" | "utl"], _) => Ok(None),
        (["options"], None) => Ok(Some(format!("{ABOUT_OPTIONS}{}", flag_list()))),
        (["options"], Some(word)) => match flags_about(word.to_string_lossy().trim_matches('-')) {
            list if list.is_empty() => {
                Err(format!("no option is about {}", pintle_goformat::quoted(word)))
            }
            list => Ok(Some(format!("{ABOUT_OPTIONS}{list}"))),
        },
        _ => {
            if call.commands.iter().all(|it| it.topic.is_group) {
                call.refuse_word(all)?;
            }
            Ok(Some(of_call(all, &call)))
        }
    }
}

/// Returns the help of the commands with one path.
pub(super) fn of_call(all: &[Command], call: &Call<'_>) -> String {
    if call.path.is_empty() {
        return overview(all);
    }
    let single = call.commands.iter().filter(|it| !it.topic.is_group).map(|it| of_command(it));
    let group = call.commands.iter().rfind(|it| it.topic.is_group);
    let texts: Vec<_> = single.chain(group.map(|it| of_group(all, &it.topic))).collect();
    texts.join("\n")
}

fn overview(all: &[Command]) -> String {
    let root = &all[0].topic;
    let mut text = format!(
        "{}\n\nUsage:\n  pintle [options]         runs a member\n  \
         pintle COMMAND [flags]   works with a cluster, or with its files\n\nExamples:{}\n",
        root.short,
        example_lines(&root.examples)
    );
    for (task, described, others) in TASKS {
        text += &format!("\n{task}:\n");
        let commands =
            described.iter().filter_map(|name| all.iter().rfind(|it| it.topic.path == [*name]));
        text.extend(commands.map(|it| command_line(&it.topic)));
        if !others.is_empty() {
            text += &format!("  Also: {}\n", others.join(", "));
        }
    }
    text + MORE_HELP
}

fn command_line(topic: &Topic) -> String {
    format!("  {:11}  {}\n", topic.path.last().unwrap_or(&PROGRAM), topic.short)
}

fn of_group(all: &[Command], group: &Topic) -> String {
    let below = all.iter().map(|it| &it.topic).filter(|it| it.name_below(&group.path).is_some());
    let examples = below.clone().filter_map(|it| it.examples.first());
    let examples: Vec<_> = examples.map(|it| with_own_name(it)).collect();
    format!(
        "{}\n\nUsage:\n  {} COMMAND\n\nCommands:\n{}\nExamples:{}\n\nSee \"{} COMMAND\".\n",
        with_own_name(group.long.trim_end()),
        group.full_name(PROGRAM),
        below.map(command_line).collect::<String>(),
        example_lines(&examples),
        group.full_name("pintle help"),
    )
}

fn of_command(Command { runner, topic }: &Command) -> String {
    let examples: Vec<_> = topic.examples.iter().map(|it| with_own_name(it)).collect();
    let mut text = format!(
        "{}\n\nUsage:\n  {}\n\nExamples:{}\n",
        topic.long.trim_end(),
        usage(PROGRAM, topic),
        example_lines(&examples)
    );
    let common = topic.global_flags.iter().filter(|flag| COMMON_FLAGS.contains(&flag.name));
    let lists = [("Flags", flag_lines(topic.flags.iter())), ("Common flags", flag_lines(common))];
    for (title, lines) in lists.iter().filter(|(_, lines)| !lines.is_empty()) {
        text += &format!("\n{title}:\n{lines}");
    }
    if let Some(formats) = output_flags::formats_of(topic) {
        text = text.replace("simple, table, json, fields or protobuf", &formats.all.join(" or "));
    }
    match runner {
        Runner::Ctl => with_own_name(&text) + "See \"pintle options\" for TLS and time limits.\n",
        Runner::Utl => with_own_name(&text),
        _ => text,
    }
}

pub(super) fn usage(program: &str, topic: &Topic) -> String {
    format!("{} {}", topic.full_name(program), topic.arguments).trim_end().to_owned()
}

/// Returns a text of `ctl` or `utl` in which commands begin with `pintle`.
pub(super) fn with_own_name(text: &str) -> String {
    text.replace("etcdctl ", "pintle ").replace("etcdutl ", "pintle ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::table::commands;

    #[test]
    fn the_overview_names_each_command_once_and_fits_on_two_screens() {
        let all = commands();
        let mut names: Vec<_> = all.iter().filter_map(|it| it.topic.name_below(&[])).collect();
        names.dedup();
        let mut listed = TASKS.map(|(_, described, others)| [described, others].concat()).concat();
        listed.sort_unstable();
        assert_eq!(listed, names);
        let text = overview(&all);
        assert!(text.lines().count() <= 60 && text.lines().all(|it| it.len() <= 100), "{text}");
    }

    #[test]
    fn each_command_has_an_example_that_leads_to_it() {
        let all = commands();
        for command in all.iter().filter(|it| !it.topic.is_group) {
            let example = with_own_name(command.topic.examples[0]);
            let line = example.split_once("pintle ").unwrap().1.split(" #").next().unwrap();
            let arguments: Vec<_> = line.split_whitespace().map(OsString::from).collect();
            let found = Call::find(&all, &arguments).choose(&all).unwrap();
            assert!(std::ptr::eq(found, command), "{example}");
        }
    }
}
