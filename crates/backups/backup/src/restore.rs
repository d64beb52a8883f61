//! The loop of a restore: it plans, writes, and plans again without an object that is unreadable.

use std::sync::Arc;

use pintle_datadir::MemberDir;
use pintle_state::State;

use crate::{
    Catalog, DbFile, Error, HistoryId, Identity, Plan, Point, Position, Progress, Replay, Routes,
    RunId, Store,
};

/// A restore of one point.
#[derive(Debug)]
pub struct Restore<'a> {
    pub store: &'a Store,
    pub catalog: Catalog,
    pub point: Point,
    /// The run that the user has chosen.
    pub run: Option<RunId>,
}

impl Restore<'_> {
    /// Calls `write` with plans for the point until it succeeds. `cause_of` returns the error of
    /// the backup in one of its errors. Returns its result, and a warning for each object that was
    /// left out. Fails like the first plan if no other one is as good.
    pub fn run<T, E: From<Error>>(
        mut self,
        cause_of: fn(&E) -> Option<&Error>,
        mut write: impl FnMut(&Routes<'_>, &Plan) -> Result<T, E>,
    ) -> Result<(T, Vec<String>), E> {
        let (mut left_out, mut warnings) = (Vec::<String>::new(), Vec::new());
        let mut first: Option<(HistoryId, Position, E)> = None;
        loop {
            let routes = match (self.point, self.run) {
                (Point::Newest, None) => Routes::find_for_newest(self.store, &self.catalog)?,
                _ => Routes::find(self.store, &self.catalog)?,
            };
            let planned = routes.plan(self.point, self.run);
            let is_as_good = |history, end| {
                planned
                    .as_ref()
                    .is_ok_and(|plan| plan.history == history && self.reaches(plan, end))
            };
            if let Some((.., error)) =
                first.take_if(|(history, end, _)| !is_as_good(*history, *end))
            {
                return Err(error);
            }
            let plan = planned?;
            let checked = routes.check_base(&plan.base).map_err(E::from);
            let error = match checked.and_then(|()| write(&routes, &plan)) {
                Ok(result) => return Ok((result, warnings)),
                Err(error) => error,
            };
            let Some(cause) = cause_of(&error) else { return Err(error) };
            let Some(object) = cause.unreadable_object() else { return Err(error) };
            left_out.push(object.to_owned());
            warnings.push(format!("{cause}, so other objects are used"));
            if matches!(cause, Error::Missing(_)) {
                // It may have been pruned, and there may be a newer base.
                self.catalog = Catalog::read(self.store)?;
            }
            left_out.iter().for_each(|object| self.catalog.forget(object));
            first.get_or_insert((plan.history, plan.end, error));
        }
    }

    /// Returns whether a plan reaches the end of the first one. With objects left out, an older
    /// state could pass for the newest one.
    fn reaches(&self, Plan { end, .. }: &Plan, wanted: Position) -> bool {
        match self.point {
            Point::Newest => end.index >= wanted.index && end.revision >= wanted.revision,
            _ => (end.index, end.revision) == (wanted.index, wanted.revision),
        }
    }
}

impl Routes<'_> {
    /// Replays a plan into the db file of a new member, and records in the directory of that member
    /// which history it continues.
    pub fn restore_member(
        &self,
        plan: &Plan,
        db: DbFile<'_>,
        progress: Progress<'_>,
    ) -> Result<State, Error> {
        let member = MemberDir::of_db(db.path).expect("the path is that of a member's db file");
        let files = Identity::files(Arc::clone(db.disk), &member);
        let source = self.catalog.end_of(plan.history);
        Identity::write_source(&files, source, self.store.place())
            .map_err(Error::file(member.path()))?;
        Replay::begin(self.store, plan, db, progress)?.finish_without_alarms()
    }
}
