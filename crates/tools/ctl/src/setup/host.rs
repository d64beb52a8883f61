//! A member as the user names it, and its config file.

use std::net::IpAddr;
use std::path::Path;

use super::authority::{addresses, read_certificate};
use crate::Error;

/// A name must fit into a certificate's common name, which has 64 characters.
const MAX_NAME_LEN: usize = 56;

/// A member. Its name and address need no quotes in a shell.
#[derive(Debug, Clone)]
pub(super) struct Host {
    pub(super) name: String,
    /// An IP address without brackets, or a host name.
    pub(super) address: String,
}

impl Host {
    /// Parses `NAME=ADDRESS`. Neither part may be that of another member.
    pub(super) fn parse(text: &str, others: &[Host]) -> Result<Self, Error> {
        let bad = |problem: &str| Error::bad_arguments(format!("{text:?}: {problem}"));
        let (name, address) =
            text.split_once('=').ok_or_else(|| bad("write NAME=ADDRESS, as in a=10.0.0.1"))?;
        check_name(name)?;
        let address = match address.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => address.to_canonical().to_string(),
            _ if is_host_name(address) => address.to_lowercase(),
            _ => return Err(bad("give one IP address or host name, without https:// or a port")),
        };
        if others.iter().any(|other| other.name.eq_ignore_ascii_case(name)) {
            return Err(bad("another member has this name"));
        }
        if others.iter().any(|other| other.address == address) {
            return Err(bad(
                "another member has this address. On one machine, use `pintle dev --members 3`",
            ));
        }
        Ok(Self { name: name.to_owned(), address })
    }

    /// Returns the host of a directory, with the address in its certificate.
    pub(super) fn read(name: &str, dir: &Path) -> Result<Self, Error> {
        let info = read_certificate(&dir.join("pki/peer.crt")).map_err(|error| {
            let (problem, dir) = (error.text, dir.display());
            Error::failed(format!(
                "{problem}. Copy /etc/etcd of that host to {dir}. If the host is gone for good, \
                 delete that directory"
            ))
        })?;
        let address = addresses(&info).into_iter().next().unwrap_or_default();
        // Both go into printed commands, and the files may come from a host.
        Self::parse(&format!("{name}={address}"), &[])
    }

    /// Returns the addresses for which its certificates are valid.
    pub(super) fn certified_addresses(&self) -> Vec<String> {
        vec![self.address.clone(), "127.0.0.1".to_owned()]
    }

    /// Returns the host in the URLs on which it listens, which cannot be a name.
    pub(super) fn in_listen_url(&self) -> String {
        if self.address.parse::<IpAddr>().is_ok() { self.in_url() } else { "0.0.0.0".to_owned() }
    }

    pub(super) fn in_url(&self) -> String {
        if self.address.contains(':') {
            format!("[{}]", self.address)
        } else {
            self.address.clone()
        }
    }

    pub(super) fn client_url(&self) -> String {
        format!("https://{}:2379", self.in_url())
    }

    pub(super) fn peer_url(&self) -> String {
        format!("https://{}:2380", self.in_url())
    }

    /// Returns the config file, which ends with the lines about the cluster.
    pub(super) fn config(&self, cluster: &str, has_others: bool) -> String {
        let (host, listen) = (self.in_url(), &self.in_listen_url());
        let text =
            include_str!("etcd.conf.yml").replace("$NAME", &self.name).replace("$HOST", &host);
        text.replace("$LISTEN", listen).replace("$REJOIN", &has_others.to_string()) + cluster + "\n"
    }
}

/// Returns a text for each host, separated by commas.
pub(super) fn list(hosts: &[Host], text: impl Fn(&Host) -> String) -> String {
    hosts.iter().map(text).collect::<Vec<_>>().join(",")
}

/// Checks the name of a member or of an application, which also names a directory.
pub(super) fn check_name(name: &str) -> Result<(), Error> {
    if is_plain(name) && name.len() <= MAX_NAME_LEN {
        return Ok(());
    }
    Err(Error::bad_arguments(format!(
        "the name {name:?} must begin with a letter or digit, and have at most {MAX_NAME_LEN} \
         letters, digits, dots, dashes and underscores"
    )))
}

fn is_plain(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter))
}

/// A text that ends with a number, such as `10.0.0.256`, is a mistyped address.
fn is_host_name(text: &str) -> bool {
    let ends_with_number = text.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_ok());
    text.split('.').all(is_plain) && !ends_with_number
}
