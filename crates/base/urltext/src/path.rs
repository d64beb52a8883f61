//! Paths without redundant elements.

use std::borrow::Cow;

/// Returns the absolute path without empty, `.` and `..` elements, like Go's `path.Clean`.
pub fn clean_path(path: &str) -> Cow<'_, str> {
    let is_special = |name: &str| matches!(name, "" | "." | "..");
    if path == "/" || path.strip_prefix('/').is_some_and(|names| !names.split('/').any(is_special))
    {
        return Cow::Borrowed(path);
    }
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => {
                names.pop();
            }
            _ => names.push(name),
        }
    }
    Cow::Owned(format!("/{}", names.join("/")))
}

/// Returns the [clean path](clean_path), but keeps a slash at its end, like Go's `http.ServeMux`.
pub fn canonical_path(path: &str) -> Cow<'_, str> {
    let mut canonical = clean_path(path);
    if path.ends_with('/') && canonical != "/" {
        canonical.to_mut().push('/');
    }
    canonical
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleans_as_go_does() {
        for (path, expected) in [
            ("/", "/"),
            ("", "/"),
            ("//", "/"),
            ("/1/foo", "/1/foo"),
            ("/1/foo/", "/1/foo"),
            ("1//foo", "/1/foo"),
            ("/1/./a/../b", "/1/b"),
            ("/../..", "/"),
            ("/...", "/..."),
        ] {
            assert_eq!(clean_path(path), expected, "{path:?}");
        }
    }

    #[test]
    fn canonical_paths_keep_a_slash_at_the_end() {
        for (path, expected) in
            [("", "/"), ("a", "/a"), ("//a/./b/../c/", "/a/c/"), ("/..", "/"), ("/a/*", "/a/*")]
        {
            assert_eq!(canonical_path(path), expected);
        }
    }
}
