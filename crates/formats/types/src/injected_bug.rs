//! Deliberately injected bugs. Each breaks one protocol rule, to prove that the cluster simulation
//! detects it.
//!
//! The code that implements a rule checks [`InjectedBug::is_injected`]. A bug can be injected only in
//! builds with debug assertions, and only for the current thread. In other builds the check is the
//! constant `false`.

/// A protocol bug that a test can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// The high watermark advances and `acks=all` is accepted below `min.insync.replicas`.
    MinIsrIgnored,
    /// An `acks=all` request is acknowledged before the record is committed.
    AcknowledgedUncommitted,
    /// A deposed leader acknowledges its pending appends.
    AcknowledgedAfterDeposed,
    /// The leader does not tell a follower that their logs diverge.
    DivergenceNotReported,
    /// An ISR shrink takes effect before the controller confirms it.
    ShrinkCountsEarly,
    /// The high watermark advances as soon as one follower has the records, instead of all in-sync
    /// replicas.
    AnyFollowerCommits,
    /// The leader counts its unsynced records as durable.
    LeaderCountsUnsynced,
    /// A follower reports records to the leader as durable before it has synced them to disk.
    FollowerTellsUnsynced,
    /// A log flush completes without syncing to disk.
    FlushWithoutSync,
    /// Duplicate batches from producer retries are not detected.
    RetryNotRecognized,
    /// The controller elects any live replica as leader, even one that is not in sync.
    AnyReplicaElected,
    /// A voter grants its vote to every candidate.
    VotesTwice,
    /// A quorum voter does not sync its vote to disk.
    VoteNotSynced,
    /// The quorum leader counts its unsynced records as durable.
    ControllerCountsUnsynced,
    /// `read_committed` consumers do not get the list of aborted transactions.
    AbortedNotReported,
    /// A transaction marker is not retried if the partition rejects it.
    MarkerGivenUp,
    /// A cluster link trusts the end offset that the source cluster's leader reports, without
    /// asking the other source brokers.
    SourceLeaderTrusted,
    /// A cluster link's check against the source cluster passes although the source topic has more
    /// partitions than its mirror.
    AddedPartitionsIgnored,
    /// A cluster link's status omits the partitions that no broker is fetching.
    UnfollowedPartitionsSkipped,
    /// A cluster link reports unknown lag as zero.
    UnknownLagIsZero,
    /// A cluster link overwrites the offsets of a group that has committed on the mirror.
    LinkOverwritesOffsets,
}

#[cfg(debug_assertions)]
std::thread_local! {
    static PLANTED: std::cell::Cell<Option<InjectedBug>> = const { std::cell::Cell::new(None) };
}

impl InjectedBug {
    /// Whether this bug is injected on the current thread.
    #[inline]
    pub fn is_injected(self) -> bool {
        #[cfg(debug_assertions)]
        return PLANTED.get() == Some(self);
        #[cfg(not(debug_assertions))]
        false
    }

    /// Injects a bug on the current thread, or clears it with `None`.
    #[cfg(debug_assertions)]
    pub fn plant(mistake: Option<Self>) {
        PLANTED.set(mistake);
    }
}
