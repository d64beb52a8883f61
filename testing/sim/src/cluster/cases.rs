//! Counters of rare situations. Tests use them to check that a seed reaches its case.

use std::fmt;

/// Defines [`Case`] and the list of its values.
macro_rules! cases {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A rare situation in a run.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Case {
            $($(#[$doc])* $name,)*
        }

        impl Case {
            const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

cases! {
    /// A member starts at the same wall-clock time as before.
    RepeatedStartTime,
    /// A member starts with a db file beyond the commit index of its log, and a snapshot is due.
    SnapshotBeyondLoggedCommit,
    /// The last committed entry is read from a log that begins with a received snapshot.
    LogAfterSnapshot,
    /// A leader renews a lease while committed entries wait for its disk.
    RenewalDuringSync,
    /// The power of a member fails while it has applied more than it has synced.
    PowerFailureWhileAhead,
    /// The power of all others fails at the same time.
    PowerFailureOfAllWhileAhead,
    /// Such a member has synced entries with the applied indexes, which a leader has replaced.
    AheadOfReplacedEntries,
    /// Another thread applies a request.
    LongApply,
    /// A member has read entries from its disk for another one.
    EntriesFromDisk,
    /// Such a read fails.
    FailedLogRead,
    /// A member has made such a read, and has dropped entries from memory only for their age.
    ReadAfterAging,
    /// A serving learner answers a write.
    LearnerAnswer,
    /// One that is cut off refuses it.
    LearnerRefusal,
    /// The process of an uploader is paused soon after the target has lost an object.
    UploaderPausedAfterLoss,
    /// A member with a slow clock reports that its backup is overdue, while an uploader hangs.
    OverdueOnSlowClock,
    /// A voter is started for the first time after the last fault.
    VoterAddedLate,
    /// A leader hands over to a member with a higher `--leader-priority`.
    PriorityTransfer,
    /// The machine of a silent leader does not answer a follower.
    SilentMachine,
    /// A member without a leader sends its clients away.
    ClientsMoved,
    /// A machine has joined by itself, and votes.
    Join,
    /// A member has replaced itself, and votes.
    Replacement,
    /// A member takes the id of a voter that has never served.
    LateVoter,
    /// The disk fails while a member records a step or moves its files.
    InterruptedStep,
    /// A member finds its files damaged, and replaces itself.
    Damage,
    /// A member finds its log rolled back.
    Rollback,
    /// A member that was wiped while it joined has taken its id again, and needs a new one.
    WipeWhileJoining,
    /// A log is rolled back to before the entry that has added the leader.
    RollbackBeforeLeader,
    /// A clone gets a member list from a quorum while its original runs.
    CloneBesideOriginal,
    /// A clone finds all other initial members empty.
    CloneAmongEmptyMembers,
    /// A member without data gets a member list while a `CORRUPT` alarm names one that runs.
    AlarmDuringHealing,
    /// That member heals, because it has asked just before the alarm was raised a second time.
    HealingBetweenAlarms,
    /// A member finds its id replaced, and joins again.
    ReturnAfterReplacement,
    /// A member that an operator has removed exits.
    RemovedMemberExits,
    /// Too few members have their data for a quorum.
    LostQuorum,
    /// A member whose data was lost twice needs an operator to join again.
    OperatorRepair,
    /// An operator brings a removed member back.
    Recall,
    /// A new machine stays a learner for `--max-voters`.
    StaysLearner,
    /// A member keeps its files from a forced cluster.
    ForcedOut,
    /// An old machine runs beside a restored cluster.
    OldMachine,
    /// A founder without data is called by a later member.
    CallOfStranger,
    /// A copy of a machine stops for its old log.
    CopyStops,
    /// A voter is rolled back while other faults strike.
    RollbackAmongFaults,
    /// Wiped founders form a new cluster, because no later member has reached them.
    UnreachedFounders,
    /// A member stops because there are two histories.
    StopForSecondHistory,
    /// A voter heals after `--max-learners` was lowered.
    FewerLearners,
    /// The operator removes a spare that has the only place for a learner, which a voter needs.
    SpareInTheWay,
    /// The volume of a founder returns after it has healed in a cluster that was formed again.
    VolumeReturnsToEmptyCluster,
    /// A member has applied its own removal before the last step of its start.
    RemovalBeforeFinalRole,
}

/// The number of times that each case has occurred.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CaseCounts([u64; Case::ALL.len()]);

impl Default for CaseCounts {
    fn default() -> Self {
        Self([0; Case::ALL.len()])
    }
}

impl CaseCounts {
    /// Returns the count of one case.
    pub fn of(&self, case: Case) -> u64 {
        self.0[case as usize]
    }

    pub(super) fn record(&mut self, case: Case) {
        self.record_if(true, case);
    }

    pub(super) fn record_if(&mut self, has_occurred: bool, case: Case) {
        self.0[case as usize] += u64::from(has_occurred);
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own += other);
    }
}

impl fmt::Debug for CaseCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(Case::ALL.iter().zip(self.0)).finish()
    }
}
