//! Other plans for a point, after one has failed for an object that cannot be read.

use crate::{Catalog, Error, Plan, Point, Position, Routes, RunId, Store};

/// The attempts to restore one point.
#[derive(Debug)]
pub struct Detours {
    point: Point,
    run: Option<RunId>,
    left_out: Vec<String>,
    /// The end of the first plan, and the reason for which that has failed.
    first: Option<(Position, Error)>,
}

impl Detours {
    pub fn new(point: Point, run: Option<RunId>) -> Self {
        Self { point, run, left_out: Vec::new(), first: None }
    }

    /// Returns the next plan. Fails like the first one if no other one is as good.
    pub fn plan(&mut self, routes: &Routes<'_>) -> Result<Plan, Error> {
        let planned = routes.plan(self.point, self.run);
        match self.first.take_if(|(wanted, _)| {
            !planned.as_ref().is_ok_and(|plan| reaches(self.point, plan.end, *wanted))
        }) {
            Some((_, error)) => Err(error),
            None => planned,
        }
    }

    /// Takes the object out of the catalog for which a plan has failed, and returns a warning.
    /// Fails with the same error if no object is the cause.
    pub fn leave_out(
        &mut self,
        store: &Store,
        catalog: &mut Catalog,
        plan: &Plan,
        error: Error,
    ) -> Result<String, Error> {
        let Some(object) = error.unreadable_object() else { return Err(error) };
        self.left_out.push(object.to_owned());
        if matches!(error, Error::Missing(_)) {
            *catalog = Catalog::read(store)?;
        }
        self.left_out.iter().for_each(|object| catalog.forget(object));
        let warning = format!("{error}, so other objects are used");
        self.first.get_or_insert((plan.end, error));
        Ok(warning)
    }
}

/// Returns whether another plan for a point is as good as the first one. With objects left out, an
/// older state could pass for the newest one.
fn reaches(point: Point, end: Position, wanted: Position) -> bool {
    match point {
        Point::Newest => end.index >= wanted.index && end.revision >= wanted.revision,
        _ => (end.index, end.revision) == (wanted.index, wanted.revision),
    }
}
