//! Deliberately injected bugs. Each breaks one protocol rule, to prove that the cluster simulation
//! detects it.
//!
//! The code that implements a rule checks [`InjectedBug::is_injected`]. A bug can be injected only in
//! builds with debug assertions, and only for the current thread. In other builds the check is the
//! constant `false`.

/// A protocol bug that a test can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// Injected bug: the high watermark advances and `acks=all` writes are accepted although the
    /// ISR is smaller than `min.insync.replicas`.
    MinIsrIgnored,
    /// Injected bug: a connection attempt uses only the first address of a name.
    OnlyFirstAddressTried,
    /// Injected bug: a node does not check which node has answered at an address.
    AnyNodeAccepted,
    /// Injected bug: a broker that is cut off from the controller keeps serving its old metadata.
    CutOffBrokerKeepsClients,
    /// Injected bug: the controller ignores the followers that cannot reach their leader.
    PeerReportsIgnored,
    /// Injected bug: an `acks=all` request is acknowledged before the record is committed.
    AcknowledgedUncommitted,
    /// Injected bug: a broker that has lost leadership still acknowledges its pending appends.
    AcknowledgedAfterDeposed,
    /// Injected bug: the leader does not tell a follower that their logs diverge.
    DivergenceNotReported,
    /// Injected bug: an ISR shrink takes effect before the controller confirms it.
    ShrinkCountsEarly,
    /// Injected bug: the high watermark advances as soon as one follower has the records, instead
    /// of all in-sync replicas.
    AnyFollowerCommits,
    /// Injected bug: the leader counts records that it has not synced to disk as durable.
    LeaderCountsUnsynced,
    /// Injected bug: a follower reports records to the leader as durable before it has synced them
    /// to disk.
    FollowerTellsUnsynced,
    /// Injected bug: a log flush completes without syncing to disk.
    FlushWithoutSync,
    /// Injected bug: duplicate batches from producer retries are not detected.
    RetryNotRecognized,
    /// Injected bug: a batch behind a failed one is accepted, or rejected as out of order.
    StrayBatchNotTurnedBack,
    /// Injected bug: the controller elects any live replica as leader, even one that is not in
    /// sync.
    AnyReplicaElected,
    /// Injected bug: a KRaft voter grants its vote although it has already voted for another
    /// candidate in the same epoch.
    VotesTwice,
    /// Injected bug: a KRaft voter does not sync its vote to disk.
    VoteNotSynced,
    /// Injected bug: the KRaft leader counts records that it has not synced to disk as durable.
    ControllerCountsUnsynced,
    /// Injected bug: `read_committed` consumers do not get the list of aborted transactions.
    AbortedNotReported,
    /// Injected bug: a transaction marker is not retried if the partition rejects it.
    MarkerGivenUp,
    /// Injected bug: a cluster link trusts the end offset that the source cluster's leader reports,
    /// without asking the other source brokers.
    SourceLeaderTrusted,
    /// Injected bug: a cluster link reports a mirror topic's lag as known although partitions have
    /// been added to the source topic that the mirror lacks.
    AddedPartitionsIgnored,
    /// Injected bug: a cluster link's status omits the partitions that no broker is fetching.
    UnfollowedPartitionsSkipped,
    /// Injected bug: a cluster link reports unknown lag as zero.
    UnknownLagIsZero,
    /// Injected bug: a cluster link overwrites the offsets of a group that has committed on the
    /// mirror topic.
    LinkOverwritesOffsets,
    /// Injected bug: a link's cut begins at a mark although it drops a transaction before that.
    CutIgnoresEarlierMarks,
    /// Injected bug: a segment's upload is recorded as finished although the object store has not
    /// confirmed all of its objects.
    FinishedBeforeStored,
    /// Injected bug: retention deletes a remote segment without moving the log start offset first.
    DeletedBeforeLogStartMoved,
    /// Injected bug: a fetch reports a failure of the object store as `OFFSET_OUT_OF_RANGE`.
    StoreErrorIsOutOfRange,
    /// Injected bug: appends are acknowledged before the write-ahead journal that holds them is
    /// synced to disk.
    JournalNotSynced,
    /// Injected bug: a log is truncated without invalidating its entries in the write-ahead
    /// journal, so crash recovery can bring back the removed records.
    StaleJournalReplayed,
    /// Injected bug: an election by logs picks the shortest one.
    ShortestLogElected,
    /// Injected bug: the replicas on a stalled disk do not step aside.
    StalledDiskStays,
    /// Injected bug: the scrub does not verify checksums.
    ScrubSkipsChecksums,
    /// Injected bug: compaction removes a tombstone that an absent replica has not seen.
    TombstonesExpireByTime,
    /// Injected bug: the journal's replay skips the bytes that the page cache has.
    ReplayTrustsPageCache,
    /// Injected bug: a broker takes any location for the cluster's object store.
    AnyStoreAccepted,
    /// Injected bug: a restore to an offset within a segment takes the whole segment.
    RestoreEndsWithSegment,
    /// Injected bug: a leader with an empty log does not look for records in the object store.
    EmptyLeaderIgnoresStore,
    /// Injected bug: turning tiering off drops remote records that are within the local retention.
    TurningOffDropsRecords,
    /// Injected bug: a broker expires data by its own settings, whatever the other replicas have.
    OwnRetentionTrusted,
    /// Injected bug: a broker expires data by its own clock, whatever the other brokers' clocks say.
    OwnClockTrusted,
    /// Injected bug: an object partition commits records that are not in the store (O1).
    UnstoredRecordsCommitted,
    /// Injected bug: a new leader stores only the records that it appends itself (O2).
    NewLeaderStoresOnlyNewRecords,
    /// Injected bug: recovery takes the history of the range with the highest offset (O3).
    RecoveryTakesLongestRound,
    /// Injected bug: a new leader's first range cuts off the ranges of earlier leaders (O3).
    NewEpochHidesOlderRounds,
    /// Injected bug: a restarted broker gives its rounds the keys of earlier ones (O4).
    RoundKeysReused,
    /// Injected bug: a sweep waits for high watermarks instead of log ends (O5).
    SweepUsesHighWatermarks,
    /// Injected bug: a broker writes a round although it has nothing to store (O6).
    EmptyRoundsWritten,
    /// Injected bug: object partitions share their replica fetcher with other topics (O7).
    DownloadsShareFetcher,
    /// Injected bug: a leader commits a round without reading the ownership marker.
    MarkerNotChecked,
    /// Injected bug: a coordinator confirms a commit before its note is stored.
    CommitConfirmedBeforeNote,
    /// Injected bug: a restore aborts the open transactions that commit notes name.
    RestoreIgnoresNotes,
    /// Injected bug: a restore keeps the commit markers of the transactions that it drops.
    DroppedCommitsKept,
    /// Injected bug: a broker with outdated metadata replaces another broker's catalog.
    OutdatedCatalogWritten,
    /// Injected bug: the catalog's last version counts, although an outdated writer stored it.
    OutdatedCatalogRead,
    /// Injected bug: a topic needs no new confirmation after its mode was turned off and on.
    CoverageOutlastsSwitch,
    /// Injected bug: a leader serves the part of its log that it had recovered before a restart.
    InterruptedRecoveryEnds,
    /// Injected bug: a leader's recovery takes a round with a damaged header for absent.
    DamagedRoundsSkipped,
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
