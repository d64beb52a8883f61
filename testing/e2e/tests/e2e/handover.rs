//! pintle and etcd alternate on one data directory.
//!
//! Long run: `PINTLE_ROUNDS=50 cargo test --release -p pintle-e2e handover -- --include-ignored`.

use std::sync::Arc;

use pintle_e2e::{Member, Server, TempDir};
use pintle_env::{Random, RealDisk};

use crate::etcd_tools::check_with_etcd_tools;
use crate::writers::Writers;

#[test]
#[ignore = "needs etcd"]
fn etcd_and_pintle_take_turns_on_one_directory() {
    take_turns(&TempDir::new("handover"), pintle_e2e::rounds(6));
}

/// etcd gives a new db file the page size of its machine, which on arm64 can be one of these.
#[test]
#[ignore = "needs etcd"]
fn they_take_turns_on_db_files_with_pages_of_16_and_64_kib() {
    for page_size in [16 << 10, 64 << 10] {
        let temp_dir = TempDir::new("handover-pages");
        let db = temp_dir.join("data/member/snap/db");
        std::fs::create_dir_all(db.parent().unwrap()).unwrap();
        let options = pintle_bolt::Options { page_size, ..pintle_bolt::Options::default() };
        drop(pintle_bolt::Db::open(Arc::new(RealDisk), &db, options).unwrap());
        let mut etcd = Member::start(&Server::etcd(), temp_dir.path(), &[]).unwrap();
        etcd.stop().unwrap();
        take_turns(&temp_dir, 3);
        // The first meta page has it after the header, the magic number and the version.
        let found = std::fs::read(db).unwrap()[24..28].try_into().map(u32::from_le_bytes);
        assert_eq!(found.unwrap() as usize, page_size);
    }
}

fn take_turns(temp_dir: &TempDir, rounds: u64) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let seed = pintle_e2e::seed("handover");
    let flags = ["--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=300"];
    let mut random = Random::new(seed);
    let mut writers = Writers::new(seed);
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    writers.grant_leases(&member);
    for round in 1..=rounds {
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
