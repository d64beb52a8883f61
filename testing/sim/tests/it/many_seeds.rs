//! Runs of many seeds. `PINTLE_FIRST_SEED` and `PINTLE_SEEDS` choose them.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use pintle_sim::Violation;

/// Returns the seeds that the environment asks for, or else `default_count` seeds from 0 on.
pub(crate) fn seeds(default_count: u64) -> Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().expect(name));
    let first = number("PINTLE_FIRST_SEED", 0);
    first..first + number("PINTLE_SEEDS", default_count)
}

/// Runs seeds on all processors, and returns their results in any order. Prints each failure at
/// once, and panics in the end if there was one.
#[track_caller]
pub(crate) fn run_all<T: Send>(
    seeds: Range<u64>,
    run: impl Fn(u64) -> Result<T, Violation> + Sync,
) -> Vec<T> {
    let count = seeds.clone().count();
    let (seeds, results) = (Mutex::new(seeds), Mutex::new(Vec::new()));
    let work = || {
        for seed in std::iter::from_fn(|| seeds.lock().unwrap().next()) {
            match catch_unwind(AssertUnwindSafe(|| run(seed))) {
                Ok(Ok(result)) => results.lock().unwrap().push(result),
                Ok(Err(violation)) => eprintln!("{violation}"),
                Err(_) => eprintln!("seed {seed} has panicked"),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let results = results.into_inner().unwrap();
    assert!(results.len() == count, "{} of {count} seeds have failed", count - results.len());
    results
}
