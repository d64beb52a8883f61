use std::io;

/// The exit code that a shell shows for a program that was ended by SIGPIPE.
const SIGPIPE: u8 = 141;

/// The error of a command: its exit code, and the text for standard error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Error {
    /// The exit code.
    pub(crate) code: u8,
    /// The text after `Error: `. If it is empty, the command has already reported the error.
    pub(crate) text: String,
    /// Whether a call has lost its connection.
    pub(crate) is_lost: bool,
}

impl Error {
    /// Creates an error with the given exit code.
    pub(crate) fn with_code(code: u8, text: impl Into<String>) -> Error {
        Error { code, text: text.into(), is_lost: false }
    }

    /// A call failed, or anything else without its own code: 1.
    pub(crate) fn failed(text: impl Into<String>) -> Error {
        Error::with_code(1, text)
    }

    /// An error that the command has already printed: 1, without a text.
    pub(crate) fn reported() -> Error {
        Error::with_code(1, "")
    }

    /// There is no client, or a call about a lease failed: 2.
    pub(crate) fn bad_connection(text: impl Into<String>) -> Error {
        Error::with_code(2, text)
    }

    /// The authentication failed: 2 for all commands, as with etcdctl.
    pub(crate) fn login_failed(error: pintle_client::Error) -> Error {
        Error::bad_connection(Error::from(error).text)
    }

    /// Invalid input for a transaction or an interactive watch: 3.
    pub(crate) fn invalid_input(text: impl Into<String>) -> Error {
        Error::with_code(3, text)
    }

    /// An option has an unsupported value: 4.
    pub(crate) fn bad_feature(text: impl Into<String>) -> Error {
        Error::with_code(4, text)
    }

    /// The server ended a watch, or a snapshot failed: 5.
    pub(crate) fn interrupted(text: impl Into<String>) -> Error {
        Error::with_code(5, text)
    }

    /// A key that must exist is missing, or the reverse: 7. A script can tell this from an outage.
    pub(crate) fn key_condition(text: impl Into<String>) -> Error {
        Error::with_code(7, text)
    }

    /// The number or the format of the arguments is wrong: 128.
    pub(crate) fn bad_arguments(text: impl Into<String>) -> Error {
        Error::with_code(128, text)
    }
}

impl From<pintle_client::Error> for Error {
    fn from(error: pintle_client::Error) -> Error {
        let is_lost = matches!(error, pintle_client::Error::Lost(_));
        Error { is_lost, ..Error::failed(error.to_string()) }
    }
}

impl From<pintle_print::Unsupported> for Error {
    fn from(error: pintle_print::Unsupported) -> Error {
        Error::bad_feature(error.to_string())
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            // The reader of the output has all that it wants, as in `etcdctl get ... | head`.
            io::ErrorKind::BrokenPipe => Error::with_code(SIGPIPE, ""),
            _ => Error::failed(pintle_goformat::os_error_text(&error)),
        }
    }
}
