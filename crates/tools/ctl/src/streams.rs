use std::io::{self, Write};

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};
use tokio::io::{AsyncBufRead, BufReader};

/// Standard input, output and error of a command.
pub struct Streams {
    /// Standard input.
    pub input: Box<dyn AsyncBufRead + Unpin>,
    /// Standard output.
    pub output: Box<dyn Write>,
    /// Standard error.
    pub errors: Box<dyn Write>,
}

impl Streams {
    /// Returns the streams of this process.
    pub fn of_process() -> Streams {
        Streams {
            input: Box::new(BufReader::new(tokio::io::stdin())),
            output: Box::new(io::stdout()),
            errors: Box::new(io::stderr()),
        }
    }
}

impl std::fmt::Debug for Streams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Streams").finish_non_exhaustive()
    }
}

/// Hides what the user types, until it is dropped.
#[derive(Debug)]
pub(crate) struct HiddenInput {
    /// The settings of the terminal before; `None` if standard input is none.
    before: Option<Termios>,
}

impl HiddenInput {
    pub(crate) fn new() -> HiddenInput {
        HiddenInput::with(|_| {})
    }

    /// Also passes each key on at once, without waiting for the end of the line.
    pub(crate) fn single_keys() -> HiddenInput {
        HiddenInput::with(|settings| {
            settings.local_modes.remove(LocalModes::ICANON);
            settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        })
    }

    fn with(change: impl FnOnce(&mut Termios)) -> HiddenInput {
        let before = tcgetattr(io::stdin()).ok();
        if let Some(mut settings) = before.clone() {
            settings.local_modes.remove(LocalModes::ECHO);
            change(&mut settings);
            // A terminal that refuses it shows the password, which is no reason to fail.
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, &settings);
        }
        HiddenInput { before }
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, before);
        }
    }
}
