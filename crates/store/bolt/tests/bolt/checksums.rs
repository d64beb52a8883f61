//! Checksums of pages: damage is found, and nothing else counts as damage.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use pintle_bolt::{
    ChecksumEvent, ChecksumOptions, Db, Error, FreePageSearch, OpenError, Options, ReadTx,
};
use pintle_env::{Access, Disk as _, DiskCall, Random, SimDisk};

use crate::common::{Model, PATH, Workload, contents, open, options, seeds};

const SUMS: &str = "/pintle/sums";
const PAGE: usize = 1024;

/// A disk with a db file and its checksums, and the number of events of each kind.
#[derive(Clone)]
struct Files {
    disk: SimDisk,
    damages: Arc<AtomicU64>,
    failed_saves: Arc<AtomicU64>,
}

impl Files {
    fn on(disk: SimDisk) -> Self {
        Self { disk, damages: Arc::default(), failed_saves: Arc::default() }
    }

    fn checksums(&self) -> Option<ChecksumOptions> {
        let Self { disk, damages, failed_saves } = self.clone();
        let on_event = Arc::new(move |event| {
            let is_damage = matches!(event, ChecksumEvent::Damaged(_));
            if is_damage { &damages } else { &failed_saves }.fetch_add(1, Ordering::Relaxed);
        });
        let (disk, path) = (Arc::new(disk), SUMS.into());
        Some(ChecksumOptions { disk, path, load: true, version_bucket: b"version", on_event })
    }

    fn try_open(&self) -> Result<Db, OpenError> {
        let free_pages = FreePageSearch::Branches;
        let options = Options { free_pages, cache_bytes: 0, grow_bytes: 0, ..options(PAGE) };
        Db::open_with(&self.disk, Path::new(PATH), options, self.checksums())
    }

    /// Opens the db like a member. Returns it, and whether its checksums were current.
    fn open(&self) -> (Db, bool) {
        let db = self.try_open().unwrap();
        db.read().verify().unwrap();
        db.save_checksums().unwrap();
        let is_loaded = db.checksum_state().unwrap().is_loaded;
        (db, is_loaded)
    }

    fn image(&self) -> ReadTx {
        Db::open_image_with(&self.disk, Path::new(PATH), options(PAGE), self.checksums()).unwrap()
    }

    fn read(&self, path: &str) -> Vec<u8> {
        let file = self.disk.open(Path::new(path), Access::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    }

    fn write(&self, path: &str, bytes: &[u8]) {
        let file = self.disk.open(Path::new(path), Access::Create).unwrap();
        file.set_len(0).unwrap();
        file.write_all_at(bytes, 0).unwrap();
    }

    fn flip(&self, bit: usize) {
        self.disk.flip_bit(Path::new(PATH), bit as u64).unwrap();
    }
}

/// Commits a version, and a value for each of some keys.
fn commit(db: &Db, version: &'static str, keys: std::ops::Range<u32>, value: &[u8]) {
    try_commit(db, version, keys, value).unwrap();
}

fn try_commit(
    db: &Db,
    version: &'static str,
    keys: std::ops::Range<u32>,
    value: &[u8],
) -> Result<(), Error> {
    let mut tx = db.write();
    for bucket in [&b"version"[..], b"key"] {
        tx.create_bucket(bucket)?;
    }
    tx.put(b"version", "index".into(), version.into())?;
    for key in keys {
        tx.put(b"key", format!("{key:05}").into(), Bytes::copy_from_slice(value))?;
    }
    tx.commit().map(drop)
}

/// Returns files with branches, overflow pages and free pages, and their content.
fn filled() -> (Files, Model) {
    let files = Files::on(SimDisk::new(1));
    let (db, _) = files.open();
    commit(&db, "1", 0..200, &[1; 100]);
    commit(&db, "2", 50..80, &[2; 100]);
    commit(&db, "3", 7..8, &[3; 3000]);
    let model = contents(&db.read());
    (files, model)
}

fn read_keys(tx: &ReadTx) -> Result<(), Error> {
    let bucket = tx.bucket(b"key")?.expect("the bucket exists");
    bucket.range(Bound::Unbounded, Bound::Unbounded).try_for_each(|record| record.map(drop))
}

fn salvaged(tx: &ReadTx) -> (Model, Vec<pintle_bolt::DamagedPage>) {
    let mut model = Model::new();
    let damaged = tx.salvage(&mut |bucket, records| {
        let records = records.iter().map(|(key, value)| (key.to_vec(), value.to_vec()));
        model.entry(bucket.to_vec()).or_default().extend(records);
        Ok(())
    });
    (model, damaged.unwrap())
}

#[test]
fn a_flipped_bit_is_damage_exactly_in_the_pages_in_use_and_can_be_corrected() {
    let (files, model) = filled();
    let (db, mut random) = (files.open().0, Random::new(1));
    let (pages, mut damaged_pages) = (db.size() as usize / PAGE, 0);
    for page in 2..pages {
        // The type, the count, the overflow, and anything.
        let found = [64, 80, 96, random.index(PAGE * 8)].map(|bit| {
            files.flip(page * PAGE * 8 + bit);
            let (tx, before) = (db.read(), files.damages.load(Ordering::Relaxed));
            let results = [
                read_keys(&tx),
                tx.verify(),
                tx.read_image(0, &mut vec![0; pages * PAGE]).map(drop),
                tx.read_image((page * PAGE + 700) as u64, &mut [0; 3]).map(drop),
                read_keys(&files.image()),
            ];
            let is_damage = results[0].is_err();
            for result in results {
                let expected = is_damage.then_some(Error::Checksum { page: page as u64 });
                assert_eq!(
                    result.err().map(|it| it.to_string()),
                    expected.map(|it| it.to_string())
                );
            }
            assert_eq!(files.damages.load(Ordering::Relaxed) > before, is_damage);
            let (saved, reported) = salvaged(&files.image());
            assert!(saved == model && reported.len() == usize::from(is_damage), "{reported:?}");
            assert!(reported.iter().all(|it| !it.is_lost));
            files.flip(page * PAGE * 8 + bit);
            is_damage
        });
        assert_eq!(found, [found[0]; 4], "page {page}");
        damaged_pages += usize::from(found[0]);
    }
    assert_eq!(damaged_pages + 2, db.size_in_use() as usize / PAGE);
    assert!(damaged_pages + 2 < pages);
}

#[test]
fn no_flipped_bit_makes_a_small_file_pass_for_another_one() {
    let files = Files::on(SimDisk::new(1));
    commit(&files.open().0, "1", 0..2, b"1000");
    let root = files.read(PATH).chunks(PAGE).position(|it| it.windows(4).any(|it| it == b"1000"));
    for bit in (0..300 * 8).map(|bit| root.unwrap() * PAGE * 8 + bit) {
        files.flip(bit);
        assert!(files.try_open().is_err_and(|error| error.is_damage()), "bit {bit}");
        files.flip(bit);
    }
}

#[test]
fn one_wrong_read_is_repeated_and_two_are_damage() {
    let (files, model) = filled();
    let (db, _) = files.open();
    files.disk.misread(1);
    assert_eq!(contents(&db.read()), model);
    assert_eq!(files.damages.load(Ordering::Relaxed), 0);
    files.disk.misread(2);
    read_keys(&db.read()).unwrap_err();
    assert_eq!(files.damages.load(Ordering::Relaxed), 1);
}

#[test]
fn damaged_pages_are_not_moved_or_rewritten() {
    let (files, _) = filled();
    let (db, _) = files.open();
    let before = files.read(PATH);
    let values = (0..before.len()).filter(|at| before[*at..].starts_with(&[3; 100]));
    files.flip(values.max().unwrap() * 8);
    assert!(db.vacuum(100).unwrap_err().is_damage());
    let mut repack = db.repack(b"key", 100);
    assert!(repack.step(1000).unwrap_err().is_damage());
    assert!(db.write().put(b"key", "00007".into(), "new".into()).unwrap_err().is_damage());
}

#[test]
fn a_kill_keeps_the_checksums_and_no_crash_is_damage() {
    let mut outdated = 0;
    for seed in seeds(30) {
        let (mut files, mut workload) = (Files::on(SimDisk::new(seed)), Workload::new(seed, 300));
        let mut was_killed = false;
        for _ in 0..8 {
            let (db, is_loaded) = files.open();
            assert!(is_loaded || !was_killed, "seed {seed}");
            outdated += u64::from(!is_loaded);
            let mut model = contents(&db.read());
            files.disk.crash_after(workload.random.below(200));
            let mut change = || {
                let mut tx = db.write();
                workload.change(&mut tx, &mut model)?;
                tx.commit()?;
                db.vacuum(8)
            };
            while change().is_ok() {}
            assert_eq!(files.damages.load(Ordering::Relaxed), 0, "seed {seed}");
            was_killed = workload.random.chance(1, 2);
            files = Files::on(if was_killed { files.disk.kill() } else { files.disk.crash() });
        }
    }
    assert!(outdated > 40, "power failures lose checksums");
}

/// Both commits have the same meta page and version, so only their checksums differ.
#[test]
fn the_record_of_an_unfinished_commit_never_passes_for_that_of_the_next_one() {
    for seed in seeds(2000) {
        let (mut files, mut random) = (Files::on(SimDisk::new(seed)), Random::new(seed));
        for value in [b"one", b"two"] {
            if random.chance(1, 4) {
                files.disk.fail(DiskCall::Rename, "sums", 0);
            }
            let (db, _) = files.open();
            files.disk.sync_dir(Path::new("/")).unwrap();
            if random.chance(1, 2) {
                db.save_checksums().unwrap();
            }
            files.disk.crash_after(random.below(10));
            _ = try_commit(&db, "1", 0..2, value);
            let is_killed = random.chance(1, 3);
            files = Files::on(if is_killed { files.disk.kill() } else { files.disk.crash() });
        }
        let verified = files.try_open().map(|db| db.read().verify());
        assert!(matches!(verified, Ok(Ok(_))), "seed {seed}: {verified:?}");
    }
}

#[test]
fn a_start_on_a_full_disk_keeps_the_checksums() {
    let (files, _) = filled();
    files.disk.set_capacity(Some(files.disk.used()));
    drop(files.open());
    assert_eq!(files.failed_saves.load(Ordering::Relaxed), 1);
    assert!(Files::on(files.disk.kill()).open().1);
}

#[test]
fn a_damaged_or_truncated_checksum_file_is_outdated() {
    let (files, _) = filled();
    let sums = files.read(SUMS);
    for at in 0..sums.len() {
        let mut flipped = sums.clone();
        flipped[at] ^= 1 << (at % 8);
        for bytes in [&flipped, &sums[..at]] {
            files.write(SUMS, bytes);
            assert!(!files.image().db().checksum_state().unwrap().is_loaded, "byte {at}");
        }
    }
}

#[test]
fn commits_of_another_program_make_checksums_outdated_and_unconfirmed() {
    let (files, _) = filled();
    let state = |db: &Db| db.checksum_state().map(|it| (it.is_loaded, it.is_confirmed));
    files.open().0.confirm_checksums();
    commit(&files.open().0, "4", 0..1, b"ours");
    assert_eq!(state(&files.open().0), Some((true, true)));
    let plain = open(&files.disk, PAGE);
    commit(&plain, "4", 0..1, b"theirs");
    assert_eq!(state(&plain), None);
    drop(plain);
    assert_eq!(state(&files.open().0), Some((false, false)));
    assert_eq!(state(&files.open().0), Some((true, false)));
}

#[test]
fn another_file_with_equal_meta_pages_is_no_damage() {
    // The versions differ in one bit. In the last case the checksums were computed at a start.
    for (keys, version, is_adopted) in [(2, "5", false), (200, "5", false), (200, "4", true)] {
        let [ours, theirs] = [("4", b"left"), (version, b"next")].map(|(version, value)| {
            let files = Files::on(SimDisk::new(1));
            commit(&files.open().0, version, 0..keys, value);
            files
        });
        if is_adopted {
            ours.write(SUMS, b"");
            ours.open();
        }
        assert_eq!(ours.read(PATH)[..2 * PAGE], theirs.read(PATH)[..2 * PAGE]);
        ours.write(PATH, &theirs.read(PATH));
        assert!(!ours.open().1);
    }
}

#[test]
fn a_file_that_is_rolled_back_or_has_lost_its_newest_meta_page_is_no_damage() {
    let (files, model) = filled();
    let (old_db, old_sums) = (files.read(PATH), files.read(SUMS));
    let (db, _) = files.open();
    commit(&db, "4", 0..200, b"new");
    let (newest_meta, new_db) = (db.read().txid() as usize % 2, files.read(PATH));
    drop(db);
    files.flip((newest_meta * PAGE + 40) * 8);
    let (db, is_loaded) = files.open();
    assert!(is_loaded && contents(&db.read()) == model);
    (0..4).for_each(|_| commit(&db, "5", 0..200, b"newer"));
    drop(db);
    files.write(PATH, &old_db);
    assert!(!files.open().1);
    files.write(PATH, &new_db);
    files.write(SUMS, &old_sums);
    assert!(!files.open().1);
}

#[test]
fn commits_go_on_while_the_checksum_file_fails_and_it_stays_small() {
    let (files, _) = filled();
    let (db, _) = files.open();
    files.disk.fail(DiskCall::Write, "sums", 0);
    files.disk.fail(DiskCall::Rename, "sums", 0);
    let mut longest = 0;
    for _ in 0..250 {
        commit(&db, "4", 0..200, &[4; 100]);
        longest = longest.max(files.read(SUMS).len());
    }
    assert_eq!(files.failed_saves.load(Ordering::Relaxed), 2);
    assert!((60_000..70_000).contains(&longest), "{longest}");
    drop(db);
    assert!(files.open().1);
}

#[test]
fn all_records_outside_a_destroyed_page_are_salvaged() {
    let (files, model) = filled();
    let (original, mut outcomes) = (files.read(PATH), [0; 2]);
    for page in 2..original.len() / PAGE {
        let mut bytes = original.clone();
        bytes[page * PAGE..][..PAGE / 2].fill(0x5a);
        files.write(PATH, &bytes);
        let (saved, damaged) = salvaged(&files.image());
        let mut expected = model.clone();
        for page in &damaged {
            outcomes[usize::from(page.is_lost)] += 1;
            match &page.bucket {
                None => expected.clear(),
                Some(bucket) => expected.get_mut(&bucket[..]).unwrap().retain(|key, _| {
                    !page.is_lost
                        || page.from.as_ref().is_some_and(|from| key < from)
                        || page.to.as_ref().is_some_and(|to| key >= to)
                }),
            }
        }
        assert!(saved == expected && damaged.len() <= 1, "page {page}: {damaged:?}");
    }
    assert!(outcomes[0] >= 3 && outcomes[1] > 20, "branches lose nothing: {outcomes:?}");
}
