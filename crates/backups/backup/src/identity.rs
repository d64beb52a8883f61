//! The identity of a member in a target: the choice of its history, and the files that record it.
//!
//! Before a run begins, its member lists the target, and then catches up with its cluster. It
//! cannot belong to a history that has more entries than it has then.
//!
//! The files are in `member/pintle/backups`. Each has the line `pintle backups 1`, with the version
//! of the format, and one more. In `source`, that is the extent of the history from which the
//! member was restored, and in `source-target` the place of that backup. The others are named after
//! a target, and have the member's history there and the index of its last base.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::Disk;

use crate::facts::Fact;
use crate::{Catalog, Directory, HistoryEnd, HistoryId, Origin, Run, Store, Target as _};

const FIRST_LINE: &str = "pintle backups 1\n";
const SOURCE_FILE: &str = "source";
const SOURCE_TARGET_FILE: &str = "source-target";

/// A member, as far as it matters for one target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_name: String,
    /// The number of its history in the target, once its cluster has uploaded a base there.
    pub history: Option<u64>,
    /// The index of the last base that it has uploaded there.
    pub base_index: u64,
    /// The history from which it was restored.
    pub source: Option<HistoryEnd>,
    /// The place of the target that had that history.
    pub source_place: Option<String>,
}

impl Identity {
    /// Reads the identity for the target with the name `place`. A file that is missing or invalid,
    /// or is from another cluster, is ignored.
    pub fn read(files: &Directory, place: &str, cluster_id: u64, member_name: String) -> Self {
        let line = |name| {
            let text = String::from_utf8(files.get(name).ok()?.into()).ok()?;
            Some(text.strip_prefix(FIRST_LINE)?.trim_end().to_owned())
        };
        let own = line(place).and_then(|text| {
            let (history, index) = text.split_once(' ')?;
            let history = HistoryId::parse(history).filter(|id| id.cluster_id == cluster_id)?;
            Some((history.number, index.parse().ok()?))
        });
        let (history, base_index) = own.unzip();
        let source = line(SOURCE_FILE).and_then(|text| HistoryEnd::parse(&text));
        let (base_index, source_place) = (base_index.unwrap_or(0), line(SOURCE_TARGET_FILE));
        Self { cluster_id, member_name, history, base_index, source, source_place }
    }

    /// Records the number of its history in a target, and the index of its last base there.
    pub fn record(&self, files: &Directory, place: &str) -> io::Result<()> {
        let Some(number) = self.history else { return Ok(()) };
        files.put(place, format!("{FIRST_LINE}{} {}\n", self.id(number), self.base_index).into())
    }

    /// Returns the directory with the files of a member.
    pub fn files(disk: Arc<dyn Disk>, member: &MemberDir) -> Directory {
        Directory::new(disk, member.own_file(OwnFile::Backups))
    }

    /// Records the history and the target from which a new member is restored.
    pub(crate) fn write_source(
        files: &Directory,
        source: HistoryEnd,
        place: &str,
    ) -> io::Result<()> {
        files.put(SOURCE_TARGET_FILE, format!("{FIRST_LINE}{place}\n").into())?;
        files.put(SOURCE_FILE, format!("{FIRST_LINE}{source}\n").into())
    }

    pub(crate) fn id(&self, number: u64) -> HistoryId {
        HistoryId { cluster_id: self.cluster_id, number }
    }

    /// Returns the origin of a new run, for a member that has caught up after this listing, and has
    /// then applied this index. In doubt, it begins a new history, which disputes the target.
    pub(crate) fn choose_origin(&self, catalog: &Catalog, applied: u64) -> Origin {
        let own = catalog.runs.iter().filter(|run| run.id.cluster_id == self.cluster_id);
        let own: BTreeSet<_> = own.map(|run| run.history).collect();
        let index = |number: u64| catalog.end_of(self.id(number)).index;
        let fits = |number: &u64| index(*number) <= applied;
        let ended = catalog.last_claim().ended;
        let open = &own - &ended;
        let open = open.iter().map(|id| id.number);
        let known = match (self.history, &open.filter(fits).collect::<Vec<_>>()[..]) {
            // A copy that a claim has seen does not dispute the target again.
            (Some(number), _) if ended.contains(&self.id(number)) => Some(number),
            (Some(number), _) => Some(number).filter(fits),
            (None, [only]) => Some(*only),
            (None, _) => None,
        };
        let history = known.unwrap_or_else(|| catalog.unused_number(self.cluster_id));
        Origin { history, index: index(history).min(applied) }
    }

    /// Returns whether its cluster has uploaded to a target, or it was restored from there.
    pub(crate) fn has_used(&self, store: &Store) -> bool {
        // As paths, they are equal with and without a slash at the end.
        let is_same = |place| Path::new(place) == Path::new(store.place());
        self.history.is_some() || self.source_place.as_deref().is_some_and(is_same)
    }

    /// Returns whether a target that the member has used has nothing since its last base, or since
    /// its restore. A bare mount point may have older runs, and new ones without a base.
    pub(crate) fn has_lost_target(&self, catalog: &Catalog) -> bool {
        let is_left = |run: &Run| {
            run.id.cluster_id == self.cluster_id
                && !run.bases.is_empty()
                && run.highest_index() >= self.base_index
        };
        let source = self.source.filter(|_| self.history.is_none());
        let has_source =
            source.is_some_and(|source| catalog.end_of(source.history).index >= source.index);
        !has_source && !catalog.runs.iter().any(is_left)
    }

    /// Returns the facts about the restore of a history that the target needs and lacks.
    pub(crate) fn missing_facts(&self, catalog: &Catalog, history: HistoryId) -> Vec<Fact> {
        let mut sources = catalog.sources_of(history);
        let is_there = |source: &HistoryEnd| catalog.runs_of(source.history).next().is_some();
        sources.extend(self.source.filter(is_there).filter(|source| source.history != history));
        let facts = sources.into_iter().map(|source| Fact::Restored { history, source });
        facts.filter(|fact| !catalog.facts.contains(fact)).collect()
    }
}

impl Catalog {
    /// Returns the number for a new history of a cluster.
    pub(crate) fn unused_number(&self, cluster_id: u64) -> u64 {
        let in_facts = self.facts.iter().flat_map(|fact| fact.histories());
        let all = self.runs.iter().map(|run| run.history).chain(in_facts);
        let own = all.filter(|history| history.cluster_id == cluster_id);
        own.map(|history| history.number.saturating_add(1)).max().unwrap_or(0)
    }
}
