//! Creates certificates with OpenSSL from the lines of a table. `chains.txt` explains them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files of one side of a connection.
pub(super) struct Files {
    pub(super) leaf: PathBuf,
    pub(super) key: PathBuf,
    /// The certificates that are sent after the leaf.
    pub(super) others: Option<PathBuf>,
    /// The certificates that the other side trusts.
    pub(super) trusted: PathBuf,
}

/// A directory with keys, which all kinds share, and a directory for each kind.
pub(super) struct Factory(PathBuf);

/// The description of a kind, and its directory.
struct Recipe<'a> {
    factory: &'a Factory,
    id: &'a str,
    lines: &'a [String],
}

impl Factory {
    pub(super) fn new(dir: &Path) -> Factory {
        Factory(dir.to_owned())
    }

    /// Creates the files that these lines describe. `id` becomes part of all subjects.
    pub(super) fn issue(&self, id: &str, lines: &[String]) -> Files {
        fs::create_dir(self.0.join(id)).unwrap();
        let recipe = Recipe { factory: self, id, lines };
        let sent = recipe.setting("send").unwrap_or("leaf issuer");
        let (first, others) = sent.split_once(' ').unzip();
        let first = first.unwrap_or(sent);
        Files {
            leaf: recipe.certificate(first),
            key: recipe.key(first),
            others: others.map(|names| recipe.bundle("others.pem", names)),
            trusted: recipe.bundle("trusted.pem", recipe.setting("trust").unwrap_or("root")),
        }
    }
}

impl<'a> Recipe<'a> {
    /// Returns the rest of each line that begins with these words.
    fn settings(&self, words: &str) -> Vec<&'a str> {
        self.lines.iter().filter_map(|line| line.strip_prefix(words)?.strip_prefix(' ')).collect()
    }

    fn setting(&self, words: &str) -> Option<&'a str> {
        self.settings(words).pop()
    }

    fn path(&self, file: &str) -> PathBuf {
        self.factory.0.join(self.id).join(file)
    }

    fn bundle(&self, file: &str, names: &str) -> PathBuf {
        let certs = names.split(' ').flat_map(|name| fs::read(self.certificate(name)).unwrap());
        fs::write(self.path(file), certs.collect::<Vec<u8>>()).unwrap();
        self.path(file)
    }

    /// Returns the key of a certificate, and creates it if no kind has done so.
    fn key(&self, name: &str) -> PathBuf {
        let owner = self.setting(&format!("{name} like")).unwrap_or(name);
        let key_type =
            self.setting(&format!("{owner} key")).unwrap_or("EC ec_paramgen_curve:P-256");
        let path = self.factory.0.join(format!("{owner} {key_type}.key").replace(' ', "_"));
        if !path.exists() {
            let arguments = key_type.replace(' ', " -pkeyopt ");
            let mut command = Command::new(pintle_e2e::in_path("openssl"));
            run(command
                .args(["genpkey", "-out"])
                .arg(&path)
                .arg("-algorithm")
                .args(arguments.split(' ')));
        }
        path
    }

    /// Returns a file with only the public key, which OpenSSL 3.0 needs to issue a certificate.
    fn public_key(&self, name: &str) -> PathBuf {
        let key = self.key(name);
        let path = key.with_extension("pub");
        if !path.exists() {
            let mut command = Command::new(pintle_e2e::in_path("openssl"));
            run(command.args(["pkey", "-pubout", "-in"]).arg(key).arg("-out").arg(&path));
        }
        path
    }

    /// Returns a certificate, and creates it and its issuers if they are missing.
    fn certificate(&self, name: &str) -> PathBuf {
        let path = self.path(&format!("{name}.crt"));
        if path.exists() {
            return path;
        }
        let owner = self.setting(&format!("{name} like")).unwrap_or(name);
        let mut command = Command::new(pintle_e2e::in_path("openssl"));
        command.args(["x509", "-new", "-days", "30", "-out"]).arg(&path);
        command.arg("-subj").arg(format!("/O={}/CN={owner}", self.id));
        let usual_issuer = match name {
            "leaf" => "issuer",
            "issuer" => "root",
            _ => name,
        };
        match self.setting(&format!("{name} by")).unwrap_or(usual_issuer) {
            issuer if issuer == name => command.arg("-key").arg(self.key(name)),
            issuer => {
                command
                    .arg("-CA")
                    .arg(self.certificate(issuer))
                    .arg("-CAkey")
                    .arg(self.key(issuer));
                command.arg("-force_pubkey").arg(self.public_key(name))
            }
        };
        let extensions = self.extensions(name);
        if !extensions.is_empty() {
            fs::write(self.path("extensions"), extensions).unwrap();
            command.arg("-extfile").arg(self.path("extensions"));
        }
        let options = self.settings(name).into_iter().filter(|it| it.starts_with('-'));
        run(command.args(options.flat_map(|it| it.split(' '))));
        path
    }

    /// Returns the extensions of a certificate as a configuration file of OpenSSL.
    fn extensions(&self, name: &str) -> String {
        let mut extensions = BTreeMap::from([match name {
            "leaf" => ("subjectAltName", "IP:127.0.0.1"),
            _ => ("basicConstraints", "critical,CA:TRUE"),
        }]);
        let lines = self.settings(name).into_iter().filter(|it| !it.starts_with('-'));
        extensions.extend(lines.filter_map(|it| it.split_once('=')));
        extensions.retain(|_, value| !value.is_empty());
        extensions.iter().map(|(name, value)| format!("{name}={value}\n")).collect()
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
