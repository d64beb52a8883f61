//! Reading of JSON objects member by member. `serde_json` limits the depth of nested values, which
//! a tree exceeds.

use serde::Deserialize;

use crate::SnapshotError;

#[derive(Debug)]
pub(crate) struct JsonReader<'a> {
    json: &'a [u8],
    at: usize,
}

impl<'a> JsonReader<'a> {
    pub(crate) fn new(json: &'a [u8]) -> Self {
        Self { json, at: 0 }
    }

    pub(crate) fn error(&self, reason: impl ToString) -> SnapshotError {
        SnapshotError { position: self.at, reason: reason.to_string() }
    }

    /// Reads a value, which must not be nested deeply.
    pub(crate) fn value<T: Deserialize<'a>>(&mut self) -> Result<T, SnapshotError> {
        let rest = self.json.get(self.at..).unwrap_or_default();
        let mut values = serde_json::Deserializer::from_slice(rest).into_iter();
        let value = values.next();
        let len = values.byte_offset();
        let value = value.ok_or_else(|| self.error("unexpected end"))?;
        let value = value.map_err(|error| self.error(error))?;
        self.at += len;
        Ok(value)
    }

    /// Reads the start of an object. Returns false for `null`.
    pub(crate) fn begin_object(&mut self) -> Result<bool, SnapshotError> {
        if self.skip(b'{') {
            return Ok(true);
        }
        self.value::<()>()?;
        Ok(false)
    }

    /// Reads the name of the next member, or the end of the object.
    pub(crate) fn next_name(&mut self) -> Result<Option<String>, SnapshotError> {
        if self.skip(b'}') {
            return Ok(None);
        }
        self.skip(b',');
        let name = self.value()?;
        if self.skip(b':') { Ok(Some(name)) } else { Err(self.error("expected a colon")) }
    }

    /// Skips white space, and then this byte if it is there.
    fn skip(&mut self, byte: u8) -> bool {
        let rest = self.json.get(self.at..).unwrap_or_default();
        self.at += rest.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        let is_next = self.json.get(self.at) == Some(&byte);
        self.at += usize::from(is_next);
        is_next
    }
}
