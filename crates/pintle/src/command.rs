//! Code shared by the commands: errors, and endpoints from SRV records.
//!
//! Files in reading order: `srv_endpoints`.

mod srv_endpoints;

use std::process::ExitCode;

use pintle_logging::Logger;

pub(crate) use srv_endpoints::srv_endpoints;

use crate::run::print;

/// An error that ends the command. As in etcd, some are printed to standard output.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CommandError {
    Stdout(String),
    Stderr(String),
}

impl CommandError {
    /// Returns an error that is printed to standard error.
    pub(crate) fn stderr(error: impl ToString) -> Self {
        Self::Stderr(format!("{}\n", error.to_string()))
    }

    /// Prints the error after the lines of the log, and returns the exit code.
    pub(crate) fn report(self, logger: &Logger) -> ExitCode {
        match self {
            Self::Stdout(text) => {
                logger.flush();
                print(&text);
            }
            Self::Stderr(text) => logger.print_to_stderr(text),
        }
        ExitCode::FAILURE
    }
}

#[cfg(test)]
mod tests {
    use crate::{gateway, grpc_proxy};

    #[test]
    fn flags_are_sorted_and_have_valid_defaults() {
        for command in [&gateway::COMMAND, &grpc_proxy::COMMAND] {
            assert!(matches!(command.parse(&[]), Ok(Some(_))), "{}", command.group);
            assert!(command.flags.is_sorted_by_key(|flag| flag.name), "{}", command.group);
        }
    }
}
