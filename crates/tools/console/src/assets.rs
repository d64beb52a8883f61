//! The files of `web/` that a browser loads.

macro_rules! files {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../web/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "base.css",
    "layout.css",
    "pages.css",
    "api.js",
    "backups.js",
    "bytes.js",
    "chart.js",
    "delete.js",
    "diff.js",
    "documents.js",
    "edit.js",
    "export.js",
    "history.js",
    "hooks.js",
    "import.js",
    "key.js",
    "key-file.js",
    "keys.js",
    "leases.js",
    "main.js",
    "overview.js",
    "rights.js",
    "route.js",
    "space.js",
    "users.js",
    "widgets.js",
    "vendor/libraries.js",
    "vendor/LICENSES.txt",
];

/// Returns the content type and the text of a file; the start page for an empty path.
pub(crate) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let path = if path.is_empty() { "index.html" } else { path };
    let (_, text) = FILES.iter().find(|(name, _)| *name == path)?;
    let content_type = match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    Some((content_type, text))
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_files_together_are_small_even_without_compression() {
        assert!(super::FILES.iter().map(|(_, text)| text.len()).sum::<usize>() < 300_000);
    }
}
