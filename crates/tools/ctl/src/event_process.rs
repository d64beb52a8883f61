//! Starts the command of `watch` or `exec-watch`. Guarantee: it runs for each event, whatever the
//! size and the bytes of key and value.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::process::{Child, Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::Context;

/// The variables with the key and the value of an event.
pub(crate) const KEY: &str = "ETCD_WATCH_KEY";
pub(crate) const VALUE: &str = "ETCD_WATCH_VALUE";
/// Linux's limit for `NAME=TEXT` and its final zero byte, with pages of 4 KiB (`MAX_ARG_STRLEN`).
const MAX_VARIABLE_BYTES: usize = 128 * 1024;

/// Starts a program with the variables of an event. One that the system cannot pass is left unset,
/// with a warning; if it is [`VALUE`], the program gets `value` as its standard input.
pub(crate) fn spawn(
    context: &mut Context,
    program: &OsStr,
    arguments: &[OsString],
    variables: &[(&str, &str)],
    value: &[u8],
) -> io::Result<Child> {
    let mut process = Command::new(program);
    process.args(arguments).stdin(Stdio::null());
    process.env_clear().envs(context.variables().iter().cloned());
    for &(name, text) in variables {
        let problem = if text.contains('\0') {
            "it would contain a zero byte".to_owned()
        } else if name.len() + text.len() + 2 > MAX_VARIABLE_BYTES {
            format!("{} bytes are too many for a variable", text.len())
        } else {
            process.env(name, text);
            continue;
        };
        process.env_remove(name);
        let mut warning = format!("Warning: {name} is not set for this event: {problem}");
        if name == VALUE {
            // Unlike a pipe, a file needs no writer that waits for the program.
            let file = File::from(memfd_create("value", MemfdFlags::CLOEXEC)?);
            file.write_all_at(value, 0)?;
            process.stdin(file);
            warning.push_str("; the command can read the value from its standard input");
        }
        context.write_error_line(warning).map_err(io::Error::other)?;
    }
    process.spawn()
}
