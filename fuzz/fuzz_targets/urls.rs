//! Parses URLs and lists of members from flags.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pintle_net::{InitialCluster, Url, check_advertised, check_bindable, parse_urls};

fuzz_target!(|text: &str| {
    if let Ok(url) = Url::parse(text) {
        let again = Url::parse(url.as_str()).expect("a formatted URL is valid");
        // Spaces at the end of an opaque part or of a query are kept if an empty part follows them.
        // The text does not contain this part, so the spaces are trimmed when it is parsed again.
        assert_eq!(again.as_str(), url.as_str().trim());
    }
    if let Ok(urls) = parse_urls(text) {
        assert!(urls.is_sorted());
        // The checks must not panic, whatever they return.
        let _ = (check_bindable(&urls), check_advertised(&urls));
    }
    let _ = InitialCluster::parse(text);
});
