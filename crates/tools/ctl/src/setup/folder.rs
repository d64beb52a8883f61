//! The folder that `init` writes and `cert` maintains.
//!
//! ```text
//!  register.json   the issued certificates, and the state of a rotation
//!  authority/      ca.crt and peer-ca.crt with their keys, and backup.key
//!  hosts/NAME/     the content of /etc/etcd on a member
//!  clients/NAME/   ca.crt, client.crt and client.key of a user
//!  revoked/        the directories of those whose certificates were revoked
//! ```
//!
//! The guarantee: a directory appears whole or not at all, replaces nothing, and only its owner can
//! read it. Only the certificates `peer.crt` are signed by the authority that peer ports trust. No
//! key of the backups is ever dropped.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use pintle_net::CertificateInfo;
use rcgen::KeyPair;

use super::authority::{Authority, read_bundle};
use super::config_file::{self, Settings};
use super::files::{create_whole, directories, read, read_all, write};
use super::host::Host;
use super::register::{Holder, Kind, Register, Rotation};
use super::{at, random_hex, sha256, shell_word};
use crate::Error;

/// The files of the authorities, which have the same names wherever they are trusted.
pub(super) const CLIENT_CA: &str = "ca.crt";
pub(super) const PEER_CA: &str = "peer-ca.crt";
pub(super) const BACKUP_KEY: &str = "authority/backup.key";
pub(super) const CONFIG: &str = "etcd.conf.yml";
pub(super) const REVOCATION_LIST: &str = "pki/revoked.crl";
/// The place of new authorities until the hosts trust them. All other commands work meanwhile.
pub(super) const NEXT: &str = "authority/next";
/// A random line for each renewal, move and revocation, and for each step of a rotation. A host
/// takes no files from a copy of the folder that lacks one of its lines.
pub(super) const CHANGES: &str = "pki/changes";

/// A line for each state of the hosts' files that the playbook has sent, the newest first.
pub(super) const STATES: &str = "pki/states";

pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) register: Register,
    /// Keeps two commands from overwriting each other's records.
    _lock: File,
}

/// The place of a certificate, whose key is beside it.
pub(super) struct CertificateFile {
    pub(super) holder: Holder,
    pub(super) path: PathBuf,
    pub(super) authority: &'static str,
}

impl CertificateFile {
    /// Returns the certificates that a holder has in a directory.
    pub(super) fn all_of(holder: &Holder, dir: &Path) -> Vec<Self> {
        let files: &[_] = match holder.kind {
            Kind::Host => &[
                ("pki/server.crt", CLIENT_CA),
                ("pki/peer.crt", PEER_CA),
                ("pki/join.crt", CLIENT_CA),
            ],
            _ => &[("client.crt", CLIENT_CA)],
        };
        let place = |&(file, authority)| Self {
            holder: holder.clone(),
            path: dir.join::<&str>(file),
            authority,
        };
        files.iter().map(place).collect()
    }

    /// Returns the file with the authorities that the holder trusts on the same connections.
    pub(super) fn trusted(&self) -> PathBuf {
        self.path.with_file_name(self.authority)
    }

    pub(super) fn is_for_server(&self) -> bool {
        self.holder.kind == Kind::Host && !self.path.ends_with("join.crt")
    }
}

/// Returns the user as which a host heals itself. No application can have a name with an `@`.
pub(super) fn host_user(name: &str) -> String {
    format!("host@{name}")
}

pub(super) fn create_authorities(dir: &Path) -> Result<(), Error> {
    Authority::create(&dir.join(CLIENT_CA), "clients")?;
    Authority::create(&dir.join(PEER_CA), "peers")
}

/// Adds the other lines of those files that exist.
fn merge_lines(mut lines: Vec<String>, paths: &[PathBuf]) -> Result<Vec<String>, Error> {
    for path in paths.iter().filter(|path| path.exists()) {
        for line in read(path)?.lines().map(str::to_owned) {
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
    }
    Ok(lines)
}

impl Folder {
    /// Begins a folder in an empty directory.
    pub(super) fn create(path: &Path) -> Result<Self, Error> {
        create_authorities(&path.join("authority"))?;
        let mut folder = Self::lock(path)?;
        folder.register.is_complete = true;
        folder.add_backup_key().map(|()| folder)
    }

    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        if path.join("hosts").try_exists().map_err(at(path))? {
            return Self::lock(path);
        }
        Err(Error::failed(format!(
            "{} is no folder of `pintle init`. If that is lost, see docs/operate/certificates.md",
            path.display()
        )))
    }

    fn lock(path: &Path) -> Result<Self, Error> {
        let lock = File::open(path).map_err(at(path))?;
        // Some file systems cannot lock a directory.
        let _ = lock.lock();
        let path = path.components().as_path().to_owned();
        Ok(Self { register: Register::read(&path)?, path, _lock: lock })
    }

    pub(super) fn save(&self) -> Result<(), Error> {
        self.register.write(&self.path)
    }

    /// Returns its path as a word of a command.
    pub(super) fn word(&self) -> String {
        shell_word(&self.path)
    }

    pub(super) fn authority_path(&self, name: &str) -> PathBuf {
        self.path.join("authority").join(name)
    }

    pub(super) fn authority(&self, name: &str) -> Result<Authority, Error> {
        let path = self.authority_path(name);
        if path.exists() {
            return Authority::open(&path);
        }
        Err(Error::failed(format!(
            "{} is missing: put the authorities back. If they are lost, run `pintle cert rotate \
             {}`. If you have your own authority, see docs/install/own-authority.md instead",
            path.display(),
            self.word()
        )))
    }

    /// Returns an authority, unless a host or a client does not trust it.
    pub(super) fn checked_authority(&self, name: &str) -> Result<Authority, Error> {
        let own = self.authority(name)?;
        for copy in self.trusting_files(name)? {
            if read_bundle(&copy)?.iter().all(|(_, subject)| *subject != own.info.subject) {
                return Err(Error::failed(format!(
                    "{} differs from {}: one of them belongs to another cluster, or is from before \
                     a rotation",
                    self.authority_path(name).display(),
                    copy.display()
                )));
            }
        }
        Ok(own)
    }

    /// Fails if a new certificate of an authority would not work.
    pub(super) fn check_can_issue(&self, name: &str) -> Result<(), Error> {
        if self.checked_authority(name)?.has_expired() {
            let remedy = format!("run `pintle cert renew {}` first", self.word());
            return Err(Error::failed(format!("the authority has expired: {remedy}")));
        }
        Ok(())
    }

    /// Fails while clients may not trust the authority that would sign for a host.
    pub(super) fn check_clients_are_ready(&self) -> Result<(), Error> {
        if self.register.rotation == Some(Rotation::ClientKeys) {
            let remedy = format!("go on with `pintle cert rotate {}` first", self.word());
            return Err(Error::failed(format!("a rotation waits for the clients: {remedy}")));
        }
        Ok(())
    }

    /// Returns the existing files of hosts and clients that list an authority.
    pub(super) fn trusting_files(&self, name: &str) -> Result<Vec<PathBuf>, Error> {
        let issued = self.certificates()?.into_iter().filter(|file| file.authority == name);
        let mut files: Vec<_> =
            issued.map(|file| file.trusted()).filter(|it| it.exists()).collect();
        files.dedup();
        Ok(files)
    }

    /// Returns the step of the rotation that is in progress.
    pub(super) fn rotation(&self) -> Option<Rotation> {
        self.register.rotation.or_else(|| self.path.join(NEXT).exists().then_some(Rotation::Trust))
    }

    /// Returns the authorities for a new host or client. A rotation needs the old ones too.
    pub(super) fn trusted_text(&self, name: &str) -> Result<String, Error> {
        match self.register.rotation {
            Some(_) => read(&self.host_dir(&self.hosts()?[0].name).join("pki").join(name)),
            None => read(&self.authority_path(name)),
        }
    }

    pub(super) fn host_dir(&self, name: &str) -> PathBuf {
        self.path.join("hosts").join(name)
    }

    pub(super) fn client_dir(&self, name: &str) -> PathBuf {
        self.path.join("clients").join(name)
    }

    /// Writes a new key and its certificate. Only that of a server gets the addresses.
    pub(super) fn issue(
        &mut self,
        file: &CertificateFile,
        addresses: Vec<String>,
    ) -> Result<(), Error> {
        let Holder { kind, name } = &file.holder;
        let has_host_users = self.register.is_complete || self.register.rotation.is_some();
        let (common_name, addresses) = match kind {
            // This must never be a user, because etcd's gateway can lend it to its clients.
            Kind::Host if file.is_for_server() => (format!("member {name}"), addresses),
            Kind::Host if has_host_users => (host_user(name), Vec::new()),
            Kind::Host => ("root".to_owned(), Vec::new()),
            Kind::Admin | Kind::Client => (name.clone(), Vec::new()),
            Kind::Gateway => (String::new(), Vec::new()),
        };
        let key = KeyPair::generate()?;
        let text = self.authority(file.authority)?.sign(&key, &common_name, addresses)?;
        self.store(&[(file, text)])?;
        write(&file.path.with_extension("key"), key.serialize_pem())
    }

    /// Records certificates, and then writes them.
    pub(super) fn store(
        &mut self,
        certificates: &[(&CertificateFile, String)],
    ) -> Result<(), Error> {
        for (file, text) in certificates {
            let info = CertificateInfo::from_pem(text.as_bytes()).expect("it was just signed");
            self.register.add(&file.holder, &info.serial);
        }
        self.save()?;
        certificates.iter().try_for_each(|(file, text)| write(&file.path, text))
    }

    /// Writes all keys, certificates and trusted authorities of a holder into a directory.
    pub(super) fn fill(
        &mut self,
        holder: &Holder,
        dir: &Path,
        addresses: &[String],
    ) -> Result<(), Error> {
        for file in CertificateFile::all_of(holder, dir) {
            write(&file.trusted(), self.trusted_text(file.authority)?)?;
            self.issue(&file, addresses.to_vec())?;
        }
        Ok(())
    }

    pub(super) fn add_client(&mut self, holder: &Holder) -> Result<(), Error> {
        create_whole(&self.client_dir(&holder.name), |dir| self.fill(holder, dir, &[]))
    }

    pub(super) fn add_host(&mut self, host: &Host, config: &str) -> Result<(), Error> {
        // A list that was fetched from a host can have more than the register.
        let other = self.hosts().ok().filter(|_| !self.register.is_complete);
        let other =
            other.and_then(|it| fs::read(self.host_dir(&it[0].name).join(REVOCATION_LIST)).ok());
        let list = other.map_or_else(|| self.revocation_list(), Ok)?;
        create_whole(&self.host_dir(&host.name), |dir| {
            write(&dir.join(CONFIG), config)?;
            write(&dir.join("pki/backup.key"), read(&self.path.join(BACKUP_KEY))?)?;
            write(&dir.join(REVOCATION_LIST), list)?;
            self.fill(&Holder::new(Kind::Host, &host.name), dir, &host.certified_addresses())
        })?;
        self.merge_changes(None)
    }

    /// Records a change that no earlier copy of the folder may undo.
    pub(super) fn note_change(&self) -> Result<(), Error> {
        self.merge_changes(Some(random_hex::<8>()?))
    }

    /// Records the present state of the hosts' files, unless it is that of the last record. The
    /// line depends only on the folder, so an equal copy arrives at the same one.
    pub(super) fn note_state(&self) -> Result<bool, Error> {
        let mut state = String::new();
        for host in self.hosts()? {
            let mut settings = self.settings(&host)?;
            settings.remove("join");
            let mut files = read_all(&self.host_dir(&host.name))?;
            files.retain(|path, _| ![CHANGES, CONFIG, STATES].contains(&path.as_str()));
            state += &serde_json::json!([settings, files]).to_string();
        }
        let (lines, hash) = (self.merge_lists(STATES, None)?, sha256(state));
        let is_new = !lines.first().is_some_and(|line| line.starts_with(&hash));
        self.merge_lists(STATES, is_new.then(|| format!("{hash} {}", lines.len())))?;
        Ok(is_new)
    }

    /// Gives each host the changes of all hosts, and perhaps a new one.
    pub(super) fn merge_changes(&self, new: Option<String>) -> Result<(), Error> {
        self.merge_lists(CHANGES, new).map(drop)
    }

    /// Gives a file of each host a new first line, and the lines that any of them has.
    fn merge_lists(&self, file: &str, new: Option<String>) -> Result<Vec<String>, Error> {
        let paths =
            Vec::from_iter(self.hosts()?.iter().map(|it| self.host_dir(&it.name).join(file)));
        let lines = merge_lines(Vec::from_iter(new), &paths)?;
        let text = String::from_iter(lines.iter().map(|line| format!("{line}\n")));
        for path in paths.iter().filter(|path| read(path).ok().as_ref() != Some(&text)) {
            write(path, &text)?;
        }
        Ok(lines)
    }

    fn revocation_list(&self) -> Result<Vec<u8>, Error> {
        self.authority(CLIENT_CA)?.revocation_list(self.register.revoked_serials()?)
    }

    pub(super) fn write_revocation_lists(&self) -> Result<(), Error> {
        let list = self.revocation_list()?;
        let path = |host: &Host| self.host_dir(&host.name).join(REVOCATION_LIST);
        self.hosts()?.iter().try_for_each(|host| write(&path(host), &list))
    }

    /// Makes a new key the one that encrypts backups.
    pub(super) fn add_backup_key(&self) -> Result<(), Error> {
        self.merge_backup_keys(vec![random_hex::<32>()?])
    }

    /// Gives each key file of the folder these lines, followed by those of all key files.
    pub(super) fn merge_backup_keys(&self, lines: Vec<String>) -> Result<(), Error> {
        let hosts = directories(&self.path.join("hosts"))?;
        let mut paths = vec![self.path.join(BACKUP_KEY)];
        paths.extend(hosts.iter().map(|name| self.host_dir(name).join("pki/backup.key")));
        let lines = merge_lines(lines, &paths)?;
        if lines.is_empty() {
            let remedy = "copy /etc/etcd/pki/backup.key from a host there";
            return Err(Error::failed(format!("{} is missing: {remedy}", paths[0].display())));
        }
        paths.iter().try_for_each(|path| write(path, lines.join("\n") + "\n"))
    }

    /// Returns the members, with the addresses in their certificates. There is at least one.
    pub(super) fn hosts(&self) -> Result<Vec<Host>, Error> {
        let mut hosts = Vec::new();
        for name in directories(&self.path.join("hosts"))? {
            hosts.push(Host::read(&name, &self.host_dir(&name))?);
        }
        if hosts.is_empty() {
            return Err(Error::failed("the directory hosts has no member"));
        }
        Ok(hosts)
    }

    /// Returns a host at each address from which it has moved.
    pub(super) fn earlier_addresses(&self, host: &Host) -> Vec<Host> {
        let addresses = self.register.earlier_addresses.get(&host.name).into_iter().flatten();
        addresses.flat_map(|it| Host::parse(&format!("{}={it}", host.name), &[])).collect()
    }

    pub(super) fn settings(&self, host: &Host) -> Result<Settings, Error> {
        let path = self.host_dir(&host.name).join(CONFIG);
        config_file::parse(&read(&path)?)
            .map_err(|error| Error::failed(format!("{}: {error}", path.display())))
    }

    /// Lets `join` list all hosts, in the config files that have it or in all. Returns whether that
    /// has changed a file.
    pub(super) fn write_join(&self, in_all: bool) -> Result<bool, Error> {
        let (hosts, mut has_changed) = (self.hosts()?, false);
        for host in &hosts {
            let (path, settings) = (self.host_dir(&host.name).join(CONFIG), self.settings(host)?);
            let text = read(&path)?;
            let joined = config_file::with_join(&text, &hosts).map_err(Error::failed)?;
            if joined != text && (in_all || settings.contains_key("join")) {
                write(&path, joined)?;
                has_changed = true;
            }
        }
        Ok(has_changed)
    }

    /// Returns all who have a directory, the hosts first.
    pub(super) fn holders(&self) -> Result<Vec<Holder>, Error> {
        let [hosts, clients] = ["hosts", "clients"].map(|dir| directories(&self.path.join(dir)));
        let hosts = hosts?.into_iter().map(|name| Holder::new(Kind::Host, &name));
        Ok(hosts.chain(clients?.iter().map(|name| self.register.client(name))).collect())
    }

    /// Returns the names of the administrators.
    pub(super) fn admins(&self) -> Result<Vec<String>, Error> {
        Ok(self
            .holders()?
            .into_iter()
            .filter(|it| it.kind == Kind::Admin)
            .map(|it| it.name)
            .collect())
    }

    pub(super) fn certificates(&self) -> Result<Vec<CertificateFile>, Error> {
        let files_of =
            |holder: &Holder| CertificateFile::all_of(holder, &self.path.join(holder.dir()));
        Ok(self.holders()?.iter().flat_map(files_of).collect())
    }
}
