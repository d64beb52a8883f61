//! Paths of nodes: absolute, with `/` between the elements and none at the end.

/// Returns the elements of a clean path, each with the path that ends with it.
pub(crate) fn elements(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut start = 1;
    std::iter::from_fn(move || {
        let rest = path.get(start..).filter(|rest| !rest.is_empty())?;
        let end = start + rest.find('/').unwrap_or(rest.len());
        let element = (path.get(start..end)?, path.get(..end)?);
        start = end + 1;
        Some(element)
    })
}

/// Splits a clean path into the path of the parent and the name. The root has an empty name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    match path.rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None => ("/", path),
    }
}

/// Returns the limits, both excluded, of all paths below `path` in the order of strings: `0` is the
/// character after `/`.
pub(crate) fn limits_below(path: &str) -> (String, String) {
    let path = path.trim_end_matches('/');
    (format!("{path}/"), format!("{path}0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_paths() {
        let found: Vec<_> = elements("/1/a/bc").collect();
        assert_eq!(found, [("1", "/1"), ("a", "/1/a"), ("bc", "/1/a/bc")]);
        assert_eq!(elements("/").count(), 0);
        assert_eq!(split("/1/a"), ("/1", "a"));
        assert_eq!(split("/1"), ("/", "1"));
        assert_eq!(split("/"), ("/", ""));
    }
}
