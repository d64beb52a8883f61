//! Descriptions of messages for the conversion. The tables are generated.

use crate::generated_json::METHODS;

/// A message with its fields in the order of their declaration.
#[derive(Debug)]
pub struct Schema {
    /// The full name, such as `etcdserverpb.PutRequest`.
    pub name: &'static str,
    pub fields: &'static [Field],
}

/// A field of a message.
#[derive(Debug)]
pub struct Field {
    /// The field number.
    pub number: u32,
    /// The name in the `.proto` file. It is used for writing and accepted for reading.
    pub name: &'static str,
    /// The name in lowerCamelCase. It is accepted for reading.
    pub json_name: &'static str,
    /// The type of its values.
    pub kind: Kind,
    /// Whether it is a list.
    pub repeated: bool,
    /// The full name of its oneof, if any.
    pub oneof: Option<&'static str>,
}

/// The type of a field.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// `bool`
    Bool,
    /// `int32`
    Int32,
    /// `int64`
    Int64,
    /// `uint32`
    Uint32,
    /// `uint64`
    Uint64,
    /// `string`
    String,
    /// `bytes`
    Bytes,
    /// An enum.
    Enum(&'static Enum),
    /// A message.
    Message(&'static Schema),
}

/// An enum.
#[derive(Debug)]
pub struct Enum {
    /// The numbers and their names.
    pub names: &'static [(i32, &'static str)],
}

/// An RPC method.
#[derive(Debug)]
pub struct Method {
    /// The path, such as `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// The request message.
    pub request: &'static Schema,
    /// The response message.
    pub response: &'static Schema,
}

/// Returns the method with a gRPC path.
pub fn method(path: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.path == path)
}

/// Returns the schema of a response, or of a message that a response contains, by its full name.
pub fn response_schema(name: &str) -> Option<&'static Schema> {
    METHODS.iter().map(|method| method.response).find_map(|response| {
        if response.name == name {
            return Some(response);
        }
        response.fields.iter().find_map(|field| match field.kind {
            Kind::Message(part) if part.name == name => Some(part),
            _ => None,
        })
    })
}

impl Field {
    /// Creates a field with a single value.
    pub(crate) const fn new(
        number: u32,
        name: &'static str,
        json_name: &'static str,
        kind: Kind,
    ) -> Self {
        Self { number, name, json_name, kind, repeated: false, oneof: None }
    }

    /// Turns the field into a list.
    pub(crate) const fn list(mut self) -> Self {
        self.repeated = true;
        self
    }

    /// Makes the field a member of a oneof.
    pub(crate) const fn one_of(mut self, oneof: &'static str) -> Self {
        self.oneof = Some(oneof);
        self
    }

    /// Returns the tag that precedes each encoded value: the field number and the wire type.
    pub(crate) fn tag(&self) -> u64 {
        u64::from(self.number) << 3 | if self.kind.is_delimited() { 2 } else { 0 }
    }
}

impl Kind {
    /// Returns whether values are encoded with their length.
    pub(crate) fn is_delimited(self) -> bool {
        matches!(self, Self::String | Self::Bytes | Self::Message(_))
    }

    /// Returns the name for errors.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Uint32 => "uint32",
            Self::Uint64 => "uint64",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Enum(_) => "enum",
            Self::Message(_) => "message",
        }
    }
}

impl Enum {
    pub(crate) fn number_of(&self, name: &str) -> Option<i32> {
        self.names.iter().find(|(_, known)| *known == name).map(|(number, _)| *number)
    }

    pub(crate) fn name_of(&self, number: i32) -> Option<&'static str> {
        self.names.iter().find(|(known, _)| *known == number).map(|(_, name)| *name)
    }
}

impl Schema {
    /// Returns the field with a number, and its index. The search starts at the index `from`.
    pub(crate) fn by_number(&self, number: u32, from: usize) -> Option<(usize, &'static Field)> {
        let (before, after) = self.fields.split_at_checked(from)?;
        let find = |fields: &'static [Field], at| {
            let index = fields.iter().position(|field| field.number == number)?;
            Some((index + at, fields.get(index)?))
        };
        find(after, from).or_else(|| find(before, 0))
    }

    /// Returns the field with a name, and its index.
    pub(crate) fn by_name(&self, name: &str) -> Option<(usize, &'static Field)> {
        let of_json = self.fields.iter().position(|field| field.json_name == name);
        let index = of_json.or_else(|| self.fields.iter().position(|field| field.name == name))?;
        Some((index, self.fields.get(index)?))
    }
}
