//! The one policy for poisoned locks.
//!
//! A panic ends the program at once. Where a member is embedded, panics may unwind, and leave the
//! data of a lock half changed. No thread goes on with such data: it panics too.

use std::sync::LockResult;

/// The result of taking a lock, or of waiting for a condition variable.
pub trait Unpoisoned<Guard> {
    /// Returns the guard. Panics if another holder has, unless this thread is panicking already:
    /// a second panic in a destructor would abort the program around the member.
    fn unpoisoned(self) -> Guard;
}

impl<Guard> Unpoisoned<Guard> for LockResult<Guard> {
    #[track_caller]
    fn unpoisoned(self) -> Guard {
        match self {
            Ok(guard) => guard,
            Err(poisoned) if std::thread::panicking() => poisoned.into_inner(),
            Err(_) => panic!("a holder of this lock has panicked"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::mem::DropGuard;
    use std::panic::catch_unwind;
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn only_a_destructor_during_a_panic_gets_a_poisoned_lock() {
        let lock = Mutex::new(0);
        let poison = || {
            let _later = DropGuard::new(&lock, |lock| *lock.lock().unpoisoned() = 2);
            let _guard = lock.lock().unpoisoned();
            panic!("half-way");
        };
        assert!(catch_unwind(poison).is_err());
        assert!(catch_unwind(|| *lock.lock().unpoisoned()).is_err());
        assert_eq!(*lock.lock().unwrap_err().into_inner(), 2);
    }
}
