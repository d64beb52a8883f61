//! Numbers and names of keys in messages.

use std::fmt::Display;

/// Number of names in a message.
const MAX_EXAMPLES: usize = 10;

/// Returns `1 key` or `N keys`.
pub fn count(count: usize) -> String {
    if count == 1 { "1 key".to_owned() } else { format!("{count} keys") }
}

/// Returns the first names of a list and the number of others.
pub fn examples<T: Display>(names: &[T]) -> String {
    let shown: Vec<_> = names.iter().take(MAX_EXAMPLES).map(T::to_string).collect();
    let rest = names.len().saturating_sub(MAX_EXAMPLES);
    let rest = if rest == 0 { String::new() } else { format!(" and {rest} more") };
    shown.join(", ") + &rest
}
