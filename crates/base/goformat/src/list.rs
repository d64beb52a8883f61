//! Lists in the fields of the log.

/// Returns the items as a list of JSON, for a field such as `urls = %json_list(&urls)`.
pub fn json_list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    serde_json::Value::from_iter(items.into_iter().map(|item| item.to_string())).to_string()
}
