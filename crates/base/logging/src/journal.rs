//! The systemd journal as a log output: one datagram per line, in the journal's native protocol.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use serde_json::Value;

use crate::OutputError;

/// The journal's socket.
pub(crate) const SOCKET: &str = "/run/systemd/journal/socket";

/// A connection to the journal.
#[derive(Debug)]
pub(crate) struct Journal {
    socket: UnixDatagram,
    identifier: String,
}

impl Journal {
    /// Connects to the journal.
    pub(crate) fn open(path: &str) -> Result<Journal, OutputError> {
        let connected = UnixDatagram::unbound().and_then(|socket| {
            socket.connect(path)?;
            Ok(socket)
        });
        let socket =
            connected.map_err(|error| OutputError::Journal { socket: path.to_owned(), error })?;
        let program = std::env::args_os().next().unwrap_or_default();
        let identifier = Path::new(&program).file_name().unwrap_or_default().to_string_lossy();
        Ok(Journal { socket, identifier: identifier.into_owned() })
    }

    pub(crate) fn write(&self, line: &[u8]) -> io::Result<()> {
        self.socket.send(&journal_entry(line, &self.identifier)).map(drop)
    }
}

/// Returns the line as a journal entry with priority, package and identifier.
fn journal_entry(line: &[u8], identifier: &str) -> Vec<u8> {
    let fields: Value = serde_json::from_slice(line).unwrap_or_default();
    let priority = match fields["level"].as_str() {
        Some("debug") => 7,
        Some("warn") => 4,
        Some("error") => 3,
        Some("dpanic" | "panic" | "fatal") => 2,
        _ => 6,
    };
    let caller = fields["caller"].as_str().unwrap_or_default();
    let package = caller.rsplit_once('/').map_or(".", |(package, _)| package);
    let mut entry =
        format!("PRIORITY={priority}\nPACKAGE={package}\nSYSLOG_IDENTIFIER={identifier}\nMESSAGE=")
            .into_bytes();
    entry.extend_from_slice(line.trim_suffix(b"\n"));
    entry.push(b'\n');
    entry
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::Journal;

    #[test]
    fn sends_each_line_with_its_priority() {
        let path = std::env::temp_dir().join(format!("pintle-journal-{}", std::process::id()));
        let name = path.to_str().expect("valid UTF-8");
        let _ = std::fs::remove_file(&path);
        let absent = Journal::open(name).expect_err("the socket does not exist").to_string();
        assert!(absent.starts_with("can't find journal (dial unixgram "), "{absent}");
        assert!(absent.ends_with(": connect: no such file or directory)"), "{absent}");

        let receiver = UnixDatagram::bind(&path).expect("the address can be bound");
        let journal = Journal::open(name).expect("it exists");
        let line = "{\"level\":\"warn\",\"caller\":\"src/run.rs:3\",\"msg\":\"m\"}\n";
        journal.write(line.as_bytes()).expect("the line is sent");
        let mut received = [0; 512];
        let length = receiver.recv(&mut received).expect("a message is received");
        let received = String::from_utf8_lossy(&received[..length]).into_owned();
        let (header, message) = received.split_once("MESSAGE=").expect("every line has a message");
        assert!(header.starts_with("PRIORITY=4\nPACKAGE=src\nSYSLOG_IDENTIFIER="), "{header}");
        assert_eq!(message, line);
        std::fs::remove_file(&path).expect("the file can be removed");
    }
}
