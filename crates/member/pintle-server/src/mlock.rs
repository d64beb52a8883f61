//! `--memory-mlock`: keeps the member's memory from being swapped out.

use rustix::io::Errno;
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Locks the memory of the process.
///
/// etcd locks its memory map of the db file. pintle has no memory map; it keeps the same data in
/// process memory. Future memory is locked only if no limit applies: the limit counts reserved
/// addresses, and an allocation or a thread beyond it would end the member.
pub(crate) fn lock_memory() -> anyhow::Result<()> {
    let maximum = getrlimit(Resource::Memlock).maximum;
    // Changing the soft limit needs no privilege. If it fails, `mlockall` reports the reason.
    let set_limit = |current| setrlimit(Resource::Memlock, Rlimit { current, maximum });
    // Locks pages when they are first used: most of the stacks and reserved memory never are.
    let current = MlockAllFlags::CURRENT | MlockAllFlags::ONFAULT;
    // Only a process with CAP_IPC_LOCK gets past a limit of zero.
    let is_exempt = set_limit(Some(0)).and_then(|()| mlockall(current)).is_ok();
    let _ = set_limit(maximum);
    let limit = maximum.filter(|_| !is_exempt);
    let flags = if limit.is_some() { current } else { current | MlockAllFlags::FUTURE };
    mlockall(flags).map_err(|error| anyhow::anyhow!("mlock error: {}", mlock_error_text(error)))?;
    tracing::info!("locked the memory of this process");
    if let Some(limit) = limit {
        tracing::warn!(
            "limit-bytes" = %limit,
            remedy = "grant CAP_IPC_LOCK, or remove the limit (LimitMEMLOCK=infinity)",
            "locked memory is limited, so memory that is reserved later will not be locked"
        );
    }
    Ok(())
}

/// Returns the error text as Go has it, with advice.
fn mlock_error_text(error: Errno) -> String {
    const ADVICE: &str = "--memory-mlock needs CAP_IPC_LOCK or a higher limit of locked memory";
    match error {
        // Returned if the limit is exceeded or zero.
        Errno::NOMEM | Errno::AGAIN => format!("cannot allocate memory ({ADVICE})"),
        Errno::PERM => format!("operation not permitted ({ADVICE})"),
        error => error.to_string(),
    }
}
