//! Generates `crates/base/proto/src/generated/rpc.rs`: path, request and reply of each gRPC method.

use std::fmt::Write as _;

use protox::prost_reflect::prost_types::FileDescriptorSet;

/// The streaming method that answers each request with one reply, and so also works as a unary one.
const KEEP_ALIVE: &str = "LeaseKeepAlive";

/// Returns the code of a constant for each method, and of `Rpc` for the requests of unary ones.
pub(super) fn methods(set: &FileDescriptorSet) -> anyhow::Result<String> {
    let mut code = "use super::{Method, Rpc};\n".to_owned();
    for file in &set.file {
        let package = match file.package() {
            // Our file joins several packages of OpenTelemetry. This one has the service.
            "opentelemetry" => "opentelemetry.proto.collector.trace.v1",
            package => package,
        };
        for service in &file.service {
            // It has a method `Watch`, too.
            let prefix = if service.name() == "Health" { "HEALTH_" } else { "" };
            for method in &service.method {
                let (service, name) = (format!("{package}.{}", service.name()), method.name());
                let constant = format!("{prefix}{}", constant_name(name));
                let request = rust_type(method.input_type());
                let reply = rust_type(method.output_type());
                let kind = if method.server_streaming() { "streaming" } else { "unary" };
                writeln!(
                    code,
                    "\n/// The {kind} method `{name}` of `{service}`.\n\
                     pub const {constant}: Method<{request}, {reply}> = \
                     Method::new({service:?}, {name:?}, \"/{service}/{name}\");"
                )?;
                if !method.server_streaming() || name == KEEP_ALIVE {
                    writeln!(
                        code,
                        "impl Rpc for {request} {{ \
                         type Reply = {reply}; const PATH: &str = {constant}.path; }}"
                    )?;
                }
            }
        }
    }
    Ok(code)
}

/// Returns `HASH_KV` for `HashKV`.
fn constant_name(method: &str) -> String {
    let (mut name, mut after_lowercase) = (String::new(), false);
    for letter in method.chars() {
        if after_lowercase && letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
        after_lowercase = letter.is_ascii_lowercase();
    }
    name
}

/// Returns `crate::etcdserverpb::HashKvRequest` for `.etcdserverpb.HashKVRequest`.
fn rust_type(full_name: &str) -> String {
    let mut parts = full_name.trim_start_matches('.').trim_start_matches("grpc.").split('.');
    let (module, name) = (parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default());
    format!("crate::{module}::{}", name.replace("KV", "Kv"))
}
