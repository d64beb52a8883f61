//! Reads a config file with any content, checks it, and converts it to the options of a member.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pintle_config::check::check;
use pintle_config::options::{OPTIONS, config_file};
use pintle_config::{MemberConfig, data_dir, initial_cluster, log_options};

fuzz_target!(|bytes: &[u8]| {
    let settings = config_file::read(bytes);
    for option in OPTIONS {
        let _ = (settings.value(option.name), settings.source(option.name));
    }
    let has_problems = !check(&settings).problems.is_empty();
    let _ = log_options::read(&settings);
    let _ = (data_dir(&settings), initial_cluster(&settings));
    if has_problems {
        return;
    }
    if let Ok(config) = MemberConfig::new(&settings, None) {
        let _ = (config.bootstrap.members(), config.wal_path());
    }
});
