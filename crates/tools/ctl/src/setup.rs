//! The commands that set a cluster up. They exist only under the name `pintle`.
//!
//! Files in reading order: `dev`, `authority`, `host`, `config_file`, `files`, `register`,
//! `folder`, `steps`, `init`, `own_contexts`, `cluster`, `cert`. The playbook `deploy` also needs
//! `survey`, `retired` and `host_plan`.

mod authority;
mod cert;
mod cluster;
mod config_file;
mod dev;
mod files;
mod folder;
mod host;
mod host_plan;
mod init;
mod own_contexts;
mod register;
mod retired;
mod steps;
mod survey;

use std::path::Path;

use data_encoding::HEXLOWER;
use pintle_cli::program::Program;
use sha2::{Digest as _, Sha256};

use crate::Error;
use crate::commands::{Command, OWN_PROGRAM, Run};
pub(crate) use cluster::add_users_of_hosts;

pub(crate) static PROGRAM: Program<Run> = Program {
    root: Command {
        usage: "pintle",
        commands: &[dev::COMMAND, init::COMMAND, cert::COMMAND],
        ..Command::EMPTY
    },
    global_flags: &[],
    ..OWN_PROGRAM
};

/// Returns a function that adds a path to an error of the system.
pub(crate) fn at(path: &Path) -> impl Fn(std::io::Error) -> Error {
    |error| Error::failed(format!("{}: {}", path.display(), pintle_goformat::os_error_text(&error)))
}

/// Returns a path as one word for a shell.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

fn random_hex<const BYTES: usize>() -> Result<String, Error> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::failed(format!("no random numbers: {error}")))?;
    Ok(HEXLOWER.encode(&bytes))
}

fn sha256(bytes: impl AsRef<[u8]>) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}
