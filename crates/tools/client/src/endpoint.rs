use pintle_net::Url;

use crate::Error;

/// Returns the endpoints of lists that are separated by commas or line breaks, without the spaces
/// and double quotes around them, and without empty entries.
pub fn split_endpoints(lists: &[impl AsRef<str>]) -> Vec<String> {
    let entries = lists.iter().flat_map(|list| list.as_ref().split([',', '\n']));
    let entries = entries.map(|entry| entry.trim_matches(|c: char| c.is_whitespace() || c == '"'));
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

/// Returns the URL that clients connect to for an endpoint; with `http` if it has no scheme.
pub fn endpoint_url(endpoint: &str) -> Result<Url, Error> {
    Endpoint::parse(endpoint).map(|endpoint| endpoint.url)
}

/// The address of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    url: Url,
    /// Use TLS; `None` for `host:port` without a scheme, which does not tell.
    is_secure: Option<bool>,
    /// The path after `host:port`, without a slash at the end.
    path: String,
}

impl Endpoint {
    /// Parses a URL or `host:port`. Unlike the URL of a member, it may have a path, any host in
    /// brackets, or no host, which stands for this machine.
    pub(crate) fn parse(text: &str) -> Result<Endpoint, Error> {
        Endpoint::parse_with(text, false)
    }

    /// Parses like [`Endpoint::parse`], but an http or https URL needs no port.
    pub(crate) fn parse_http(text: &str) -> Result<Endpoint, Error> {
        Endpoint::parse_with(text, true)
    }

    fn parse_with(text: &str, has_default_port: bool) -> Result<Endpoint, Error> {
        let text = text.trim();
        let (scheme, rest) = match text.split_once(':') {
            Some((scheme, rest))
                if rest.starts_with("//") || matches!(scheme, "unix" | "unixs") =>
            {
                (Some(scheme.to_ascii_lowercase()), rest.trim_prefix("//"))
            }
            _ => (None, text),
        };
        let (address, path) = match scheme.as_deref() {
            Some("unix" | "unixs") => (rest.to_owned(), ""),
            Some("http") if has_default_port => address_and_path(rest, ":80"),
            Some("https") if has_default_port => address_and_path(rest, ":443"),
            _ => address_and_path(rest, ""),
        };
        let url = Url::parse(&format!("{}://{address}", scheme.as_deref().unwrap_or("http")));
        let url = url.map_err(|error| Error::Endpoint {
            endpoint: text.to_owned(),
            reason: error.to_string(),
        })?;
        let is_secure = scheme.map(|_| url.scheme().is_secure());
        Ok(Endpoint { url, is_secure, path: path.to_owned() })
    }

    /// Parses the endpoints of one client. As in etcd's client, an invalid one counts as
    /// unreachable, and those without a scheme use TLS if the first one does. Fails if none is
    /// valid.
    pub(crate) fn parse_all(
        lists: &[String],
        parse: fn(&str) -> Result<Endpoint, Error>,
    ) -> Result<Vec<Endpoint>, Error> {
        let texts = split_endpoints(lists);
        // The scheme counts even if the rest of the first endpoint is invalid.
        let first = texts.first().ok_or_else(Error::no_endpoints)?.to_ascii_lowercase();
        let needs_tls = first.starts_with("https://") || first.starts_with("unixs:");
        let (mut endpoints, mut errors) = (Vec::new(), Vec::new());
        for text in &texts {
            match parse(text) {
                Ok(endpoint) => {
                    let is_secure = endpoint.is_secure.or(needs_tls.then_some(true));
                    endpoints.push(Endpoint { is_secure, ..endpoint });
                }
                Err(error) => errors.push(error),
            }
        }
        for error in errors {
            if endpoints.is_empty() {
                return Err(error);
            }
            tracing::warn!(%error, "ignoring an invalid endpoint");
        }
        Ok(endpoints)
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn url(&self) -> &Url {
        &self.url
    }

    /// Returns true if the endpoint uses TLS. `by_default` applies to endpoints without a scheme.
    pub(crate) fn is_secure(&self, by_default: bool) -> bool {
        self.is_secure.unwrap_or(by_default)
    }

    /// Returns the URL to connect to, whose scheme tells whether it has TLS.
    pub(crate) fn dial_url(&self, by_default: bool) -> Url {
        match self.is_secure(by_default) {
            true => self.url.with_tls(),
            false => self.url.clone(),
        }
    }

    /// Returns the `:authority` pseudo-header of requests.
    pub(crate) fn authority(&self) -> String {
        match self.url.scheme().is_unix() {
            true => "localhost".to_owned(),
            false => self.url.address(),
        }
    }
}

/// Returns `host:port` and the path of a URL without its scheme.
fn address_and_path<'a>(text: &'a str, default_port: &str) -> (String, &'a str) {
    let text = text.split(['?', '#']).next().unwrap_or_default();
    let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let address = authority.rsplit('@').next().unwrap_or_default();
    let address = match address.rsplit_once(':').filter(|(_, port)| !port.contains(']')) {
        None => format!("{address}{default_port}"),
        Some(("", port)) => format!("127.0.0.1:{port}"),
        Some((host, port)) => match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(host) if !host.contains(':') => format!("{host}:{port}"),
            // A URL has `%25` before the zone of an IPv6 address.
            Some(host) if !host.contains("%25") => address.replace('%', "%25"),
            _ => address.to_owned(),
        },
    };
    (address, path.trim_end_matches('/'))
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url.address())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_urls_and_addresses() {
        for (text, address) in [
            ("localhost:2379", "localhost:2379"),
            (" http://10.0.0.1:1", "10.0.0.1:1"),
            ("https://a:1/", "a:1"),
            ("HTTP://user:secret@a:1/v3/x?b#c", "a:1"),
            (":1", "127.0.0.1:1"),
            ("http://:1", "127.0.0.1:1"),
            ("[a]:1", "a:1"),
            ("https://[10.0.0.1]:1", "10.0.0.1:1"),
            ("[::1]:2379", "[::1]:2379"),
            ("[fe80::1%eth0]:1", "[fe80::1%eth0]:1"),
            ("http://[fe80::1%25eth0]:1", "[fe80::1%eth0]:1"),
            ("unix-host:1", "unix-host:1"),
            ("unix:///run/x", "/run/x"),
            ("unix:/run/x", "/run/x"),
            ("unix:run/x", "run/x"),
            ("unixs:a:1", "a:1"),
        ] {
            assert_eq!(Endpoint::parse(text).expect(text).to_string(), address);
        }
        for (text, plain, by_default) in [
            ("a:1", false, true),
            ("http://a:1", false, false),
            ("https://a:1", true, true),
            ("unixs://a:1", true, true),
        ] {
            let endpoint = Endpoint::parse(text).expect(text);
            assert_eq!((endpoint.is_secure(false), endpoint.is_secure(true)), (plain, by_default));
        }
    }

    #[test]
    fn a_list_needs_one_valid_endpoint() {
        let parse = |list: &str| Endpoint::parse_all(&[list.to_owned()], Endpoint::parse);
        let expected = parse("a:1,b:1").expect("both are valid");
        for list in [",a:1, ,b:1,", "\"a:1\", \"b:1\"", "a:1\r\nb:1\n", "c,a:1,b:1"] {
            assert_eq!(parse(list).expect(list), expected, "{list}");
        }
        assert_eq!(parse(" ,"), Err(Error::no_endpoints()));
        assert!(matches!(parse("a,b"), Err(Error::Endpoint { .. })));
    }

    #[test]
    fn an_endpoint_without_a_scheme_uses_tls_if_the_first_one_does() {
        for (list, expected) in [
            ("https://a:1,b:1", true),
            ("https://a,b:1", true),
            ("http://a:1,b:1", false),
            ("http://a:1,https://b:1", true),
        ] {
            let endpoints = Endpoint::parse_all(&[list.to_owned()], Endpoint::parse).expect(list);
            assert_eq!(endpoints.last().expect(list).is_secure(false), expected, "{list}");
        }
    }

    #[test]
    fn rejects_invalid_endpoints() {
        for text in ["", "localhost", "ftp://a:1", "http://a/x:1", "a:1 b:1", "::1"] {
            let error = Endpoint::parse(text).expect_err(text);
            assert!(matches!(error, Error::Endpoint { .. }), "{text}");
        }
    }
}
