//! Reads keys from a backup, for `ctl undelete`, `ctl history` and `ctl export`.

use std::path::Path;

use pintle_backup::{Ownership, Plan, Point, Replay, Routes, RunId};
use pintle_print::key_history::KeyVersion;
use pintle_print::progress::{Progress, Unit};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use pintle_proto::mvccpb::KeyValue;
use pintle_state::State;

use super::{Backup, ScratchDir, parse_time};
use crate::Error;

/// The keys of a range at an earlier point.
#[derive(Debug, Default)]
pub struct OldKeys {
    /// The keys, in their order.
    pub keys: Vec<KeyValue>,
    /// The keys of the range at the next revision, without values, if they were asked for.
    pub next_keys: Option<Vec<KeyValue>>,
}

/// The keys at one point of a backup, which can be read in pages.
pub struct OldState {
    state: State,
    /// The way in which a time was understood, if the point is one.
    pub meaning: Option<String>,
}

impl OldState {
    /// Returns the revision of this point.
    pub fn revision(&self) -> i64 {
        self.state.views().reader.current_revision()
    }

    /// Answers a range request.
    pub fn range(&self, range: &RangeRequest) -> Result<RangeResponse, Error> {
        let found = self.state.views().reader.range(&pintle_state::to_mvcc_range(range))?;
        let pintle_state::RangeReply { revision, kvs, more, count } = found.into();
        let kvs = kvs.into_iter().map(decode).collect::<Result<_, _>>()?;
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        Ok(RangeResponse { header, kvs, more, count })
    }
}

impl Backup {
    /// Returns the state at a time as `--to-time` takes it, or else at a revision, or else the
    /// newest one.
    pub fn read_state(&self, revision: i64, time: &str, run: &str) -> Result<OldState, Error> {
        let (point, meaning) = match (revision, time) {
            (0, "") => (Point::Newest, None),
            (_, "") => (Point::Revision(revision), None),
            _ => {
                let (time, meaning) =
                    parse_time(time, &jiff::ZonedDateTime::now()).map_err(Error::BadBackup)?;
                (Point::Time(time), Some(meaning))
            }
        };
        let (routes, run) = self.routes_for(run)?;
        let plan = routes.plan(point, run)?;
        let needs_certainty = meaning.is_some() && run.is_none();
        if let Some((other, _)) =
            needs_certainty.then(|| routes.find_other_state_at_time(&plan)).flatten()
        {
            return Err(Error::BadBackup(format!(
                "the runs {} and {other} have different states at this time, because a clock was \
                 wrong or a member was behind: choose one with --run, or use --rev",
                plan.last_run()
            )));
        }
        if let Some(lost) = needs_certainty.then(|| routes.find_lost_witness(&plan)).flatten() {
            return Err(Error::BadBackup(format!(
                "the log of the run {lost} is lost or unreadable at this time: accept the state of \
                 another member with --run {}, or use --rev",
                plan.last_run()
            )));
        }
        Ok(OldState { state: self.replay(&plan)?, meaning })
    }

    /// Returns the keys of a range at its revision, and optionally at the next one. `run` is empty,
    /// or names a run.
    pub fn read_keys(
        &self,
        range: &RangeRequest,
        wants_next: bool,
        run: &str,
    ) -> Result<OldKeys, Error> {
        let (routes, run) = self.routes_for(run)?;
        let plan = routes.plan(Point::Revision(range.revision), run)?;
        if !wants_next {
            return Ok(OldKeys { keys: read(&self.replay(&plan)?, range)?, next_keys: None });
        }
        let revision = range.revision.saturating_add(1);
        let next_plan = routes.plan(Point::Revision(revision), run).map_err(|error| {
            Error::BadBackup(format!(
                "cannot tell which keys the next revision has deleted ({error}): use --all to put \
                 back all that existed"
            ))
        })?;
        let state = self.replay(&next_plan)?;
        let next_keys = read(&state, &RangeRequest { revision, keys_only: true, ..range.clone() })?;
        // A base at the next revision may be compacted, and lack the one before.
        let has_both = next_plan.base.position.revision < revision;
        let state = if has_both { state } else { self.replay(&plan)? };
        Ok(OldKeys { keys: read(&state, range)?, next_keys: Some(next_keys) })
    }

    /// Returns the keys of a range at a time as `--to-time` takes it, and how that was understood.
    pub fn read_keys_at_time(
        &self,
        range: &RangeRequest,
        time: &str,
        run: &str,
    ) -> Result<(OldKeys, String), Error> {
        let OldState { state, meaning } = self.read_state(0, time, run)?;
        Ok((OldKeys { keys: read(&state, range)?, next_keys: None }, meaning.unwrap_or_default()))
    }

    /// Returns the state at the end of a plan, in a db file that is already deleted.
    fn replay(&self, plan: &Plan) -> Result<State, Error> {
        let scratch = ScratchDir::new(&self.disk, Path::new(""))?;
        let bar = Progress::new("Reading the backup", Unit::Items, None);
        let progress = |done, _| bar.set(done);
        Ok(Replay::begin(&self.store, plan, scratch.db(), &progress)?.finish(|_, _| Ok(()))?)
    }

    /// Returns the versions of a key at all points that can be restored, the oldest first. Of the
    /// changes in a gap it has only the result.
    ///
    /// It reads the newest base first, and stops as soon as `is_enough` accepts the versions. It
    /// also returns the number of bases that it has not read.
    pub fn read_history(
        &self,
        key: &[u8],
        run: &str,
        is_enough: impl Fn(&[KeyVersion]) -> bool,
    ) -> Result<(Vec<KeyVersion>, usize), Error> {
        let (routes, run) = self.routes_for(run)?;
        let scratch = ScratchDir::new(&self.disk, Path::new(""))?;
        let owner = routes.owner().and_then(Ownership::into_owner).ok();
        let mut routes = routes.of_run_or_owner(run);
        // The newest base may have no log, or be from a member that has stopped since.
        routes.sort_by_key(|route| (Some(route.history) == owner, route.end.revision));
        let bar = Progress::new("Reading the backup", Unit::Items, Some(routes.len() as u64));
        let mut versions = Vec::new();
        while let Some(route) = routes.pop_if(|_| !is_enough(&versions)) {
            let plan = route.whole();
            let replay = Replay::begin(&self.store, &plan, scratch.db(), &|_, _| {})?;
            let mut current = newest(replay.state(), key)?;
            let version =
                |kv: KeyValue| KeyVersion { revision: kv.mod_revision, kv: Some(kv), time: None };
            versions.extend(current.clone().map(version));
            replay.finish(|state, position| {
                let kv = newest(state, key)?;
                if std::mem::replace(&mut current, kv.clone()) != kv {
                    let (revision, time) = (position.revision, Some(position.time.to_string()));
                    versions.push(KeyVersion { revision, kv, time });
                }
                Ok(())
            })?;
            bar.add(1);
            versions.sort_by_key(|version| (version.revision, version.time.is_none()));
            versions.dedup_by(|it, first| (it.revision, &it.kv) == (first.revision, &first.kv));
        }
        Ok((versions, routes.len()))
    }

    /// Returns the routes, and the run of `--run`. A disputed target needs a run, because the keys
    /// of another cluster must not get into this one.
    fn routes_for(&self, run: &str) -> Result<(Routes<'_>, Option<RunId>), Error> {
        let (routes, run) = (Routes::find(&self.store, &self.catalog)?, self.find_run(run)?);
        if run.is_none() && self.catalog.is_emptied(routes.owner()?.into_owner()?) {
            super::warn(&pintle_backup::Error::Emptied.to_string());
        }
        Ok((routes, run))
    }

    /// Returns the run of `--run`, if that is not empty.
    pub(crate) fn find_run(&self, text: &str) -> Result<Option<RunId>, Error> {
        let run = (!text.is_empty()).then(|| self.catalog.find_run(text));
        Ok(run.transpose()?.map(|run| run.id))
    }
}

fn read(state: &State, range: &RangeRequest) -> Result<Vec<KeyValue>, pintle_mvcc::Error> {
    state
        .views()
        .reader
        .range(&pintle_state::to_mvcc_range(range))?
        .kvs
        .into_iter()
        .map(decode)
        .collect()
}

fn newest(state: &State, key: &[u8]) -> Result<Option<KeyValue>, pintle_mvcc::Error> {
    let reader = &state.views().reader;
    reader.kv_at(key, reader.current_revision())?.map(decode).transpose()
}

fn decode(row: impl AsRef<[u8]>) -> Result<KeyValue, pintle_mvcc::Error> {
    KeyValue::decode(row.as_ref()).map_err(|error| pintle_mvcc::Error::Damaged(error.to_string()))
}
