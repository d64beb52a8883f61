//! A small program. The texts have the layout of cobra's, as recorded from etcdctl and etcdutl.

use std::ffi::OsString;

use super::{Arguments, Command, Program, Request, SHELLS};
use crate::flag::{Flag, FlagKind, flag};

const EXAMPLES: &str = "
tool
  tool get color
tool get
  tool get color
  tool get --prefix 'my services'  # all with this prefix
tool lease list
  tool lease list  # all
  tool lease list | sort
tool lease grant
  tool lease grant 30 --id 1
tool shell
  tool shell a
tool help
  tool help get
";

static PROGRAM: Program<char> = Program {
    root: Command {
        usage: "tool",
        short: "A tool.",
        commands: &[
            Command {
                usage: "get [options] <key>",
                short: "Gets a key",
                group: "Keys",
                flags: &[
                    flag("limit", FlagKind::Int, "", "Maximum number of results"),
                    flag("prefix", FlagKind::Bool, "", "Get keys with matching prefix").letter('p'),
                ],
                run: Some('g'),
                ..Command::EMPTY
            },
            Command {
                usage: "lease <subcommand>",
                short: "Lease related commands",
                group: "Keys",
                commands: &[
                    Command { usage: "list", short: "Lists", run: Some('l'), ..Command::EMPTY },
                    Command {
                        usage: "grant <ttl>",
                        short: "Creates",
                        flags: &[flag("id", FlagKind::Text, "", "The id").required()],
                        run: Some('c'),
                        ..Command::EMPTY
                    },
                ],
                ..Command::EMPTY
            },
            Command {
                usage: "shell [a|b]",
                short: "For a shell",
                group: "Other",
                valid_arguments: &["a", "b"],
                run: Some('s'),
                ..Command::EMPTY
            },
            Command {
                usage: "help [command]",
                short: "Help about any command",
                group: "Other",
                ..Command::EMPTY
            },
        ],
        ..Command::EMPTY
    },
    groups: &["Keys", "Other"],
    global_flags: &[
        flag("debug", FlagKind::Bool, "", "More output"),
        flag("write-out", FlagKind::Text, "simple", "The format").letter('w'),
    ],
    shows_global_flags: false,
    shows_description: true,
    help_footer: "See `tool options`.",
    examples: EXAMPLES,
};

fn parse(line: &str) -> Request<char> {
    let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    PROGRAM.parse(&words)
}

fn run(line: &str) -> (char, Arguments) {
    match parse(line) {
        Request::Run(run, arguments) => (*run, arguments),
        other => panic!("{line}: {other:?}"),
    }
}

fn error(line: &str) -> String {
    match parse(line) {
        Request::Invalid(text) | Request::UnknownCommand(text) => text,
        other => panic!("{line}: {other:?}"),
    }
}

fn help(line: &str) -> String {
    match parse(line) {
        Request::Help(text) => text,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn finds_commands_by_name_or_prefix_among_flags() {
    for (line, expected, words) in [
        ("get k", 'g', &["k"][..]),
        ("g k get", 'g', &["k", "get"]),
        ("lease list", 'l', &[]),
        ("le li x", 'l', &["x"]),
        ("-w json lease --debug li", 'l', &[]),
        ("--write-out=json --debug get get", 'g', &["get"]),
        ("shell b", 's', &["b"]),
    ] {
        let (run, arguments) = run(line);
        assert_eq!(run, expected, "{line}");
        assert_eq!(arguments.words, words, "{line}");
    }
}

#[test]
fn parses_flags_in_all_forms() {
    let (_, Arguments { flags, words, words_before_dashes }) =
        run("get -pw=json a --limit 3 - --debug=false -- b --x");
    assert!(flags.bool("prefix") && flags.is_given("debug") && !flags.bool("debug"));
    assert_eq!((flags.text("write-out"), flags.int("limit")), ("json", 3));
    assert_eq!(words, ["a", "-", "b", "--x"]);
    assert_eq!(words_before_dashes, Some(2));
    for line in ["get -wjson", "get -w json", "-w json get", "get --write-out json"] {
        assert_eq!(run(line).1.flags.text("write-out"), "json", "{line}");
    }
    let flags = run("get").1.flags;
    assert!(!flags.is_given("write-out") && flags.text("write-out") == "simple");
}

#[test]
fn explains_unknown_commands() {
    assert_eq!(
        error("nosuch"),
        "Error: unknown command \"nosuch\" for \"tool\"\nRun 'tool --help' for usage.\n"
    );
    assert_eq!(
        error("getx a"),
        "Error: unknown command \"getx\" for \"tool\"\n\nDid you mean this?\n\tget\n\n\
         Run 'tool --help' for usage.\n"
    );
    let Request::UnknownTopic(text) = parse("help nosuch x") else { panic!("it is no command") };
    assert!(text.starts_with("Unknown help topic [`nosuch` `x`]\nUsage:\n  tool [command]\n"));
}

#[test]
fn explains_invalid_flags_and_prints_the_usage() {
    for (line, expected) in [
        ("get --x", "unknown flag: --x"),
        ("get --=x", "bad flag syntax: --=x"),
        ("get ---x", "bad flag syntax: ---x"),
        ("get -xyz", "unknown shorthand flag: 'x' in -xyz"),
        ("get -px", "unknown shorthand flag: 'x' in -x"),
        ("get -w", "flag needs an argument: 'w' in -w"),
        ("get --limit", "flag needs an argument: --limit"),
        (
            "get -p=x",
            "invalid argument \"x\" for \"-p, --prefix\" flag: strconv.ParseBool: parsing \"x\": \
             invalid syntax",
        ),
        ("lease grant 5", "required flag(s) \"id\" not set"),
        ("shell", "accepts 1 arg(s), received 0"),
        ("shell c", "invalid argument \"c\" for \"tool shell\""),
    ] {
        let text = error(line);
        assert!(text.starts_with(&format!("Error: {expected}\nUsage:\n  tool ")), "{text}");
        assert!(text.ends_with("\n\n"), "{text}");
    }
}

#[test]
fn suggests_flags_values_and_commands() {
    for (line, problem, expected) in [
        ("get --prefx", "unknown flag: --prefx", "--prefix"),
        ("get --limi=3", "unknown flag: --limi", "--limit"),
        ("get -prefix=true", "unknown shorthand flag: 'r' in -refix=true", "--prefix"),
    ] {
        let text = error(line);
        let expected = format!("Error: {problem}\nDid you mean {expected}?\nUsage:\n");
        assert!(text.starts_with(&expected), "{text}");
    }
    assert!(help("lease grnt 5").ends_with("`tool options`.\n\nDid you mean grant?\n"));
}

#[test]
fn finds_wrong_examples() {
    assert_eq!(PROGRAM.check_examples(), [""; 0]);
    assert_eq!(
        WITH_INHERITED_FLAG.check_examples(),
        [
            "  tool endpoint hashkv --rv=3: unknown flag: --rv\nDid you mean --rev?",
            "  tool endpoint hashkv: is an example of tool endpoint hashkv",
            "  endpoint hashkv: does not call the program",
            "tool has no examples",
        ]
    );
}

#[test]
fn the_help_has_the_layout_of_cobra() {
    let program = "A tool.\n\nUsage:\n  tool [command]\n\n\
                   Examples:\n  tool get color\n\n\
                   Keys\n  get         Gets a key\n  lease       Lease related commands\n\n\
                   Other\n  help        Help about any command\n  shell       For a shell\n\n\
                   See \"tool [command] --help\" for its flags.\n\
                   See `tool options`.\n";
    for line in ["--help", "-h", "help", "--debug"] {
        assert_eq!(help(line), program, "{line}");
    }
    let get = "Gets a key\n\nUsage:\n  tool get [options] <key> [flags]\n\nExamples:\n\
               \x20 tool get color\n\
               \x20 tool get --prefix 'my services'  # all with this prefix\n\nFlags:\n\
               \x20 -h, --help        explain this command\n\
               \x20     --limit int   Maximum number of results\n\
               \x20 -p, --prefix      Get keys with matching prefix\n\
               See `tool options`.\n";
    for line in ["get --help", "help get", "get -h --limit=1", "--help get"] {
        assert_eq!(help(line), get, "{line}");
    }
    let lease = "Lease related commands\n\nUsage:\n  tool lease [command]\n\n\
                 Examples:\n  tool lease grant 30 --id 1\n  tool lease list             # all\n\n\
                 Available Commands:\n  grant       Creates\n  list        Lists\n\n\
                 Flags:\n  -h, --help   explain this command\n\n\
                 See \"tool lease [command] --help\" for its flags.\n\
                 See `tool options`.\n";
    for line in ["lease", "lease nosuch", "help lease nosuch"] {
        assert_eq!(help(line), lease, "{line}");
    }
}

static WITH_GLOBAL_FLAGS: Program<char> = Program {
    root: Command {
        usage: "tool",
        commands: &[Command { usage: "list", short: "Lists", run: Some('l'), ..Command::EMPTY }],
        ..Command::EMPTY
    },
    groups: &[],
    global_flags: &[flag("timeout", FlagKind::Duration, "10s", "The limit")],
    shows_global_flags: true,
    shows_description: false,
    help_footer: "",
    examples: "",
};

#[test]
fn the_help_may_list_global_flags() {
    let help = |words: &[&str]| {
        let words: Vec<OsString> = words.iter().map(OsString::from).collect();
        let Request::Help(text) = WITH_GLOBAL_FLAGS.parse(&words) else { panic!("it is help") };
        text
    };
    assert_eq!(
        help(&[]),
        "Usage:\n  tool [command]\n\nAvailable Commands:\n  list        Lists\n\nFlags:\n\
         \x20 -h, --help               explain this command\n\
         \x20     --timeout duration   The limit (default 10s)\n\n\
         See \"tool [command] --help\" for its flags.\n"
    );
    assert_eq!(
        help(&["list", "--help"]),
        "Usage:\n  tool list [flags]\n\nFlags:\n  -h, --help   explain this command\n\n\
         Global Flags:\n      --timeout duration   The limit (default 10s)\n"
    );
}

const CLUSTER: Flag = flag("cluster", FlagKind::Bool, "", "All members");

static WITH_INHERITED_FLAG: Program<char> = Program {
    root: Command {
        usage: "tool",
        commands: &[Command {
            usage: "endpoint <subcommand>",
            flags: &[CLUSTER],
            commands: &[Command {
                usage: "hashkv",
                short: "Prints hashes",
                flags: &[CLUSTER, flag("rev", FlagKind::Int, "", "The revision")],
                run: Some('h'),
                ..Command::EMPTY
            }],
            ..Command::EMPTY
        }],
        ..Command::EMPTY
    },
    groups: &[],
    global_flags: &[],
    shows_global_flags: false,
    shows_description: true,
    help_footer: "",
    examples: "
tool endpoint hashkv
  tool endpoint hashkv --rv=3
tool hashkv
  tool endpoint hashkv
  endpoint hashkv
",
};

#[test]
fn the_help_lists_flags_of_the_command_above_as_global() {
    let words = ["endpoint", "hashkv", "--help"].map(OsString::from);
    let Request::Help(text) = WITH_INHERITED_FLAG.parse(&words) else { panic!("it is help") };
    assert_eq!(
        text,
        "Prints hashes\n\nUsage:\n  tool endpoint hashkv [flags]\n\nExamples:\n\
         \x20 tool endpoint hashkv --rv=3\n\nFlags:\n\
         \x20 -h, --help      explain this command\n\
         \x20     --rev int   The revision\n\n\
         Global Flags:\n      --cluster   All members\n"
    );
}

#[test]
fn each_completion_script_has_all_commands() {
    for shell in SHELLS {
        let script = PROGRAM.completion(shell);
        for (path, names) in [
            ("tool", "get help lease shell --debug --write-out --help"),
            ("tool/lease", "grant list --debug --write-out --help"),
            ("tool/lease/grant", "--id --debug --write-out --help"),
            ("tool/shell", "a b --debug --write-out --help"),
        ] {
            assert!(script.contains(path) && script.contains(&format!("'{names}'")), "{script}");
        }
    }
}
