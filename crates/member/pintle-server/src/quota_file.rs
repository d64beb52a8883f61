//! Reads `--quota-file` at the start, and again when it changes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pintle_api::{QuotaRules, Quotas, Services};

/// The time between two reads. A change counts when two reads agree, so that a file is not used
/// while it is being written.
const INTERVAL: Duration = Duration::from_millis(500);
const MAX_BYTES: u64 = 4 << 20;

/// The file, with its last valid content.
pub(crate) struct QuotaFile {
    path: PathBuf,
    valid: Vec<u8>,
}

impl QuotaFile {
    /// Reads and checks the file.
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let valid = read(path).and_then(|content| parse(&content).map(|_| content));
        let valid = valid.map_err(|error| format!("--quota-file {}: {error}", path.display()))?;
        Ok(Self { path: path.to_owned(), valid })
    }

    /// Turns the quotas on at its first poll, and then keeps them current.
    pub(crate) async fn watch(&mut self, services: &Services) -> ! {
        let quotas = services.enable_quotas();
        quotas.set_rules(parse(&self.valid).expect("the content was checked"));
        tokio::select! {
            never = self.reload(quotas) => never,
            never = quotas.watch() => never,
        }
    }

    async fn reload(&mut self, quotas: &Quotas) -> ! {
        let (mut previous, mut handled) = (Ok(self.valid.clone()), Ok(self.valid.clone()));
        loop {
            tokio::time::sleep(INTERVAL).await;
            let path = self.path.clone();
            let Ok(content) = pintle_node::spawn_blocking(move || read(&path)).await else {
                continue;
            };
            if content == previous && content != handled {
                handled.clone_from(&content);
                match previous.and_then(|content| Ok((parse(&content)?, content))) {
                    Ok((rules, valid)) => {
                        quotas.set_rules(rules);
                        self.valid = valid;
                    }
                    Err(error) => {
                        quotas.set_outdated();
                        tracing::error!(
                            path = self.path.display().to_string(),
                            error,
                            remedy = "correct the file; the member would not start with it",
                            "cannot use --quota-file; the earlier rules stay"
                        );
                    }
                }
            }
            previous = content;
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let os_error = |error| pintle_goformat::os_error_text(&error);
    let metadata = std::fs::metadata(path).map_err(os_error)?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return Err("this is no regular file of at most 4 MiB".to_owned());
    }
    std::fs::read(path).map_err(os_error)
}

fn parse(content: &[u8]) -> Result<QuotaRules, String> {
    pintle_config::quota_file::parse(content).map_err(|problem| problem.to_string())
}
