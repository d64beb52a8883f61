//! Measures how long a new member for tests takes to become ready, and to stop.
//!
//! `cargo run -p pintle-server --example start_time`

use std::error::Error;
use std::time::Duration;

use pintle_env::{Clock as _, RealClock};
use pintle_server::{Config, Member};
use pintle_testkit::TempDir;

const ROUNDS: usize = 100;

fn main() -> Result<(), Box<dyn Error>> {
    let clock = RealClock::new();
    let (mut starts, mut stops) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let directory = TempDir::new("start-time");
        let begun = clock.now();
        let member = Member::start(Config::for_tests(directory.path()))?;
        member.blocking_ready(Duration::from_secs(30))?;
        let ready = clock.now();
        member.blocking_stop();
        starts.push(ready - begun);
        stops.push(clock.now() - ready);
    }
    for (step, mut times) in [("ready", starts), ("stop", stops)] {
        times.sort();
        eprintln!("{step}: median {:.1?}, longest {:.1?}", times[ROUNDS / 2], times[ROUNDS - 1]);
    }
    Ok(())
}
