//! A simulated host and container. No real control group is changed.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::sampler::Sampler;

/// A directory with a script that runs a program on the simulated host. Dropping it deletes the
/// directory.
#[derive(Debug)]
pub(super) struct Host {
    dir: PathBuf,
}

impl Host {
    /// Writes the script. The program sees the cores only if it is linked dynamically, or written
    /// in Go. It reads the limit from a file in a mount namespace of its own.
    pub(super) fn new(
        program: &Path,
        base: &Path,
        cores: usize,
        limit_mib: Option<usize>,
    ) -> anyhow::Result<Host> {
        let dir = std::path::absolute(base.join(format!("bench-{}-host", std::process::id())))?;
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        let host = Host { dir };
        let found = program.canonicalize().with_context(|| format!("find {}", program.display()));
        symlink(found?, host.dir.join("pintle"))?;
        fs::write(host.dir.join("cores.c"), include_str!("cores.c"))?;
        host.run_program(
            Path::new("cc"),
            &["-std=c23", "-shared", "-fPIC", "-o", "cores.so", "cores.c"],
        )?;
        let user = if rustix::process::geteuid().is_root() { "" } else { "--map-root-user" };
        let container = limit_mib.map_or_else(String::new, |mib| {
            format!(
                "unshare {user} --mount sh -c 'mount -t tmpfs none /sys/fs/cgroup && \
                 echo {} >/sys/fs/cgroup/memory.max && exec \"$@\"' sh",
                mib << 20
            )
        });
        let script = format!(
            "#!/bin/sh\ndir=${{0%/*}}\necho $$ >>\"$dir/pids\"\nexec {container} \
             env LD_PRELOAD=\"$dir/cores.so\" GOMAXPROCS={cores} \"$dir/pintle\" \"$@\"\n"
        );
        fs::write(host.program(), script)?;
        fs::set_permissions(host.program(), fs::Permissions::from_mode(0o755))?;
        Ok(host)
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the script, which takes the arguments of the program.
    pub(super) fn program(&self) -> PathBuf {
        self.dir.join("run")
    }

    /// Returns a sampler of all processes that the script starts.
    pub(super) fn sampler(&self) -> Sampler {
        Sampler::new(self.dir.join("pids"))
    }

    /// Runs a command of the program in the directory, and waits for its success.
    pub(super) fn run(&self, arguments: &[&str]) -> anyhow::Result<()> {
        self.run_program(&self.program(), arguments)
    }

    fn run_program(&self, program: &Path, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(program);
        // Other variables of the caller must not configure the program.
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        let output = command.args(arguments).current_dir(&self.dir).output();
        let output = output.with_context(|| format!("run {}", program.display()))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}: {errors}", arguments.join(" "));
        Ok(())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.dir) {
            eprintln!("bench: {} is left: {error}", self.dir.display());
        }
    }
}
