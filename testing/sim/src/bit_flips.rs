//! Flipped bits in the db file of a member, and the operator who undoes them.
//!
//! The other checkers find any wrong value that gets out. This one finds false alarms: a member may
//! report damage only if a bit was flipped.
//!
//! A power failure or a failing disk may take the checksums, and damage from before is then beyond
//! the guarantee. So the bit is flipped back at such a crash. At all others it stays, until the
//! member has refused to start.

use std::path::Path;

use pintle_env::{Access, Disk as _, Random, SimDisk};
use pintle_node::{Fatal, Stepped};

use crate::file_damage::DB;
use crate::violation::{CheckResult, Checker, ensure};

const RECORD_OF_DAMAGE: &str = "/data/member/pintle/db-damaged";
const PAGE_BYTES: u64 = 4096;

/// The flipped bit of one member, if there is one.
#[derive(Debug, Default)]
pub(crate) struct BitFlips {
    flip: Option<Flip>,
    /// Whether a bit was flipped since the last repair.
    may_be_damaged: bool,
    /// Whether the member has refused to start because of damage.
    needs_repair: bool,
    /// The number of failures for damage.
    pub(crate) detected: u64,
}

#[derive(Debug)]
struct Flip {
    bit: u64,
    /// The page after the flip. With other content it has been written again.
    page: Vec<u8>,
    /// Whether the member has started without this meta page, which then must stay invalid.
    is_permanent: bool,
}

impl BitFlips {
    /// Flips a random bit of the db file, in place of the previous one.
    pub(crate) fn flip(&mut self, disk: &SimDisk, member: &Stepped, random: &mut Random) {
        self.undo(disk);
        if self.flip.is_some() {
            return;
        }
        let page = random.below(member.views().backend.db().size() / PAGE_BYTES);
        // Headers, keys and the fields of a meta page are at the start.
        let bytes = [80, 600, PAGE_BYTES][random.index(3)];
        let bit = page * PAGE_BYTES * 8 + random.below(bytes * 8);
        // If the page cannot be read, the bit could not be flipped back.
        let Some(mut page) = read_page(disk, bit) else { return };
        page[(bit / 8 % PAGE_BYTES) as usize] ^= 1 << (bit % 8);
        disk.flip_bit(Path::new(DB), bit).expect("the file has been read");
        self.flip = Some(Flip { bit, page, is_permanent: false });
        self.may_be_damaged = true;
    }

    /// Flips the bit back, unless its page has been written since.
    pub(crate) fn undo(&mut self, disk: &SimDisk) {
        let Some(flip) = self.flip.as_ref().filter(|_| !disk.is_off()) else { return };
        let is_there = read_page(disk, flip.bit).as_ref() == Some(&flip.page);
        if is_there && flip.is_permanent {
            return;
        }
        if is_there {
            disk.flip_bit(Path::new(DB), flip.bit).expect("the file has been read");
        }
        self.flip = None;
    }

    /// Returns whether the bit is in a meta page, so that the last commit may be lost.
    pub(crate) fn is_in_meta_page(&self) -> bool {
        self.flip.as_ref().is_some_and(|flip| flip.bit < 2 * PAGE_BYTES * 8)
    }

    /// Returns whether a failure is one for damage. Fails if there can be none.
    pub(crate) fn explains(&mut self, failure: &Fatal, is_starting: bool) -> CheckResult<bool> {
        if !failure.is_damage() {
            return Ok(false);
        }
        ensure(self.may_be_damaged, Checker::Bootstrap, || format!("a false alarm: {failure}"))?;
        self.needs_repair = is_starting;
        self.detected += 1;
        Ok(true)
    }

    /// Does the operator's work on the disk after a crash.
    pub(crate) fn crashed(&mut self, disk: &SimDisk, may_have_lost_checksums: bool) {
        if may_have_lost_checksums || self.needs_repair {
            self.undo(disk);
        }
        if std::mem::take(&mut self.needs_repair) {
            // Not all damage is recorded.
            let _ = pintle_env::remove_file(disk, Path::new(RECORD_OF_DAMAGE));
            self.may_be_damaged = false;
        }
    }

    /// Notes that the member has started.
    pub(crate) fn started(&mut self) {
        let is_permanent = self.is_in_meta_page();
        self.flip.iter_mut().for_each(|flip| flip.is_permanent = is_permanent);
    }
}

fn read_page(disk: &SimDisk, bit: u64) -> Option<Vec<u8>> {
    let mut page = vec![0; PAGE_BYTES as usize];
    let file = disk.open(Path::new(DB), Access::Read).ok()?;
    file.read_exact_at(&mut page, bit / 8 / PAGE_BYTES * PAGE_BYTES).ok().map(|()| page)
}
