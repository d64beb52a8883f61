//! Generates the manual's reference of the commands, and checks that the page is current.

use pintle_cli::Flag;

use super::PROGRAM;
use super::help::{usage, with_own_name};
use super::table::{Command, Runner, by_task, commands};

#[test]
fn the_reference_in_the_manual_is_generated_from_the_table() {
    let all = commands();
    let mut page = "\n| task | commands |\n|---|---|\n".to_owned();
    for (task, mut commands) in by_task(&all) {
        commands.dedup_by_key(|command| command.topic.path[0]);
        let link = |it: &Command| {
            format!("[{}](#{})", it.topic.path[0], heading(it, &all).replace(' ', "-"))
        };
        page += &format!(
            "| {task} | {} |\n",
            Vec::from_iter(commands.into_iter().map(link)).join(", ")
        );
    }
    page += "\n## Flags of commands for a cluster\n";
    page += &with_own_name(&flags(all[0].topic.global_flags));
    page += "\n## Flags of commands for files\n";
    page += &flags(pintle_utl::topics()[0].global_flags);
    for command in by_task(&all).flat_map(|(_, commands)| commands) {
        page += &format!("\n## {}\n\n{}", heading(command, &all), section(command));
    }
    pintle_testkit::check_generated_page("docs/reference/commands.md", "pintle", &page);
}

/// Returns the name of a command. If both tools have this name, it says which one is meant.
fn heading(command: &Command, all: &[Command]) -> String {
    let name = command.topic.full_name(PROGRAM);
    let namesakes =
        all.iter().filter(|it| it.topic.path == command.topic.path && !it.topic.is_group);
    match command.runner == Runner::Utl && namesakes.count() > 1 {
        true => format!("{name} for a stopped member"),
        false => name,
    }
}

fn section(Command { runner, topic }: &Command) -> String {
    let paragraph = |text: &str| match text.lines().any(|line| line.starts_with([' ', '\t'])) {
        true => format!("```text\n{text}\n```\n\n"),
        false if text.ends_with(['.', ':']) => format!("{}\n\n", escape(text)),
        false => format!("{}.\n\n", escape(text)),
    };
    let description: String = topic.long.trim_end().split("\n\n").map(paragraph).collect();
    // Empty lines between indented paragraphs belong to the example, as in that of `txn`.
    let description = description.replace("```\n\n```text\n", "\n");
    let (usage, examples) = (usage(PROGRAM, topic), topic.examples.join("\n"));
    let text =
        format!("`{usage}`\n\n{description}```text\n{examples}\n```\n{}", flags(topic.flags));
    match runner {
        Runner::Ctl => with_own_name(&text),
        Runner::Utl => with_own_name(&text) + "\nThis command works on files, without a cluster.\n",
        _ => text,
    }
}

fn flags(flags: &[Flag]) -> String {
    let columns = flags.iter().filter(|flag| !flag.usage.is_empty()).map(Flag::usage_columns);
    let row = |(name, help): (String, String)| {
        format!(
            "| `{}` | {} |\n",
            name.trim(),
            escape(&help).replace('|', "\\|").replace('\n', " ")
        )
    };
    let rows: String = columns.map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| flag | meaning |\n|---|---|\n{rows}") }
}

/// Keeps Markdown from taking `<key>` for a tag, and `*` for emphasis, outside of backticks.
fn escape(text: &str) -> String {
    let part = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    Vec::from_iter(text.split('`').enumerate().map(part)).join("`")
}
