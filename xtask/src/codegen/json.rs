//! Generates `crates/base/proto/src/generated/json.rs`, the tables for converting messages to JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Context as _, bail};
use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
};

/// Packages with services that accept JSON.
const PACKAGES: [&str; 3] = ["etcdserverpb", "v3electionpb", "v3lockpb"];

/// Returns the code of the tables for all messages that the services and log entries use.
pub(super) fn tables(set: &FileDescriptorSet) -> anyhow::Result<String> {
    let mut tables = Tables { types: Types::new(set), code: BTreeMap::new() };
    let mut methods = String::new();
    for file in set.file.iter().filter(|file| PACKAGES.contains(&file.package())) {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let request = tables.message_table(method.input_type())?;
                let response = tables.message_table(method.output_type())?;
                writeln!(
                    methods,
                    "Method {{ path: {path:?}, request: &{request}, response: &{response} }},"
                )?;
            }
        }
    }
    let log_request = tables.message_table(".etcdserverpb.InternalRaftRequest")?;
    let tables: String = tables.code.into_values().collect();
    Ok(format!(
        "use crate::json::{{Enum, Field, Kind, Method, Schema}};\n\n\
         /// All calls.\npub(crate) static METHODS: &[Method] = &[{methods}];\n\n\
         /// The request in a log entry.\n\
         pub(crate) static INTERNAL_RAFT_REQUEST: &Schema = &{log_request};\n\n{tables}"
    ))
}

/// All declared types by their full names, which begin with a dot.
struct Types<'a> {
    messages: BTreeMap<String, &'a DescriptorProto>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
}

impl<'a> Types<'a> {
    fn new(set: &'a FileDescriptorSet) -> Self {
        let mut types = Self { messages: BTreeMap::new(), enums: BTreeMap::new() };
        for file in &set.file {
            let package = format!(".{}", file.package());
            for declared in &file.enum_type {
                types.enums.insert(format!("{package}.{}", declared.name()), declared);
            }
            file.message_type.iter().for_each(|message| types.add(&package, message));
        }
        types
    }

    fn add(&mut self, scope: &str, message: &'a DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        for declared in &message.enum_type {
            self.enums.insert(format!("{name}.{}", declared.name()), declared);
        }
        message.nested_type.iter().for_each(|nested| self.add(&name, nested));
        self.messages.insert(name, message);
    }
}

struct Tables<'a> {
    types: Types<'a>,
    /// The generated code of each type, by its full name.
    code: BTreeMap<String, String>,
}

impl Tables<'_> {
    /// Generates the tables of a message and of the types of its fields. Returns the name of the
    /// static.
    fn message_table(&mut self, name: &str) -> anyhow::Result<String> {
        let constant = constant(name);
        if self.code.contains_key(name) {
            return Ok(constant);
        }
        let message = *self.types.messages.get(name).with_context(|| format!("no {name}"))?;
        // Inserted before the fields are processed, since a message can contain itself, as
        // `TxnRequest` does.
        self.code.insert(name.to_owned(), String::new());
        if message.field.len() > 64 {
            bail!("{name} has more than 64 fields, which the JSON parser does not support");
        }
        let mut fields = String::new();
        for field in &message.field {
            let oneof_index = field.oneof_index.filter(|_| !field.proto3_optional());
            let oneof = oneof_index.and_then(|index| message.oneof_decl.get(index as usize));
            fields.push_str(&self.field_code(field).with_context(|| format!("in {name}"))?);
            if let Some(oneof) = oneof {
                write!(fields, ".one_of({:?})", format!("{}.{}", &name[1..], oneof.name()))?;
            }
            fields.push(',');
        }
        let code = format!(
            "static {constant}: Schema = Schema {{ name: {:?}, fields: &[{fields}] }};\n",
            &name[1..]
        );
        self.code.insert(name.to_owned(), code);
        Ok(constant)
    }

    fn field_code(&mut self, field: &FieldDescriptorProto) -> anyhow::Result<String> {
        let kind = match field.r#type() {
            Type::Bool => "Bool".to_owned(),
            Type::Int32 => "Int32".to_owned(),
            Type::Int64 => "Int64".to_owned(),
            Type::Uint32 => "Uint32".to_owned(),
            Type::Uint64 => "Uint64".to_owned(),
            Type::String => "String".to_owned(),
            Type::Bytes => "Bytes".to_owned(),
            Type::Enum => format!("Enum(&{})", self.enum_table(field.type_name())?),
            Type::Message => format!("Message(&{})", self.message_table(field.type_name())?),
            other => {
                bail!("{} has the type {other:?}, which is not supported in JSON", field.name())
            }
        };
        let (number, name, json) = (field.number(), field.name(), field.json_name());
        let list = if field.label() == Label::Repeated { ".list()" } else { "" };
        Ok(format!("Field::new({number}, {name:?}, {json:?}, Kind::{kind}){list}"))
    }

    /// Generates the table of an enum. Returns the name of the static.
    fn enum_table(&mut self, name: &str) -> anyhow::Result<String> {
        let constant = constant(name);
        let declared = self.types.enums.get(name).with_context(|| format!("no {name}"))?;
        let names: String = declared
            .value
            .iter()
            .map(|value| format!("({}, {:?}),", value.number(), value.name()))
            .collect();
        let code = format!("static {constant}: Enum = Enum {{ names: &[{names}] }};\n");
        self.code.insert(name.to_owned(), code);
        Ok(constant)
    }
}

/// Returns the name of the static for a type, for example `ETCDSERVERPB_PUT_REQUEST` for
/// `.etcdserverpb.PutRequest`.
fn constant(name: &str) -> String {
    let mut out = String::new();
    let mut before = '_';
    for c in name.trim_start_matches('.').chars() {
        if c.is_ascii_uppercase() && (before.is_ascii_lowercase() || before.is_ascii_digit()) {
            out.push('_');
        }
        out.push(if c == '.' { '_' } else { c.to_ascii_uppercase() });
        before = c;
    }
    out
}
