//! Checks of the listen URLs that a start makes before it binds them.

use pintle_net::Url;

use super::{Listen, Tls};
use crate::options::Finding;

impl Listen {
    /// Checks that each URL can be served with the TLS settings. The error lists all problems.
    pub fn check(&self, tls: &Tls) -> Result<(), Finding> {
        let (peer, client) =
            (tls.peer_auto || !tls.peer.is_empty(), tls.client_auto || !tls.client.is_empty());
        let mut errors: Vec<String> = Vec::new();
        errors.extend(
            pintle_net::unsupported_cipher_suites(&tls.peer.cipher_suites)
                .err()
                .map(|error| error.to_string()),
        );
        if let Some(url) = find_secure(&self.peer).filter(|_| !peer) {
            let address = url.address();
            errors.push(format!(
                "cannot listen on TLS for {address}: KeyFile and CertFile are not presented"
            ));
        }
        let url = find_secure(&self.client).or(find_secure(&self.client_http));
        if let Some(url) = url.filter(|_| !client) {
            errors.push(format!(
                "TLS key/cert (--cert-file, --key-file) must be provided for client url {url} \
                 with HTTPS scheme"
            ));
        }
        let is_client_address = |url: &&Url| {
            url.port() != "0" && self.client.iter().any(|other| other.address() == url.address())
        };
        if let Some(url) = self.client_http.iter().find(is_client_address) {
            errors.push(format!(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same \
                 url {url}"
            ));
        }
        if find_secure(&self.metrics).is_some() && !client {
            errors.push(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics \
                 secure url"
                    .to_owned(),
            );
        }
        if errors.is_empty() { Ok(()) } else { Err(Finding::new(errors.join("; "))) }
    }
}

fn find_secure(urls: &[Url]) -> Option<&Url> {
    urls.iter().find(|url| url.scheme().is_secure())
}

#[cfg(test)]
mod tests {
    use pintle_net::{SocketOptions, parse_urls};

    use crate::member::{Listen, Tls};

    fn listen(peer: &str, client: &str, client_http: &str, metrics: &str) -> Listen {
        let urls = |list: &str| match list {
            "" => Vec::new(),
            list => parse_urls(list).expect("the text is valid"),
        };
        Listen {
            peer: urls(peer),
            client: urls(client),
            client_http: urls(client_http),
            metrics: urls(metrics),
            socket: SocketOptions::default(),
        }
    }

    #[test]
    fn refuses_listeners_that_cannot_open_with_etcds_texts() {
        let plain = "http://127.0.0.1:1";
        let none = Tls::default();
        let auto = Tls { client_auto: true, peer_auto: true, ..Tls::default() };
        let all = "https://127.0.0.1:1";
        assert_eq!(listen(all, all, "unixs://a:1", all).check(&auto), Ok(()));
        let mut weak = auto;
        for (suite, text) in [
            ("x", "unexpected TLS cipher suite \"x\""),
            (
                "TLS_RSA_WITH_AES_128_CBC_SHA",
                "no TLS cipher suite is left: pintle does not support \
                 TLS_RSA_WITH_AES_128_CBC_SHA, which have no forward secrecy or a weak cipher; \
                 add TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            ),
        ] {
            weak.peer.cipher_suites = vec![suite.to_owned()];
            assert_eq!(listen(plain, plain, "", "").check(&weak).expect_err(text).text, text);
        }
        assert_eq!(listen(plain, plain, "unix://a:1", plain).check(&none), Ok(()));
        let cases = [
            (
                listen("https://127.0.0.1:1", plain, "", ""),
                "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented",
            ),
            (
                listen(plain, "unixs://a:1", "", ""),
                "TLS key/cert (--cert-file, --key-file) must be provided for client url \
                 unixs://a:1 with HTTPS scheme",
            ),
            (
                listen(plain, plain, plain, ""),
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same \
                 url http://127.0.0.1:1",
            ),
            (
                listen(plain, plain, "", "https://127.0.0.1:1"),
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics \
                 secure url",
            ),
        ];
        let both = listen(all, all, "", "").check(&none).expect_err("there are no certificates");
        assert!(both.text.contains("not presented; TLS key/cert"), "{both}");
        for (listen, text) in cases {
            assert_eq!(listen.check(&none).expect_err(text).text, text);
        }
    }
}
