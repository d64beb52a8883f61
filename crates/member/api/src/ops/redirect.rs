//! Redirects to the canonical form of a path, as by Go's `http.ServeMux`.

use bytes::Bytes;
use http::header::LOCATION;
use http::{HeaderValue, Method, Response, StatusCode, Uri};

use crate::http_response::typed_response;

/// Returns the canonical path of a request, with its query; `None` if the request already has it.
/// `lacks_slash` tells whether a path is canonical only with a slash at its end.
pub(super) fn location(
    method: &Method,
    uri: &Uri,
    lacks_slash: impl Fn(&str) -> bool,
) -> Option<String> {
    if *method == Method::CONNECT {
        return None;
    }
    let path = uri.path();
    let mut clean = pintle_urltext::canonical_path(path);
    if lacks_slash(&clean) {
        clean.to_mut().push('/');
    }
    if clean == path {
        return None;
    }
    // Go encodes the path again, and with it the percent signs of its escapes.
    let clean = clean.replace('%', "%25");
    Some(match uri.query() {
        Some(query) => format!("{clean}?{query}"),
        None => clean,
    })
}

/// Returns a redirect; only GET and HEAD get a body.
pub(super) fn response(method: &Method, location: &str) -> Response<Bytes> {
    let mut response = if *method == Method::GET || *method == Method::HEAD {
        let link = location.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let link = link.replace('"', "&#34;").replace('\'', "&#39;");
        let body = format!("<a href=\"{link}\">Temporary Redirect</a>.\n\n");
        typed_response(StatusCode::TEMPORARY_REDIRECT, "text/html; charset=utf-8", body)
    } else {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
        response
    };
    if let Ok(location) = HeaderValue::from_bytes(location.as_bytes()) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_redirected_to_their_canonical_form() {
        let is_v3 = |path: &str| path == "/v3";
        for (from, to) in [
            ("/v3/kv/range", None),
            ("/v3/kv/range/", None),
            ("/", None),
            ("/v3", Some("/v3/")),
            ("/v3?x=1", Some("/v3/?x=1")),
            ("//health", Some("/health")),
            ("/v3/kv/../kv/./range?x=1", Some("/v3/kv/range?x=1")),
            ("/../..", Some("/")),
            ("/a//%41/", Some("/a/%2541/")),
        ] {
            let uri: Uri = from.parse().expect("a valid path");
            assert_eq!(location(&Method::GET, &uri, is_v3).as_deref(), to, "{from}");
        }
        assert_eq!(location(&Method::GET, &Uri::from_static("/v3"), |_| false), None);
        assert_eq!(location(&Method::CONNECT, &Uri::from_static("/v3"), is_v3), None);
        let get = response(&Method::GET, "/a?\"");
        assert_eq!(get.body(), "<a href=\"/a?&#34;\">Temporary Redirect</a>.\n\n");
        assert!(response(&Method::POST, "/a").body().is_empty());
        assert!(response(&Method::GET, "/a?\u{e9}").headers().contains_key(LOCATION));
    }
}
