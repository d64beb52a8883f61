use serde_json::{Map, Value};

use super::AuthError;
use super::list::List;

/// The members of a JSON object, read as Go does: names ignore the case, `null` is the same as an
/// absent member, and unknown members are ignored.
#[derive(Debug)]
pub(super) struct Members<'a>(Option<&'a Map<String, Value>>);

/// Reads the first value of a text. The rest is ignored, as in etcd.
pub(super) fn parse(json: &[u8]) -> Result<Value, AuthError> {
    let text = String::from_utf8_lossy(json);
    let mut values = serde_json::Deserializer::from_str(&text).into_iter();
    values.next().and_then(Result::ok).ok_or(AuthError::InvalidJson)
}

impl<'a> Members<'a> {
    pub(super) fn new(value: &'a Value) -> Result<Self, AuthError> {
        match value {
            Value::Null => Ok(Self(None)),
            Value::Object(members) => Ok(Self(Some(members))),
            _ => Err(AuthError::InvalidJson),
        }
    }

    /// Returns the value of a member unless it is `null`.
    pub(super) fn get(&self, name: &str) -> Option<&'a Value> {
        let members = self.0?;
        let ignoring_case = || {
            let mut others = members.iter();
            others.find_map(|(other, value)| other.eq_ignore_ascii_case(name).then_some(value))
        };
        members.get(name).or_else(ignoring_case).filter(|value| !value.is_null())
    }

    /// Returns a member that is an object.
    pub(super) fn object(&self, name: &str) -> Result<Self, AuthError> {
        Self::new(self.get(name).unwrap_or(&Value::Null))
    }

    /// Returns a member that is a string, by default an empty one.
    pub(super) fn string(&self, name: &str) -> Result<String, AuthError> {
        self.get(name).map_or(Ok(String::new()), string)
    }

    /// Returns a member that is a list of strings.
    pub(super) fn list(&self, name: &str) -> Result<List, AuthError> {
        match self.get(name) {
            None => Ok(List::default()),
            Some(Value::Array(items)) => {
                let items: Result<_, _> = items.iter().map(string).collect();
                items.map(|items| List(Some(items)))
            }
            Some(_) => Err(AuthError::InvalidJson),
        }
    }
}

fn string(value: &Value) -> Result<String, AuthError> {
    match value {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text.clone()),
        _ => Err(AuthError::InvalidJson),
    }
}
