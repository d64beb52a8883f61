//! The hosts in the directory `revoked`, and those of them that are still members.

use std::path::PathBuf;

use pintle_proto::etcdserverpb::Member;

use super::files::directories;
use super::folder::Folder;
use super::host::Host;
use crate::Error;

pub(super) struct Retired {
    pub(super) host: Host,
    pub(super) dir: PathBuf,
}

impl Retired {
    pub(super) fn all(folder: &Folder) -> Result<Vec<Self>, Error> {
        let (revoked, mut all) = (folder.path.join("revoked"), Vec::new());
        for entry in directories(&revoked)? {
            let dir = revoked.join(&entry);
            if dir.join("pki/peer.crt").exists() {
                let name = entry.rsplit_once('-').map_or(&*entry, |(name, _)| name);
                all.push(Self { host: Host::read(name, &dir)?, dir });
            }
        }
        Ok(all)
    }

    /// Returns whether a member is this host, and must leave. A successor with the same name and
    /// address takes its entry over instead.
    pub(super) fn is(&self, member: &Member, folder: &Folder, hosts: &[Host]) -> bool {
        let has_address = |host: &Host| member.peer_urls.contains(&host.peer_url());
        let is_of_successor = |successor: &Host| {
            let earlier = folder.earlier_addresses(successor);
            has_address(successor) || earlier.iter().any(has_address) || !has_address(&self.host)
        };
        let successor = hosts.iter().find(|host| host.name == self.host.name);
        member.name == self.host.name && !successor.is_some_and(is_of_successor)
    }
}
