//! The file `register.json` of a folder: all certificates that it has issued, and its state.
//!
//! A certificate is recorded before it is written, so none can exist that a revocation misses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::{Deserialize, Serialize};

use super::at;
use super::files::{read, write};
use crate::Error;

const FILE: &str = "register.json";
const FORMAT: u32 = 1;

/// The kinds of those who hold certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Host,
    Admin,
    Client,
    /// A client whose certificate has no common name.
    Gateway,
}

/// A host, a person or an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Holder {
    pub(super) kind: Kind,
    pub(super) name: String,
}

impl Holder {
    pub(super) fn new(kind: Kind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// Returns its directory within the folder.
    pub(super) fn dir(&self) -> String {
        format!("{}/{}", if self.kind == Kind::Host { "hosts" } else { "clients" }, self.name)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Issued {
    #[serde(flatten)]
    pub(super) holder: Holder,
    /// In hexadecimal.
    serial: String,
    is_revoked: bool,
}

/// The last step of a rotation for which the folder has the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Rotation {
    /// The register never has this step: the directory of the new authorities is its record.
    #[serde(skip)]
    Trust,
    ClientKeys,
    HostKeys,
    Withdrawal,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Register {
    format: u32,
    /// Whether it has every certificate that the hosts accept, and they obey its revocation list.
    /// A folder that had no register gets there by a rotation.
    pub(super) is_complete: bool,
    pub(super) rotation: Option<Rotation>,
    /// Whether `cert renew` has signed an authority again, so that the hosts need that file too.
    pub(super) has_prolonged_authority: bool,
    /// The addresses from which each host has moved.
    pub(super) earlier_addresses: BTreeMap<String, BTreeSet<String>>,
    pub(super) certificates: Vec<Issued>,
}

impl Register {
    pub(super) fn read(folder: &Path) -> Result<Self, Error> {
        let path = folder.join(FILE);
        if !path.try_exists().map_err(at(&path))? {
            return Ok(Self { format: FORMAT, ..Self::default() });
        }
        let problem = match serde_json::from_str::<Self>(&read(&path)?) {
            Ok(register) if register.format == FORMAT => return Ok(register),
            Ok(register) => {
                format!("its format {} needs another version of pintle", register.format)
            }
            Err(error) => format!("{error}. Restore it, or delete it and run `pintle cert rotate`"),
        };
        Err(Error::failed(format!("cannot read {}: {problem}", path.display())))
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(self).expect("all keys of its maps are texts");
        write(&folder.join(FILE), text + "\n")
    }

    pub(super) fn add(&mut self, holder: &Holder, serial: &[u8]) {
        let serial = HEXLOWER.encode(serial);
        if self.certificates.iter().all(|known| known.serial != serial) {
            self.certificates.push(Issued { holder: holder.clone(), serial, is_revoked: false });
        }
    }

    /// Returns the holder of the certificate with this serial number.
    pub(super) fn holder_of(&self, serial: &[u8]) -> Option<&Holder> {
        let serial = HEXLOWER.encode(serial);
        self.certificates.iter().find(|issued| issued.serial == serial).map(|it| &it.holder)
    }

    /// Returns the client with this name, of the kind that its last certificate has.
    pub(super) fn client(&self, name: &str) -> Holder {
        let unlisted = Holder::new(if name == "root" { Kind::Admin } else { Kind::Client }, name);
        let mut holders = self.certificates.iter().rev().map(|issued| &issued.holder);
        holders.find(|it| it.kind != Kind::Host && it.name == name).cloned().unwrap_or(unlisted)
    }

    pub(super) fn revoke(&mut self, holder: &Holder) {
        for issued in &mut self.certificates {
            issued.is_revoked |= issued.holder.dir() == holder.dir();
        }
    }

    pub(super) fn is_revoked(&self, holder: &Holder) -> bool {
        self.certificates
            .iter()
            .all(|issued| issued.is_revoked || issued.holder.dir() != holder.dir())
    }

    pub(super) fn revoked_serials(&self) -> Result<Vec<Vec<u8>>, Error> {
        let decode = |Issued { serial, .. }: &Issued| {
            let bytes = HEXLOWER_PERMISSIVE.decode(serial.as_bytes());
            bytes.map_err(|_| Error::failed(format!("{FILE} has the bad serial {serial:?}")))
        };
        self.certificates.iter().filter(|issued| issued.is_revoked).map(decode).collect()
    }
}
