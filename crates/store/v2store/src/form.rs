//! Parameters from the query and the form of a request, by the rules of Go's `net/http`.

use std::borrow::Cow;

use bytes::Bytes;

use crate::media_type;
use crate::url::{UrlPart, unescape};
use crate::{Error, ErrorCode, HttpRequest};

/// The size limit of forms, in bytes. It is that of etcd.
pub const MAX_FORM_LEN: usize = 10 << 20;

/// The parameters of a request: the first value of each known name.
#[derive(Debug)]
pub(crate) struct Form<'a> {
    names: &'static [&'static str],
    values: Vec<(&'static str, Cow<'a, [u8]>)>,
}

impl<'a> Form<'a> {
    /// Reads the parameters with the given names. Those of the body take precedence over the query.
    pub(crate) fn parse(
        http: &HttpRequest<'a>,
        names: &'static [&'static str],
    ) -> Result<Self, Error> {
        let mut form = Self { names, values: Vec::new() };
        let from_body = form_in_body(http).and_then(|body| form.add_all(body));
        let from_query = form.add_all(http.query.as_bytes());
        match from_body.and(from_query) {
            Ok(()) => Ok(form),
            Err(cause) => Err(Error::in_request(ErrorCode::InvalidForm, cause)),
        }
    }

    /// Adds `name=value&name=value`. Returns the error that Go reports if there are several.
    fn add_all(&mut self, text: &'a [u8]) -> Result<(), String> {
        let mut result = Ok(());
        for parameter in text.split(|byte| *byte == b'&') {
            if parameter.contains(&b';') {
                result = Err("invalid semicolon separator in query".to_owned());
            } else if let Err(error) = self.add(parameter) {
                result = result.and(Err(error));
            }
        }
        result
    }

    fn add(&mut self, parameter: &'a [u8]) -> Result<(), String> {
        let name_len = parameter.iter().position(|byte| *byte == b'=');
        let (name, value) = parameter.split_at(name_len.unwrap_or(parameter.len()));
        let name = unescape(name, UrlPart::Query)?;
        let value = unescape(value.get(1..).unwrap_or_default(), UrlPart::Query)?;
        let known = self.names.iter().find(|known| known.as_bytes() == &*name);
        if let Some(name) = known.filter(|name| self.get(name).is_none()) {
            self.values.push((name, value));
        }
        Ok(())
    }

    /// Returns the value of a parameter. It may be empty.
    pub(crate) fn get(&self, name: &str) -> Option<&[u8]> {
        debug_assert!(self.names.contains(&name), "{name} is not read");
        self.values.iter().find(|(known, _)| *known == name).map(|(_, value)| &**value)
    }

    /// Removes and returns the value of a parameter, or nothing if it is missing.
    pub(crate) fn take(&mut self, name: &str) -> Bytes {
        let index = self.values.iter().position(|(known, _)| *known == name);
        match index.map(|index| self.values.swap_remove(index).1) {
            Some(Cow::Owned(value)) => value.into(),
            Some(Cow::Borrowed(value)) => Bytes::copy_from_slice(value),
            None => Bytes::new(),
        }
    }

    /// Returns a decimal number.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, InvalidValue> {
        let Some(value) = self.get(name) else { return Ok(None) };
        // `parse` also accepts a plus sign.
        let digits = Some(value).filter(|value| value.iter().all(u8::is_ascii_digit));
        let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        digits.and_then(|digits| digits.parse().ok()).map(Some).ok_or(InvalidValue)
    }

    /// Returns one of Go's words for true and false.
    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, InvalidValue> {
        match self.get(name) {
            None => Ok(None),
            Some(b"1" | b"t" | b"T" | b"TRUE" | b"true" | b"True") => Ok(Some(true)),
            Some(b"0" | b"f" | b"F" | b"FALSE" | b"false" | b"False") => Ok(Some(false)),
            Some(_) => Err(InvalidValue),
        }
    }
}

/// The value of a parameter does not have the right type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidValue;

/// Returns the form in the body, or nothing if the body is something else.
fn form_in_body<'a>(http: &HttpRequest<'a>) -> Result<&'a [u8], String> {
    if !http.may_have_form() || http.content_type.is_empty() {
        return Ok(&[]);
    }
    if media_type::parse(http.content_type)? != b"application/x-www-form-urlencoded" {
        return Ok(&[]);
    }
    if http.body.len() > MAX_FORM_LEN {
        return Err("http: POST too large".to_owned());
    }
    Ok(http.body)
}
