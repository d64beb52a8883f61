//! pintle and etcd alternate on one data directory.
//!
//! Long run: `PINTLE_ROUNDS=50 cargo test --release -p e2e handover -- --include-ignored`.

use e2e::{Member, Server, TempDir};
use env::Random;

use crate::etcd_tools::check_with_etcd_tools;
use crate::writers::Writers;

#[test]
#[ignore = "needs etcd"]
fn etcd_and_pintle_take_turns_on_one_directory() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let seed = e2e::seed("handover");
    let temp_dir = TempDir::new("handover");
    let flags = ["--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=300"];
    let mut random = Random::new(seed);
    let mut writers = Writers::new(seed);
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    writers.grant_leases(&member);
    for round in 1..=e2e::rounds(6) {
        if random.chance(1, 3) {
            writers.compact(&member);
        }
        let crash = random.chance(1, 2);
        writers.write_until(&mut member, |member| {
            if crash {
                member.kill().unwrap();
            } else {
                member.stop().unwrap();
            }
        });
        let how = if crash { "killed" } else { "stopped" };
        let done = format!("round {round}: {} was {how}", member.name());
        check_with_etcd_tools(&member.data_dir(), temp_dir.path(), &done);
        let next = if round % 2 == 0 { &pintle } else { &etcd };
        member.restart(next).unwrap_or_else(|error| panic!("{done}, then {error:#}"));
        writers.verify(&member);
    }
    eprintln!("handover: all {} acknowledged writes survived", writers.acknowledged());
}
