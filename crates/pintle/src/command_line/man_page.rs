//! Man pages in the format of roff.

use pintle_cli::Flag;
use pintle_cli::program::Topic;
use pintle_config::options::help::sections;

use super::PROGRAM;
use super::help::{ABOUT_OPTIONS, usage, with_own_name};
use super::table::{Command, Runner, by_task};

const END: &str = ".SH FILES\n/usr/share/doc/pintle/docs/README.md\n\
                   .SH SEE ALSO\n.BR pintle (1),\n.BR pintle\\-ctl (1),\n.BR pintle\\-utl (1)\n";

/// Returns the page of `pintle`, `etcdctl` or `etcdutl`.
pub(super) fn text(program: &str, all: &[Command]) -> String {
    let topics = match program {
        "etcdctl" => pintle_ctl::topics(),
        "etcdutl" => pintle_utl::topics(),
        _ => return own_page(all),
    };
    let commands: String = topics.iter().map(|topic| command(program, topic)).collect();
    let (start, flags) = (start(program, &topics[0]), flags(topics[0].global_flags));
    format!("{start}.SH COMMANDS\n{commands}.SH FLAGS OF ALL COMMANDS\n{flags}{END}")
}

fn own_page(all: &[Command]) -> String {
    let mut page = start(PROGRAM, &all[0].topic);
    for (task, commands) in by_task(all) {
        page += &format!(".SH {}\n", task.to_uppercase());
        for Command { runner, topic } in commands {
            let text = command(PROGRAM, topic);
            let is_of_tool = matches!(runner, Runner::Ctl | Runner::Utl);
            page += &if is_of_tool { with_own_name(&text) } else { text };
        }
    }
    page += ".SH FLAGS OF COMMANDS FOR A CLUSTER\n";
    page += &with_own_name(&flags(all[0].topic.global_flags));
    page += ".SH FLAGS OF COMMANDS FOR FILES\n";
    page += &flags(pintle_utl::topics()[0].global_flags);
    page += ".SH OPTIONS OF A MEMBER\nWithout a command, pintle runs a member.\n";
    page += &paragraphs(ABOUT_OPTIONS);
    for (heading, rows) in sections() {
        page += &format!(".SS {}\n", escape(heading));
        for row in rows {
            let mut help = Vec::from_iter(row.help()).join(" ");
            if !row.default.is_empty() {
                help += &format!(" Default: {}", row.default);
            }
            page += &item(&format!("--{}", row.name), &help);
        }
    }
    page + END
}

fn start(program: &str, root: &Topic) -> String {
    format!(
        ".TH {} 1 \"\" \"pintle {}\"\n.ad l\n.nh\n.SH NAME\n{program} \\- {}\n\
         .SH SYNOPSIS\n.B {program}\n.RI [ command ]\n.RI [ flags ]\n.SH EXAMPLES\n{}",
        program.to_uppercase(),
        pintle_server::version::PINTLE,
        root.short,
        verbatim(&root.examples.join("\n")),
    )
}

fn command(program: &str, topic: &Topic) -> String {
    if topic.is_group {
        return String::new();
    }
    let (usage, examples) = (escape(&usage(program, topic)), verbatim(&topic.examples.join("\n")));
    format!(".SS {usage}\n{}.PP\n{examples}{}", paragraphs(topic.long), flags(topic.flags))
}

fn flags(flags: &[Flag]) -> String {
    let columns = flags.iter().filter(|flag| !flag.usage.is_empty()).map(Flag::usage_columns);
    columns.map(|(name, help)| item(name.trim(), &help)).collect()
}

fn item(name: &str, help: &str) -> String {
    format!(".TP\n\\fB{}\\fR\n{}\n", escape(name), escape(help))
}

/// Formats a text of which only the paragraphs with indented lines keep their layout.
fn paragraphs(text: &str) -> String {
    let paragraph = |text: &str| match text.lines().any(|line| line.starts_with([' ', '\t'])) {
        true => verbatim(text),
        false => escape(text) + "\n",
    };
    Vec::from_iter(text.trim_end().split("\n\n").map(paragraph)).join(".PP\n")
}

fn verbatim(text: &str) -> String {
    format!(".RS 4\n.EX\n{}\n.EE\n.RE\n", escape(text))
}

/// Keeps roff from taking lines for requests, and from changing the characters of commands.
fn escape(text: &str) -> String {
    const NAMES: [(char, &str); 7] = [
        ('\\', "\\e"),
        ('-', "\\-"),
        ('\'', "\\(aq"),
        ('"', "\\(dq"),
        ('`', "\\(ga"),
        ('~', "\\(ti"),
        ('\n', "\n\\&"),
    ];
    let text = NAMES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(*from, to));
    format!("\\&{text}")
}
