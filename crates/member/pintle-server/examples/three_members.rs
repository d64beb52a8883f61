//! Starts three members as a test would, and restarts one of them.
//!
//! `cargo run -p pintle-server --example three_members`

use std::error::Error;
use std::time::Duration;

use pintle_server::{Config, Member};

const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::temp_dir().join(format!("three-members-{}", std::process::id()));
    let configs = ["a", "b", "c"].map(|name| Config::for_tests(directory.join(name)).name(name));
    let mut members = Member::start_cluster(configs)?;
    for member in &members {
        member.blocking_ready(TIMEOUT)?;
        eprintln!("ready at {:?}", member.client_urls());
    }

    let member = members.remove(0);
    let config = member.config();
    eprintln!("stopped: {:?}", member.blocking_stop());

    // The other two serve clients in the meantime.
    let member = Member::start(config)?;
    member.blocking_ready(TIMEOUT)?;
    eprintln!("ready again at {:?}", member.client_urls());

    drop((member, members));
    Ok(std::fs::remove_dir_all(directory)?)
}
