//! `--initial-cluster`: member names with their peer URLs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::url::{Url, UrlError};

/// Peer URLs by member name, written as `name=url,name=url`. A name is repeated for each of its
/// URLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InitialCluster {
    members: BTreeMap<String, Vec<Url>>,
}

impl InitialCluster {
    /// Parses `name=url,name=url`; empty items are ignored.
    pub fn parse(text: &str) -> Result<InitialCluster, UrlError> {
        let mut members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
        for item in text.split(',').filter(|item| !item.is_empty()) {
            let (name, url) = item.split_once('=').unwrap_or((item, ""));
            members.entry(name.to_owned()).or_default().push(Url::parse(url)?);
        }
        for urls in members.values_mut() {
            urls.sort();
        }
        Ok(InitialCluster { members })
    }

    /// Returns all members with their sorted peer URLs.
    pub fn members(&self) -> &BTreeMap<String, Vec<Url>> {
        &self.members
    }

    /// Returns whether no URL occurs twice.
    pub fn has_unique_urls(&self) -> bool {
        let mut seen = BTreeSet::new();
        self.members.values().flatten().all(|url| seen.insert(url))
    }

    /// Returns the peer URLs of a member.
    pub fn urls_of(&self, name: &str) -> Option<&[Url]> {
        self.members.get(name).map(Vec::as_slice)
    }
}

/// Formats sorted `name=url` pairs.
impl fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut pairs: Vec<String> = self
            .members
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
            .collect();
        pairs.sort();
        f.write_str(&pairs.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::InitialCluster;

    #[test]
    fn groups_urls_by_member() {
        let text = "b=http://b:2380,a=http://a:2,a=http://a:1,";
        let cluster = InitialCluster::parse(text).expect("the text is valid");
        assert_eq!(cluster.members().len(), 2);
        assert_eq!(cluster.urls_of("a").expect("it exists").len(), 2);
        assert_eq!(cluster.urls_of("c"), None);
        assert_eq!(cluster.to_string(), "a=http://a:1,a=http://a:2,b=http://b:2380");
    }

    #[test]
    fn refuses_a_member_without_a_url() {
        let error = InitialCluster::parse("a").expect_err("the member has no URL").to_string();
        assert_eq!(error, "URL scheme must be http, https, unix, or unixs: ");
    }

    #[test]
    fn an_empty_text_is_an_empty_cluster() {
        assert!(InitialCluster::parse("").expect("the text is valid").members().is_empty());
    }
}
