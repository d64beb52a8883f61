//! Requests such as `put key "value" --prev-kv`.

use std::ffi::OsString;

use pintle_cli::program::{Command, Program, Request};
use pintle_proto::etcdserverpb::RequestOp;
use pintle_proto::etcdserverpb::request_op::Request as Operation;

use super::invalid_line;
use crate::commands::{del, get, put};
use crate::quoted::{check_argument_count, is_unquoted_before, split_words};
use crate::{Context, Error};

/// The requests in a transaction.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Get,
    Put,
    Del,
}

/// The commands with the flags of those of the program.
static REQUESTS: Program<Kind> = Program {
    root: Command {
        commands: &[
            request(&put::COMMAND, Kind::Put),
            request(&get::COMMAND, Kind::Get),
            request(&del::COMMAND, Kind::Del),
        ],
        ..Command::EMPTY
    },
    groups: &[],
    global_flags: &[],
    shows_global_flags: false,
    shows_description: true,
    help_footer: "",
    examples: "",
};

const fn request(command: &crate::commands::Command, kind: Kind) -> Command<Kind> {
    Command {
        usage: command.usage,
        short: command.short,
        long: command.long,
        flags: command.flags,
        run: Some(kind),
        ..Command::EMPTY
    }
}

/// Parses a request. Returns `None` for an interactive request for help, which is printed.
pub(super) async fn parse(context: &mut Context, line: &[u8]) -> Result<Option<RequestOp>, Error> {
    let words = split_words(line).map_err(|error| Error::invalid_input(error.to_string()))?;
    if words.len() < 2 {
        return Err(invalid_line("invalid txn compare request", line));
    }
    let (kind, arguments) = match REQUESTS.parse(&words) {
        Request::Run(kind, arguments) => (*kind, arguments),
        Request::Help(text) | Request::UnknownTopic(text)
            if context.flags().bool("interactive") =>
        {
            context.write(text.as_bytes())?;
            return Ok(None);
        }
        Request::Invalid(text) => {
            context.write_error_line(text.trim_end())?;
            return Err(invalid_line("invalid txn request", line));
        }
        Request::Help(_) | Request::UnknownTopic(_) | Request::UnknownCommand(_) => {
            return Err(invalid_line("invalid txn request", line));
        }
    };
    let operation = match kind {
        Kind::Get => Operation::RequestRange(get::range_request(&arguments)?),
        Kind::Put => Operation::RequestPut(put::put_request(&arguments, Vec::new())?),
        Kind::Del => {
            let request = del::delete_request(&arguments)?;
            del::check_range(context, &arguments).await?;
            Operation::RequestDeleteRange(request)
        }
    };
    match (kind, arguments.words.as_slice()) {
        (_, [_, last, end]) if end == ";" && !is_unquoted_before(line, last, end) => {}
        (Kind::Put, [_, value, end, ..]) if end == "#" && is_unquoted_before(line, value, end) => {
            let problem =
                "the text from # on is a comment and is not stored; put the value in quotes";
            if context.is_pintle {
                return Err(Error::invalid_input(problem));
            }
            context.write_error_line(format!("Warning: {}", context.at_line(problem)))?;
        }
        (_, words) => check_argument_count(words).map_err(Error::invalid_input)?,
    }
    if context.is_pintle && arguments.words.get(2).is_some_and(|word| word == "#") {
        check_comment(&words)?;
    }
    Ok(Some(RequestOp { request: Some(operation) }))
}

/// Refuses a flag in a comment, as in `put k "v" # --lease=1f`, because it would take effect.
fn check_comment(words: &[OsString]) -> Result<(), Error> {
    let mut comment = words.iter().skip_while(|word| *word != "#");
    match comment.find(|word| matches!(word.as_encoded_bytes(), [b'-', _, ..])) {
        Some(flag) => Err(Error::invalid_input(format!(
            "the comment contains the flag {}; remove it, or put it in front of the #",
            flag.display()
        ))),
        None => Ok(()),
    }
}
