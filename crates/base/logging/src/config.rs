//! The settings of a logger.

use std::ffi::OsString;

use crate::{Format, Level, Rotation};

/// Level, format and outputs of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    pub level: Level,
    pub format: Format,
    /// `default`, `stderr`, `stdout`, `systemd/journal` or paths.
    pub outputs: Vec<OsString>,
    pub rotation: Option<Rotation>,
}

/// The output that is the systemd journal.
pub const JOURNAL: &str = "systemd/journal";

impl LogConfig {
    /// Returns the configuration for JSON on standard error.
    pub fn to_stderr(level: Level) -> LogConfig {
        let outputs = vec!["stderr".into()];
        LogConfig { level, format: Format::Json, outputs, rotation: None }
    }

    /// Returns the configuration for warnings on a terminal.
    pub fn terminal() -> LogConfig {
        LogConfig { format: Format::Terminal, ..LogConfig::to_stderr(Level::Warn) }
    }

    /// Returns the configuration for lines that people read, on standard error.
    pub fn console() -> LogConfig {
        LogConfig { format: Format::Console, ..LogConfig::to_stderr(Level::Info) }
    }
}
