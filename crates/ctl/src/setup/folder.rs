//! The folder that `init` writes and `cert` maintains.
//!
//! ```text
//!  authority/      ca.crt and peer-ca.crt with their keys, and backup.key
//!  hosts/NAME/     the content of /etc/etcd on a member
//!  clients/NAME/   ca.crt, client.crt and client.key of a user
//! ```
//!
//! The guarantee: a directory appears whole or not at all, replaces nothing, and only its owner can
//! read it. Only the certificates `peer.crt` are signed by the authority that peer ports trust.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::authority::{Authority, addresses, read_bundle, read_certificate};
use super::host::Host;
use super::{at, random_hex, shell_word};
use crate::Error;

pub(super) const CLIENT_CA: &str = "authority/ca.crt";
pub(super) const PEER_CA: &str = "authority/peer-ca.crt";
const BACKUP_KEY: &str = "authority/backup.key";
/// The commands that unpack the folder of a host, without replacing a file, and start its member.
const START: &str = "\
START='mkdir -p /etc/etcd && tar -C /etc/etcd -xk && chown -R etcd: /etc/etcd &&
         systemctl enable pintle && systemctl restart --no-block pintle'";

pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        match path.join("hosts").try_exists().map_err(at(path))? {
            true => Ok(Self(path.to_owned())),
            false => {
                Err(Error::failed(format!("{} is no folder of `pintle init`", path.display())))
            }
        }
    }

    pub(super) fn create_authorities(&self) -> Result<(), Error> {
        Authority::create(&self.0.join(CLIENT_CA), "clients")?;
        Authority::create(&self.0.join(PEER_CA), "peers")?;
        write(&self.0.join(BACKUP_KEY), &(random_hex::<32>()? + "\n"))
    }

    /// Fails if a host or a client does not trust an authority, which may be another cluster's.
    pub(super) fn check_authority(&self, name: &str) -> Result<(), Error> {
        let path = self.0.join(name);
        let own = read_bundle(&path)?.remove(0);
        for (issued, _) in self.certificates()?.iter().filter(|(_, authority)| *authority == name) {
            let copy = issued.with_file_name(path.file_name().unwrap_or_default());
            if copy.exists() && !read_bundle(&copy)?.contains(&own) {
                return Err(Error::failed(format!(
                    "{} differs from {}: one of them belongs to another cluster",
                    path.display(),
                    copy.display()
                )));
            }
        }
        Ok(())
    }

    pub(super) fn authority(&self, name: &str) -> Result<Authority, Error> {
        Authority::open(&self.0.join(name))
    }

    pub(super) fn host_dir(&self, name: &str) -> PathBuf {
        self.0.join("hosts").join(name)
    }

    pub(super) fn client_dir(&self, name: &str) -> PathBuf {
        self.0.join("clients").join(name)
    }

    pub(super) fn add_client(&self, name: &str) -> Result<(), Error> {
        let authority = self.authority(CLIENT_CA)?;
        create_whole(&self.client_dir(name), |dir| {
            write(&dir.join("ca.crt"), &authority.pem)?;
            authority.issue(&dir.join("client.crt"), name, Vec::new())
        })
    }

    pub(super) fn add_host(&self, host: &Host, config: &str) -> Result<(), Error> {
        let (clients, peers) = (self.authority(CLIENT_CA)?, self.authority(PEER_CA)?);
        // No application can have a name with a space.
        let name = format!("member {}", host.name);
        let addresses = vec![host.address.clone(), "127.0.0.1".to_owned()];
        create_whole(&self.host_dir(&host.name), |dir| {
            write(&dir.join("etcd.conf.yml"), config)?;
            write(&dir.join("pki/ca.crt"), &clients.pem)?;
            write(&dir.join("pki/peer-ca.crt"), &peers.pem)?;
            write(&dir.join("pki/backup.key"), &read(&self.0.join(BACKUP_KEY))?)?;
            clients.issue(&dir.join("pki/join.crt"), "root", Vec::new())?;
            clients.issue(&dir.join("pki/server.crt"), &name, addresses.clone())?;
            peers.issue(&dir.join("pki/peer.crt"), &name, addresses)
        })
    }

    /// Returns the members, with the addresses in their certificates.
    pub(super) fn hosts(&self) -> Result<Vec<Host>, Error> {
        let mut hosts = Vec::new();
        for name in directories(&self.0.join("hosts"))? {
            let info = read_certificate(&self.host_dir(&name).join("pki/peer.crt"))?;
            hosts.push(Host {
                name,
                address: addresses(&info).into_iter().next().unwrap_or_default(),
            });
        }
        Ok(hosts)
    }

    /// Returns the issued certificates, each with its authority.
    pub(super) fn certificates(&self) -> Result<Vec<(PathBuf, &'static str)>, Error> {
        let mut found = Vec::new();
        for name in directories(&self.0.join("hosts"))? {
            for (file, authority) in
                [("server.crt", CLIENT_CA), ("peer.crt", PEER_CA), ("join.crt", CLIENT_CA)]
            {
                found.push((self.host_dir(&name).join("pki").join(file), authority));
            }
        }
        for name in directories(&self.0.join("clients"))? {
            found.push((self.client_dir(&name).join("client.crt"), CLIENT_CA));
        }
        Ok(found)
    }

    /// Returns the commands that install and start some members.
    pub(super) fn start_commands(&self, hosts: &[Host]) -> String {
        format!("     {START}\n{}", self.copy_commands(hosts, "etcd.conf.yml pki", "\"$START\""))
    }

    /// Returns a line for each host, which sends some of its files to a command there.
    pub(super) fn copy_commands(&self, hosts: &[Host], files: &str, command: &str) -> String {
        let line = |Host { name, address }: &Host| {
            let dir = shell_word(&self.host_dir(name));
            format!("     tar -C {dir} -c {files} | ssh root@{address} {command}")
        };
        hosts.iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

/// Fills a hidden directory, and renames it to a path that is missing or an empty directory.
pub(super) fn create_whole(
    path: &Path,
    fill: impl FnOnce(&Path) -> Result<(), Error>,
) -> Result<(), Error> {
    if path.exists() && !fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(Error::failed(format!(
            "{} exists already, and nothing was changed",
            path.display()
        )));
    }
    let parent = create_parent(path)?;
    let private = fs::Permissions::from_mode(0o700);
    let hidden =
        tempfile::Builder::new().permissions(private).tempdir_in(&parent).map_err(at(&parent))?;
    fill(hidden.path())?;
    fs::rename(hidden.path(), path).map_err(at(path))?;
    fs::File::open(&parent).and_then(|dir| dir.sync_all()).map_err(at(&parent))
}

fn create_parent(path: &Path) -> Result<PathBuf, Error> {
    let mut parent = std::path::absolute(path).map_err(at(path))?;
    parent.pop();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&parent).map_err(at(&parent))?;
    Ok(parent)
}

/// Writes a file that only its owner can read, in one step.
pub(super) fn write(path: &Path, text: &str) -> Result<(), Error> {
    let mut file = tempfile::NamedTempFile::new_in(create_parent(path)?).map_err(at(path))?;
    file.write_all(text.as_bytes()).and_then(|()| file.as_file().sync_all()).map_err(at(path))?;
    file.persist(path).map(drop).map_err(|failure| at(path)(failure.error))
}

pub(super) fn read(path: &Path) -> Result<String, Error> {
    Ok(fs::read_to_string(path).map_err(at(path))?.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the sorted names of the directories in one, without hidden ones.
fn directories(dir: &Path) -> Result<Vec<String>, Error> {
    let entries =
        fs::read_dir(dir).map_err(at(dir))?.flatten().filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().display().to_string()).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    Ok(names)
}
