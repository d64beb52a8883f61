//! A member on a simulated disk, with damage in its db file.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Access, Disk as _, DiskCall, ManualClock, SimDisk};
use pintle_node::{Environment, Fatal, Options, Protections, Stepped};
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

const DB: &str = "/data/member/snap/db";
const CHECKSUMS: &str = "/data/member/pintle/db-checksums";
const RECORD: &str = "/data/member/pintle/db-damaged";
const DAY: Duration = Duration::from_secs(24 * 3600);

fn start(disk: &SimDisk, protections: Protections) -> Result<Stepped, Fatal> {
    let environment =
        Environment { disk: Arc::new(disk.clone()), clock: Arc::new(ManualClock::default()) };
    let options = Options { protections, ..crate::options(Path::new("/data")) };
    let mut member = Stepped::bootstrap(&environment, &options, 64 << 10)?;
    member.step(Duration::ZERO).map(|()| member)
}

/// Starts a member whose db file has a value. Returns it with the position of a bit of the value.
fn with_value(disk: &SimDisk, protections: Protections) -> (Stepped, u64) {
    let mut member = start(disk, protections).unwrap();
    let value = format!("{:2000}balance 1000", "").into();
    let put = Some(PutRequest { key: "key".into(), value, ..PutRequest::default() });
    member.propose(InternalRaftRequest { put, ..InternalRaftRequest::default() });
    member.step(Duration::ZERO).unwrap();
    assert!(member.seal() && member.commit_sealed().unwrap());
    let mut bytes = vec![0; member.views().backend.db().size() as usize];
    disk.open(Path::new(DB), Access::Read).unwrap().read_exact_at(&mut bytes, 0).unwrap();
    let at = bytes.windows(4).position(|it| it == b"1000").unwrap();
    (member, at as u64 * 8 + 3)
}

#[track_caller]
fn refusal(disk: &SimDisk) -> String {
    let failure = start(disk, Protections::default()).err().expect("the member does not start");
    assert!(matches!(failure, Fatal::Damaged { .. }) && failure.is_damage(), "{failure}");
    failure.to_string()
}

#[test]
fn the_scrub_finds_damage_when_it_is_due_unless_it_is_off() {
    let on = Protections::default();
    let no_scrub = Protections { scrub_interval: None, ..on };
    for protections in [on, no_scrub, Protections { data_checksums: false, ..on }] {
        let disk = SimDisk::new(1);
        let (mut member, bit) = with_value(&disk, protections);
        member.scrub(DAY).unwrap();
        disk.flip_bit(Path::new(DB), bit).unwrap();
        member.scrub(DAY * 2 - Duration::from_secs(1)).unwrap();
        assert_eq!(member.scrub(DAY * 2).is_err(), protections == on);
        assert_eq!(member.step(Duration::ZERO).is_err(), protections == on);
    }
}

#[test]
fn a_restart_does_not_hide_damage_even_if_the_checksums_are_lost() {
    let disk = SimDisk::new(1);
    let (_, bit) = with_value(&disk, Protections::default());
    disk.flip_bit(Path::new(DB), bit).unwrap();
    assert!(refusal(&disk).contains("of the db file does not match its checksum"));
    disk.remove_file(Path::new(CHECKSUMS)).unwrap();
    let disk = disk.crash();
    for _ in 0..2 {
        assert!(refusal(&disk).contains("of the db file does not match its checksum"));
    }
    disk.flip_bit(Path::new(DB), bit).unwrap();
    let _ = disk.remove_file(Path::new(CHECKSUMS));
    assert!(refusal(&disk).contains(&format!("remove {RECORD}")));
    disk.remove_file(Path::new(RECORD)).unwrap();
    start(&disk, Protections::default()).unwrap();
}

#[test]
fn a_member_starts_again_if_its_checksums_prove_the_file_intact() {
    let disk = SimDisk::new(1);
    let (_, bit) = with_value(&disk, Protections::default());
    disk.flip_bit(Path::new(DB), bit).unwrap();
    refusal(&disk);
    disk.flip_bit(Path::new(DB), bit).unwrap();
    start(&disk, Protections::default()).unwrap();
    assert!(!disk.exists(Path::new(RECORD)).unwrap());
}

#[test]
fn without_the_option_nothing_is_written_or_checked() {
    let off = Protections { data_checksums: false, ..Protections::default() };
    let disk = SimDisk::new(1);
    with_value(&disk, off);
    assert!(!disk.exists(Path::new(CHECKSUMS)).unwrap());
    let disk = SimDisk::new(1);
    let (_, bit) = with_value(&disk, Protections::default());
    disk.flip_bit(Path::new(DB), bit).unwrap();
    refusal(&disk);
    let member = start(&disk, off).unwrap();
    assert!(member.views().reader.kv_at(b"key", 2).unwrap().unwrap().ends_with(b"9000"));
}

#[test]
fn a_member_that_cannot_write_checksums_runs_and_saves_them_after_a_scrub() {
    let disk = SimDisk::new(1);
    disk.fail(DiskCall::Create, "pintle", 0);
    let (mut member, bit) = with_value(&disk, Protections::default());
    assert!(!disk.exists(Path::new(CHECKSUMS)).unwrap());
    member.scrub(DAY).unwrap();
    drop(member);
    disk.flip_bit(Path::new(DB), bit).unwrap();
    refusal(&disk);
}
