//! A scanner that finds the end of a JSON value and checks its syntax.

use super::error::Error;
use super::quote::quote_byte;

/// The maximum nesting depth of arrays and objects.
const MAX_DEPTH: usize = 10_000;

/// Scans a text up to the end of its first value.
#[derive(Debug)]
pub struct Scanner {
    state: State,
    /// The arrays and objects that enclose the current position.
    containers: Vec<Container>,
    seen_value: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Container {
    ObjectKey,
    ObjectValue,
    Array,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Value,
    ValueOrEnd,
    Key,
    KeyOrEnd,
    EndOfValue,
    String,
    Escape,
    /// The number of hexadecimal digits still expected.
    Unicode(u8),
    Minus,
    Zero,
    Digits,
    Point,
    Fraction,
    Exponent,
    ExponentSign,
    ExponentDigits,
    /// A literal, and the part of it that is still expected.
    Literal(&'static str, &'static str),
    /// A syntax error was found.
    Failed,
}

/// The position of a byte relative to the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Within the value, or white space before it.
    Inside,
    /// The last byte of the value.
    Last,
    /// The first byte after the value.
    After,
}

impl Default for Scanner {
    fn default() -> Self {
        Self::new()
    }
}

impl Scanner {
    /// Creates a scanner for the start of a text.
    pub fn new() -> Self {
        Self { state: State::Value, containers: Vec::new(), seen_value: false }
    }

    /// Scans more bytes. At the end of the value it returns how many of these bytes belong to it.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<Option<usize>, Error> {
        let mut at = 0;
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            if let State::String = self.state {
                let plain = |byte: &u8| !matches!(byte, b'"' | b'\\' | 0..0x20);
                at += rest.iter().position(|byte| !plain(byte)).unwrap_or(rest.len());
            }
            let Some(byte) = bytes.get(at) else { break };
            match self.step(*byte)? {
                Step::Inside => at += 1,
                Step::Last => return Ok(Some(at + 1)),
                Step::After => return Ok(Some(at)),
            }
        }
        Ok(None)
    }

    /// Returns whether there was only white space so far.
    pub fn is_blank(&self) -> bool {
        !self.seen_value
    }

    /// Ends the text. Returns whether there was a value, or only white space.
    pub fn end(&mut self) -> Result<bool, Error> {
        if !self.seen_value {
            return Ok(false);
        }
        match self.step(b' ') {
            Ok(Step::After | Step::Last) => Ok(true),
            Ok(Step::Inside) | Err(_) => Err(Error::new("unexpected EOF")),
        }
    }

    fn step(&mut self, byte: u8) -> Result<Step, Error> {
        let is_space = matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
        self.state = match self.state {
            State::Value | State::ValueOrEnd | State::Key | State::KeyOrEnd if is_space => {
                return Ok(Step::Inside);
            }
            State::ValueOrEnd if byte == b']' => return self.after_value(byte),
            State::Value | State::ValueOrEnd => return self.begin_value(byte),
            State::KeyOrEnd if byte == b'}' => {
                self.set_container(Container::ObjectValue);
                return self.after_value(byte);
            }
            State::Key | State::KeyOrEnd if byte == b'"' => State::String,
            State::Key | State::KeyOrEnd => {
                return self.fail(byte, "looking for beginning of object key string");
            }
            State::EndOfValue => return self.after_value(byte),
            State::String => match byte {
                b'"' => return Ok(self.end_scalar()),
                b'\\' => State::Escape,
                0..0x20 => return self.fail(byte, "in string literal"),
                _ => State::String,
            },
            State::Escape => match byte {
                b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"' => State::String,
                b'u' => State::Unicode(4),
                _ => return self.fail(byte, "in string escape code"),
            },
            State::Unicode(left) if byte.is_ascii_hexdigit() => match left {
                0 | 1 => State::String,
                _ => State::Unicode(left - 1),
            },
            State::Unicode(_) => return self.fail(byte, "in \\u hexadecimal character escape"),
            State::Literal(word, left) => return self.literal(byte, word, left),
            State::Failed => return self.fail(byte, "after an error"),
            _ => return self.number(byte),
        };
        Ok(Step::Inside)
    }

    /// Handles the first byte of a value.
    fn begin_value(&mut self, byte: u8) -> Result<Step, Error> {
        self.seen_value = true;
        self.state = match byte {
            b'{' => return self.open(byte, Container::ObjectKey, State::KeyOrEnd),
            b'[' => return self.open(byte, Container::Array, State::ValueOrEnd),
            b'"' => State::String,
            b'-' => State::Minus,
            b'0' => State::Zero,
            b'1'..=b'9' => State::Digits,
            b't' => State::Literal("true", "rue"),
            b'f' => State::Literal("false", "alse"),
            b'n' => State::Literal("null", "ull"),
            _ => return self.fail(byte, "looking for beginning of value"),
        };
        Ok(Step::Inside)
    }

    fn open(&mut self, byte: u8, container: Container, state: State) -> Result<Step, Error> {
        if self.containers.len() >= MAX_DEPTH {
            return self.fail(byte, "exceeded max depth");
        }
        self.containers.push(container);
        self.state = state;
        Ok(Step::Inside)
    }

    fn set_container(&mut self, container: Container) {
        if let Some(last) = self.containers.last_mut() {
            *last = container;
        }
    }

    /// Handles the end of a string or literal. Its end is reported with the next byte, as for
    /// numbers, whose end is not known before.
    fn end_scalar(&mut self) -> Step {
        self.state = State::EndOfValue;
        Step::Inside
    }

    fn after_value(&mut self, byte: u8) -> Result<Step, Error> {
        let Some(container) = self.containers.last().copied() else { return Ok(Step::After) };
        self.state = State::EndOfValue;
        let (container, state) = match (container, byte) {
            (_, b' ' | b'\t' | b'\r' | b'\n') => return Ok(Step::Inside),
            (Container::ObjectKey, b':') => (Container::ObjectValue, State::Value),
            (Container::ObjectValue, b',') => (Container::ObjectKey, State::Key),
            (Container::Array, b',') => (Container::Array, State::Value),
            (Container::ObjectValue, b'}') | (Container::Array, b']') => {
                self.containers.pop();
                return Ok(if self.containers.is_empty() { Step::Last } else { Step::Inside });
            }
            (Container::ObjectKey, _) => return self.fail(byte, "after object key"),
            (Container::ObjectValue, _) => return self.fail(byte, "after object key:value pair"),
            (Container::Array, _) => return self.fail(byte, "after array element"),
        };
        self.set_container(container);
        self.state = state;
        Ok(Step::Inside)
    }

    fn literal(&mut self, byte: u8, word: &'static str, left: &'static str) -> Result<Step, Error> {
        let expected = left.chars().next().unwrap_or_default();
        if char::from(byte) != expected {
            return self.fail(byte, &format!("in literal {word} (expecting '{expected}')"));
        }
        let left = left.get(1..).unwrap_or_default();
        if left.is_empty() {
            return Ok(self.end_scalar());
        }
        self.state = State::Literal(word, left);
        Ok(Step::Inside)
    }

    fn number(&mut self, byte: u8) -> Result<Step, Error> {
        self.state = match (self.state, byte) {
            (State::Minus, b'0') => State::Zero,
            (State::Minus, b'1'..=b'9') | (State::Digits, b'0'..=b'9') => State::Digits,
            (State::Minus, _) => return self.fail(byte, "in numeric literal"),
            (State::Zero | State::Digits, b'.') => State::Point,
            (State::Point | State::Fraction, b'0'..=b'9') => State::Fraction,
            (State::Point, _) => {
                return self.fail(byte, "after decimal point in numeric literal");
            }
            (State::Zero | State::Digits | State::Fraction, b'e' | b'E') => State::Exponent,
            (State::Exponent, b'+' | b'-') => State::ExponentSign,
            (State::Exponent | State::ExponentSign | State::ExponentDigits, b'0'..=b'9') => {
                State::ExponentDigits
            }
            (State::Exponent | State::ExponentSign, _) => {
                return self.fail(byte, "in exponent of numeric literal");
            }
            _ => return self.after_value(byte),
        };
        Ok(Step::Inside)
    }

    fn fail(&mut self, byte: u8, what: &str) -> Result<Step, Error> {
        self.state = State::Failed;
        Err(Error::new(format!("invalid character {} {what}", quote_byte(byte))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(text: &[u8]) -> Result<Option<usize>, String> {
        let whole = Scanner::new().feed(text);
        // The result must not depend on how the text is split.
        let mut scanner = Scanner::new();
        let mut at = 0;
        let by_bytes = loop {
            let Some(byte) = text.get(at) else { break Ok(None) };
            match scanner.feed(&[*byte]) {
                Ok(None) => at += 1,
                Ok(Some(part)) => break Ok(Some(at + part)),
                Err(error) => break Err(error),
            }
        };
        assert_eq!(whole, by_bytes);
        let ended = match whole {
            Ok(None) => scanner.end().map(|whole| whole.then_some(text.len())),
            other => other,
        };
        ended.map_err(|error| error.to_string())
    }

    #[test]
    fn finds_the_end_of_the_first_value() {
        for (text, end) in [
            (r#" {"a":[1,{"b":"}\""}]} rest"#, Some(22)),
            ("[]]", Some(2)),
            ("1 2", Some(1)),
            ("-0.5e+7", Some(7)),
            ("true", Some(4)),
            ("\"\\u00fc\"x", Some(8)),
            ("nullx", Some(4)),
            ("  \r\n", None),
            ("", None),
        ] {
            assert_eq!(first(text.as_bytes()), Ok(end), "{text}");
        }
    }

    #[test]
    fn errors_have_the_texts_of_go() {
        for (text, error) in [
            ("x", "invalid character 'x' looking for beginning of value"),
            ("{x", "invalid character 'x' looking for beginning of object key string"),
            ("{\"a\",", "invalid character ',' after object key"),
            ("{\"a\":1]", "invalid character ']' after object key:value pair"),
            ("[1}", "invalid character '}' after array element"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("{\"a\":1,}", "invalid character '}' looking for beginning of object key string"),
            ("\"\n", "invalid character '\\n' in string literal"),
            ("\"\\x", "invalid character 'x' in string escape code"),
            ("\"\\u12x", "invalid character 'x' in \\u hexadecimal character escape"),
            ("-x", "invalid character 'x' in numeric literal"),
            ("1.x", "invalid character 'x' after decimal point in numeric literal"),
            ("1e+x", "invalid character 'x' in exponent of numeric literal"),
            ("trUe", "invalid character 'U' in literal true (expecting 'u')"),
            ("[01]", "invalid character '1' after array element"),
            ("{", "unexpected EOF"),
            ("\"", "unexpected EOF"),
            ("tru", "unexpected EOF"),
        ] {
            assert_eq!(first(text.as_bytes()), Err(error.to_owned()), "{text}");
        }
    }

    #[test]
    fn limits_the_nesting_depth() {
        let deep = |depth| [vec![b'['; depth], vec![b']'; depth]].concat();
        assert_eq!(first(&deep(MAX_DEPTH)), Ok(Some(2 * MAX_DEPTH)));
        let error = "invalid character '[' exceeded max depth".to_owned();
        assert_eq!(first(&deep(MAX_DEPTH + 1)), Err(error));
    }
}
