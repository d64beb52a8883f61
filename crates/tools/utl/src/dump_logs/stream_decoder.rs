use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use data_encoding::HEXLOWER;

use crate::Error;

/// A program that decodes the data of entries.
#[derive(Debug)]
pub(super) struct StreamDecoder {
    program: String,
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl StreamDecoder {
    /// Starts a program. Its arguments are separated by spaces.
    pub(super) fn start(command: &str) -> Result<Self, Error> {
        let mut words = command.split(' ');
        let program = words.next().unwrap_or_default();
        let mut command = Command::new(program);
        let command = command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        let failed = || Error::file("exec", Path::new(program));
        let mut process = command.spawn().map_err(failed())?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (input, output) = pipes.ok_or_else(|| failed()(io::ErrorKind::BrokenPipe.into()))?;
        let program = program.to_owned();
        Ok(Self { program, process, input, output: BufReader::new(output) })
    }

    /// Returns the status and the decoded data, separated by a tab, with a line break.
    pub(super) fn decode(&mut self, data: &[u8]) -> Result<String, Error> {
        let line = HEXLOWER.encode(data) + "\n";
        self.input.write_all(line.as_bytes()).map_err(self.failed())?;
        let mut answer = Vec::new();
        self.output.read_until(b'\n', &mut answer).map_err(self.failed())?;
        if answer.is_empty() {
            let ended = "it has ended and must answer each line with a line";
            return Err(self.failed()(io::Error::other(ended)));
        }
        let answer = String::from_utf8_lossy(&answer);
        let parts: Vec<_> = answer.split('|').collect();
        Ok(match parts.as_slice() {
            [status, data] => format!("{status}\t{data}"),
            [status, rest @ ..] if !rest.is_empty() => {
                let warning = "(*WARNING: data might contain deliminator used by etcd-dump-logs)";
                format!("{status}{warning}\t{}", rest.concat())
            }
            _ => format!("decoder output format is not right, print output anyway\t{answer}"),
        })
    }

    /// Waits until the program has ended.
    pub(super) fn finish(mut self) -> Result<(), Error> {
        drop(self.input);
        let failed = Error::file("wait", Path::new(&self.program));
        match self.process.wait() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(failed(io::Error::other(status.to_string()))),
            Err(error) => Err(failed(error)),
        }
    }

    fn failed(&self) -> impl FnOnce(io::Error) -> Error {
        Error::file("exec", Path::new(&self.program))
    }
}
