use std::sync::{Arc, Mutex};

use pintle_env::Unpoisoned as _;

use crate::Error;

/// The reasons why the connections of some channels have failed or were lost. A channel tries
/// again, so a call that fails at last only knows that its time is over. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ConnectionProblems(Arc<Mutex<Vec<Error>>>);

/// The number of different reasons that are kept.
const MAX_PROBLEMS: usize = 100;

impl ConnectionProblems {
    /// Returns the problems so far, each once.
    pub fn list(&self) -> Vec<Error> {
        self.0.lock().unpoisoned().clone()
    }

    /// Keeps an error if it is about a connection.
    pub(crate) fn note(&self, error: &Error) {
        if matches!(error, Error::Lost(_) | Error::Unreachable { .. }) {
            let mut known = self.0.lock().unpoisoned();
            if known.len() < MAX_PROBLEMS && !known.contains(error) {
                known.push(error.clone());
            }
        }
    }
}
