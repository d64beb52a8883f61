//! Errors and other output, compared with recorded output of etcdctl 3.7.1.

mod contexts;
mod help;
mod input_limits;
mod make_mirror;
mod other_commands;
mod refusals;
mod time_limits;
mod warnings;

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use pintle_env::Unpoisoned as _;
use tokio::io::AsyncBufRead;

use crate::Streams;
use crate::commands::{OWN_PROGRAM, PROGRAM};
use crate::program::run_program;

/// Standard output or error of a test.
#[derive(Debug, Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    fn text(&self) -> String {
        let bytes = self.0.lock().unpoisoned();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unpoisoned().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs the program, and returns exit code, output (help without descriptions) and errors. The
/// endpoint is a socket of the test that nobody answers on, so that no test can reach a server.
fn run(words: &[&str], variables: &[(&str, &str)], input: &'static str) -> (u8, String, String) {
    run_as(false, words, variables, input.as_bytes())
}

/// The same as [`run`], under the name `pintle` or `etcdctl`.
fn run_as(
    is_pintle: bool,
    words: &[&str],
    variables: &[(&str, &str)],
    input: impl AsyncBufRead + Unpin + 'static,
) -> (u8, String, String) {
    let is_own = OWN_PROGRAM.root.commands.iter().any(|it| words.starts_with(&[it.name()]));
    let program = if is_pintle && is_own { &OWN_PROGRAM } else { &PROGRAM };
    let nobody = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = nobody.local_addr().expect("the socket is bound").to_string();
    let variables = variables.iter().copied().chain([("ETCDCTL_ENDPOINTS", address.as_str())]);
    let variables = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    let (output, errors) = (Buffer::default(), Buffer::default());
    let streams = Streams {
        input: Box::new(input),
        output: Box::new(output.clone()),
        errors: Box::new(errors.clone()),
    };
    let code = run_program(program, is_pintle, &words, variables, streams);
    (code, pintle_testkit::without_descriptions(&output.text()), errors.text())
}

#[test]
fn suggests_commands() {
    let expected = "Error: unknown command \"e\" for \"etcdctl\"\n\n\
                    Did you mean this?\n\tget\n\tdel\n\tendpoint\n\telect\n\n\
                    Run 'etcdctl --help' for usage.\n";
    assert_eq!(run(&["e"], &[], ""), (1, String::new(), expected.to_owned()));
}

#[test]
fn prints_the_version() {
    let text = "etcdctl version: 3.7.1\nAPI version: 3.7\n".to_owned();
    assert_eq!(run(&["version", "a"], &[], ""), (0, text, String::new()));
}

/// Each line has the arguments, the exit code and standard error.
const ERRORS: &[(&[&str], u8, &str)] = &[
    (&["get"], 128, "get command needs one argument as key and an optional argument as range_end"),
    (
        &["get", "a", "--prefix", "--from-key"],
        128,
        "`--prefix` and `--from-key` cannot be set at the same time, choose one",
    ),
    (
        &["get", "a", "--keys-only", "--count-only"],
        128,
        "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
    ),
    (
        &["get", "a", "b", "--prefix"],
        128,
        "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
    ),
    (&["get", "a", "--order", "up"], 4, "bad sort order up"),
    (&["get", "a", "--sort-by", "size"], 4, "bad sort target size"),
    (&["get", "a", "--consistency", "x"], 4, "unknown consistency flag \"x\""),
    (
        &["get", "a", "--min-mod-rev", "3", "--max-mod-rev", "2"],
        4,
        "getMinModRev(=3) > getMaxModRev(=2)",
    ),
    (&["get", "a", "-w", "nope"], 4, "unsupported output format"),
    (&["get", "a", "--cert", ""], 128, "empty string is passed to --cert option"),
    (&["put", "a"], 128, "put command needs 1 argument and input from stdin or 2 arguments"),
    (
        &["put", "a", "b", "--ignore-value"],
        128,
        "put command needs only 1 argument when 'ignore-value' is set",
    ),
    (
        &["put", "a", "b", "--lease", "zz"],
        128,
        "bad lease ID (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex",
    ),
    (
        &["del", "a", "b", "c"],
        128,
        "del command needs one argument as key and an optional argument as range_end",
    ),
    (&["txn", "a"], 128, "txn command does not accept argument"),
    (&["compaction"], 128, "compaction command needs 1 argument"),
    (&["compaction", "x"], 1, "strconv.ParseInt: parsing \"x\": invalid syntax"),
    (&["watch"], 128, "bad number of arguments"),
    (&["watch", "a", "--"], 128, "bad number of arguments (found separator --, but no commands)"),
    (&["watch", "a", "b", "--prefix"], 128, "`range_end` and `--prefix` are mutually exclusive"),
    (&["watch", "-i"], 3, "error reading watch request line: EOF"),
];

#[test]
fn errors_are_those_of_etcdctl() {
    for (words, code, text) in ERRORS {
        let expected = (*code, String::new(), format!("Error: {text}\n"));
        assert_eq!(run(words, &[], ""), expected, "{words:?}");
    }
}

#[test]
fn reads_variables() {
    let get = ["get", "a", "-w", "nope"];
    let (code, _, errors) = run(&get, &[("ETCDCTL_WRITE_OUT", "json")], "");
    assert_eq!(code, 1);
    assert!(errors.contains("unset ETCDCTL_WRITE_OUT or remove --write-out"), "{errors}");
    // A known variable, an unknown one and one with an invalid value.
    let variables = [("ETCDCTL_API", "3"), ("ETCDCTL_FOO", "1"), ("ETCDCTL_HEX", "x")];
    assert_eq!(
        run(&get, &variables, "").2,
        "unrecognized environment variable ETCDCTL_FOO\n\
         ignoring ETCDCTL_HEX=\"x\": strconv.ParseBool: parsing \"x\": invalid syntax\n\
         Error: unsupported output format\n"
    );
    for (variables, expected) in [
        (
            [("ETCDCTL_WATCH_KEY", "k")],
            "bad number of arguments (found conflicting environment key)",
        ),
        (
            [("ETCDCTL_WATCH_RANGE_END", "k")],
            "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\"k\"",
        ),
    ] {
        let expected = (128, String::new(), format!("Error: {expected}\n"));
        assert_eq!(run(&["watch", "a"], &variables, ""), expected);
    }
}

#[test]
fn interactive_commands_explain_their_input() {
    let (code, output, errors) = run(&["txn", "-i"], &[], "\nget a\n\nnosuch b\n");
    let expected = "standard input, line 4: this line is not valid\n\
                    Error: invalid txn request: nosuch b\n";
    assert_eq!((code, errors.as_str()), (3, expected));
    assert_eq!(
        output,
        "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n"
    );
    let (code, _, errors) = run(&["watch", "-i"], &[], "foo\n\nwatch\n");
    assert_eq!(code, 3);
    assert_eq!(
        errors,
        "Invalid command foo (only support watch)\n\
         Invalid command:  (watch and progress supported)\n\
         Invalid command watch (command type or key is not provided)\n\
         Error: error reading watch request line: EOF\n"
    );
}
