//! The names by which the audit log can be filtered.

/// Returns all names of methods and services that can match a call.
pub fn audit_methods() -> Vec<String> {
    let rpcs = crate::service::rpc_table::rows().into_iter();
    let calls = rpcs.map(|(service, method, _)| (service, method));
    let names = |(service, method): (&str, &str)| {
        [method.to_owned(), service.to_owned(), format!("{service}/{method}")]
    };
    calls.chain(crate::v2::audit::calls()).flat_map(names).collect()
}
