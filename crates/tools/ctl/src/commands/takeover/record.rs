//! The facts about a member that only its process shows. A playbook stores them before a swap, so
//! that it can mend a member which then does not start.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::server_report::ServerReport;
use super::service::Process;
use crate::Error;
use crate::setup::at;

const FORMAT: u32 = 1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    format: u32,
    pub(super) name: String,
    pub(super) program: PathBuf,
    pub(super) data_dir: PathBuf,
    pub(super) wal_dir: PathBuf,
    /// Client URLs of the members, its own first.
    pub(super) endpoints: Vec<String>,
}

impl Record {
    /// Returns the facts of a running member, with only its own endpoints.
    pub(super) fn of(process: &Process, options: &ServerReport) -> Result<Self, Error> {
        let link = process.dir().join("cwd");
        let base = fs::read_link(&link).map_err(at(&link))?;
        let data_dir = base.join(options.setting("data-dir"));
        let wal_dir = Some(options.setting("wal-dir")).filter(|dir| !dir.is_empty());
        let wal_dir = wal_dir.map(|dir| base.join(dir));
        let urls = options.setting("advertise-client-urls").split(',');
        Ok(Self {
            format: FORMAT,
            name: options.setting("name").to_owned(),
            program: process.program.clone(),
            wal_dir: pintle_utl::replay_check::wal_dir(&data_dir, wal_dir.as_deref()),
            data_dir,
            endpoints: urls.map(str::to_owned).collect(),
        })
    }

    /// Returns `None` if there is no such file.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, Error> {
        if !path.try_exists().map_err(at(path))? {
            return Ok(None);
        }
        let problem = match serde_json::from_slice::<Self>(&fs::read(path).map_err(at(path))?) {
            Ok(record) if record.format == FORMAT => return Ok(Some(record)),
            Ok(record) => format!("its format {} needs another version of pintle", record.format),
            Err(error) => format!("{error}. If the member runs, you can delete the file"),
        };
        Err(Error::failed(format!("cannot read {}: {problem}", path.display())))
    }

    /// Returns the place of the old program during a trial.
    pub(super) fn kept_program(&self) -> PathBuf {
        self.program.with_added_extension("before")
    }
}
