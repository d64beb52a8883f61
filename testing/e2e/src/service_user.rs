//! An account without a home and without privileges, as packages create for a server.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use crate::command::copy;

/// A user who runs programs for a test of root. No account is added to the machine.
#[derive(Debug, Clone)]
pub struct ServiceUser {
    dir: PathBuf,
}

impl ServiceUser {
    /// The id of the user and of its only group: `nobody`.
    pub const ID: u32 = 65534;

    /// Lets the user enter `dir`, the temporary directory of a test. Needs root.
    pub fn new(dir: &Path) -> anyhow::Result<Self> {
        pintle_testkit::require("root", rustix::process::geteuid().is_root());
        open_to_all(dir)?;
        Ok(Self { dir: dir.to_owned() })
    }

    /// Creates a directory that belongs to the user.
    pub fn create_dir(&self, path: &Path) -> anyhow::Result<()> {
        let id = Some(Self::ID);
        let created = fs::create_dir(path).and_then(|()| chown(path, id, id));
        created.with_context(|| format!("creating {} for the service user", path.display()))
    }

    /// Returns a command that runs the program at this path as the user, in `/`. Its only variable
    /// is `HOME`, which names a directory that does not exist.
    pub fn command(&self, program: &Path) -> anyhow::Result<Command> {
        let installed = self.install(program);
        let context = || format!("installing {} for the service user", program.display());
        let mut command = Command::new(installed.with_context(context)?);
        command.uid(Self::ID).gid(Self::ID).current_dir("/");
        command.env_clear().env("HOME", "/nonexistent");
        Ok(command)
    }

    /// Returns a link to a program or a copy, since the original may be below a private directory.
    /// It has the same name, on which the behaviour of pintle depends.
    fn install(&self, program: &Path) -> anyhow::Result<PathBuf> {
        let original = program.canonicalize()?;
        let metadata = original.metadata()?;
        let dir = self.dir.join(format!("bin-{}-{}", metadata.dev(), metadata.ino()));
        let installed = dir.join(program.file_name().context("the path has no file name")?);
        if !installed.exists() {
            fs::create_dir_all(&dir)?;
            open_to_all(&dir)?;
            let is_private = metadata.mode() & 0o005 != 0o005;
            if is_private || fs::hard_link(&original, &installed).is_err() {
                copy(&original, &installed)?;
                open_to_all(&installed)?;
            }
        }
        Ok(installed)
    }
}

fn open_to_all(path: &Path) -> std::io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o755))
}
