//! Entry points for the program `pintle`, which reads and logs the options itself. They are no part
//! of the stable API.

use pintle_config::options::Settings;

pub use crate::certificates::certificate_problems;
pub use crate::certificates::log_generated;
use crate::failure_log::log_start_failure;
pub use crate::file_check::file_problems;
pub use crate::healing::check_healing_files;
use crate::start::BoundMember;
use crate::{Config, Error, Member};

/// Starts a member with checked settings, and logs all its errors. As in etcd, an advertised port 0
/// stays 0.
pub fn start(settings: Settings) -> Result<Member, Error> {
    // This link also leads to the running program after its file was replaced.
    let program = Some("/proc/self/exe".into());
    let config_file = settings.path.clone();
    let bound = BoundMember { program, config_file, ..BoundMember::new(&settings)? };
    Member::spawn(Config { settings }, bound).inspect_err(log_start_failure)
}

/// Returns whether the member still looks for its cluster or reads its files, which can take long.
/// It has nothing to hand over then.
pub fn is_opening(member: &Member) -> bool {
    member.is_opening()
}
