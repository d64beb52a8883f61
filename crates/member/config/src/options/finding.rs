//! Messages about options.

use std::fmt;

/// An error in an option, or a setting without effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// etcd's text if it has one.
    pub text: String,
    /// Line in the config file.
    pub line: Option<u64>,
    /// For example, a value to write instead.
    pub advice: Option<String>,
    /// The name of the flag, if the error is that no option has it.
    pub unknown_flag: Option<String>,
}

impl Finding {
    pub fn new(text: impl Into<String>) -> Finding {
        Finding { text: text.into(), line: None, advice: None, unknown_flag: None }
    }

    pub(crate) fn at_line(mut self, line: Option<u64>) -> Finding {
        self.line = line;
        self
    }

    pub fn with_advice(mut self, advice: Option<String>) -> Finding {
        self.advice = advice;
        self
    }
}

impl std::error::Error for Finding {}

/// Writes the text and, on a second line, the advice.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        f.write_str(&self.text)?;
        match &self.advice {
            Some(advice) => write!(f, "\n    {advice}"),
            None => Ok(()),
        }
    }
}
