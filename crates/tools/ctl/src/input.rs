//! Checks of standard input. Guarantee: a command uses all of its input, or refuses it and names
//! the line. It stops reading when the input cannot fit into a request.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use pintle_cli::program::Arguments;
use tokio::time::timeout;

use crate::{Context, Error};

/// The longest wait for the end of a complete input. A program may keep its pipe open until the
/// command has answered.
const END_TIMEOUT: Duration = Duration::from_millis(200);

/// The end of a message about input that is too large.
pub(crate) const RAISE_LIMIT: &str = "if the members accept more, raise --max-request-bytes";

/// Returns the longest text that may describe a request of this size: a line of `txn`, or a key of
/// `import`.
pub(crate) fn max_text_bytes(max_request_bytes: usize) -> usize {
    // A byte may be written as `\u0000`. The rest is for comments, and for large keys that an
    // import leaves out: with the default limit, a value of 10 MiB still fits as base64.
    max_request_bytes.saturating_mul(6).saturating_add(4 << 20)
}

/// Returns the error for input that does not fit into a request. The exit code is that of a request
/// that is too large.
pub(crate) fn too_large(subject: &str, max_request_bytes: usize) -> Error {
    Error::failed(format!(
        "{subject} is too large for a request of {max_request_bytes} bytes; {RAISE_LIMIT}"
    ))
}

/// Returns a line without the byte-order mark of UTF-8; `None` if it has that of UTF-16. Joined
/// files have marks in other lines than the first.
pub(crate) fn without_byte_order_mark(line: &[u8]) -> Option<Vec<u8>> {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => None,
        [0xef, 0xbb, 0xbf, text @ ..] | text => Some(text.to_vec()),
    }
}

/// Returns a line without its LF or CRLF.
pub(crate) fn without_line_break(line: &[u8]) -> &[u8] {
    let line = line.trim_suffix(b"\n");
    line.trim_suffix(b"\r")
}

/// Prints the number of the line that has caused an error, and returns the error. Its text stays
/// that of etcdctl, which scripts may compare.
pub(crate) fn name_line(context: &mut Context, error: Error) -> Error {
    // The first error is reported.
    let _ = context.write_error_line(context.at_line("this line is not valid"));
    error
}

/// Returns true if the rest of a file or pipe has a line that is neither blank nor `is_harmless`.
pub(crate) async fn has_more_lines(
    context: &mut Context,
    is_harmless: impl Fn(&[u8]) -> bool,
) -> Result<bool, Error> {
    // Further lines at a terminal are for the shell.
    if io::stdin().is_terminal() {
        return Ok(false);
    }
    let search = async {
        loop {
            let line = context.read_line().await?;
            match line.trim_ascii() {
                _ if line.is_empty() => return Ok(false),
                text if text.is_empty() || is_harmless(text) => {}
                _ => return Ok(true),
            }
        }
    };
    timeout(END_TIMEOUT, search).await.unwrap_or(Ok(false))
}

/// Refuses arguments that are not UTF-8. Converting them would give two users or roles one name.
pub(crate) fn check_utf8(arguments: &Arguments) -> Result<(), Error> {
    // The argument is not shown, because it may contain a password.
    match arguments.words.iter().position(|word| word.to_str().is_none()) {
        Some(index) => {
            let number = index + 1;
            Err(Error::bad_arguments(format!("argument {number} is not UTF-8; convert it")))
        }
        None => Ok(()),
    }
}

/// Returns the new password in the line that was read last.
pub(crate) fn new_password(context: &Context, line: &[u8]) -> Result<String, Error> {
    let problem = match str::from_utf8(without_line_break(line)) {
        Err(_) => "the password is not valid UTF-8; save it as UTF-8",
        Ok("") => "empty password",
        Ok(text) if text.contains(['\r', '\0']) => {
            "the password contains a carriage return or a zero byte; save it as one line of UTF-8"
        }
        // The prompt for a login removes it, also that of etcdctl.
        Ok(text) if text.trim() != text => {
            "the password starts or ends with white space; remove it"
        }
        Ok(text) => return Ok(text.to_owned()),
    };
    Err(Error::bad_arguments(context.at_line(problem)))
}

/// Warns if the password in the argument `NAME:PASSWORD` is empty, as after `"root:$UNSET"`.
pub(crate) fn warn_of_empty_password(
    context: &mut Context,
    name: &str,
    password: &str,
) -> Result<(), Error> {
    if !password.is_empty() {
        return Ok(());
    }
    context.write_error_line(format_args!(
        "Warning: the password of {name} is empty; set one with `pintle user passwd {name}`"
    ))
}

/// Fails if more lines follow a new password. Repetitions of it are confirmations.
pub(crate) async fn check_password_end(context: &mut Context, password: &str) -> Result<(), Error> {
    if has_more_lines(context, |line| line == password.as_bytes()).await? {
        let problem = "more text follows the password, which must be one line";
        return Err(Error::bad_arguments(context.at_line(problem)));
    }
    Ok(())
}
