//! Seeds and numbers of rounds, which environment variables can set.

use pintle_env::Random;

/// Returns the seed for the random choices of a test and prints it, so that a failure can be
/// reproduced with `PINTLE_SEED`.
pub fn seed(test: &str) -> u64 {
    let seed = number("PINTLE_SEED").unwrap_or(1);
    eprintln!("{test}: PINTLE_SEED={seed}");
    seed
}

/// Returns the number of rounds of a test: `PINTLE_ROUNDS`, or `default`.
pub fn rounds(default: u64) -> u64 {
    let rounds = number("PINTLE_ROUNDS");
    assert_ne!(rounds, Some(0), "PINTLE_ROUNDS=0 would test nothing");
    rounds.unwrap_or(default)
}

/// Returns a seed for each round of a test, and prints it when the round starts.
/// `PINTLE_ROUND_SEED` repeats only the round with this seed.
pub fn round_seeds(test: &'static str, default_rounds: u64) -> impl Iterator<Item = u64> {
    let single = number("PINTLE_ROUND_SEED");
    let mut seeds = Random::new(seed(test));
    let count = if single.is_some() { 1 } else { rounds(default_rounds) };
    (0..count).map(move |round| {
        let seed = single.unwrap_or_else(|| seeds.next_u64());
        eprintln!("{test}: round {round}, PINTLE_ROUND_SEED={seed}");
        seed
    })
}

/// Returns the seeds of a long run, if one is asked for: `PINTLE_SEEDS` of them from
/// `PINTLE_FIRST_SEED` on, or only `PINTLE_SEED`.
pub fn long_run_seeds() -> Option<Vec<u64>> {
    if let Some(seed) = number("PINTLE_SEED") {
        return Some(vec![seed]);
    }
    let (first, count) = (number("PINTLE_FIRST_SEED").unwrap_or(1), number("PINTLE_SEEDS")?);
    assert_ne!(count, 0, "PINTLE_SEEDS=0 would test nothing");
    Some((first..first + count).collect())
}

/// Returns the number of seeds to run at the same time: `PINTLE_JOBS`, or 1.
pub fn jobs() -> u64 {
    let jobs = number("PINTLE_JOBS").unwrap_or(1);
    assert_ne!(jobs, 0, "PINTLE_JOBS=0 would test nothing");
    jobs
}

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}
