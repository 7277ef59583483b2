//! The state machine's view of the log: its start, end and durable offsets, and its epochs.

use keld_types::{LeaderEpoch, Offset};

/// A position in the Raft log: an end offset, and the leader epoch of the last record before it.
/// Values are ordered by epoch first, so the greater value belongs to the more up-to-date log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetAndEpoch {
    /// The offset after the last record.
    pub offset: Offset,
    /// The last record's epoch.
    pub epoch: LeaderEpoch,
}

impl PartialOrd for OffsetAndEpoch {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for OffsetAndEpoch {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.epoch, self.offset).cmp(&(other.epoch, other.offset))
    }
}

/// The offsets and epoch of a batch, without its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchSummary {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The leader epoch of the batch.
    pub epoch: LeaderEpoch,
}

/// How a follower's log relates to the leader's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchValidation {
    /// The follower's log is a prefix of the leader's.
    Valid,
    /// The follower's log diverges from the leader's. Holds the leader's largest epoch that is not
    /// above the follower's last epoch, with that epoch's end offset in the leader's log. The
    /// follower uses them to determine where to truncate.
    Diverging(OffsetAndEpoch),
    /// The follower needs records that now exist only in this snapshot.
    Snapshot(OffsetAndEpoch),
}

/// The offsets and epochs of the Raft log. Invariants: `log_start <= flushed <= end`, and `epochs`
/// strictly increases in both epoch and start offset, with no start above `end`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogView {
    log_start: Offset,
    flushed: Offset,
    end: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The earliest and the latest snapshot on the disk.
    snapshots: Option<(OffsetAndEpoch, OffsetAndEpoch)>,
}

impl LogView {
    /// An empty log.
    pub const fn empty() -> Self {
        Self {
            log_start: Offset::ZERO,
            flushed: Offset::ZERO,
            end: Offset::ZERO,
            epochs: Vec::new(),
            snapshots: None,
        }
    }

    /// Creates the Raft state machine's view of a log that was loaded at startup. The log must
    /// already be synced to disk. `epochs` lists the leader epochs with their start offsets. If the
    /// log starts at a snapshot's end, the snapshot's epoch comes first.
    pub fn recovered(
        log_start: Offset,
        end: Offset,
        epochs: impl IntoIterator<Item = (LeaderEpoch, Offset)>,
    ) -> Self {
        let mut view = Self { log_start, flushed: end, end, epochs: Vec::new(), snapshots: None };
        for (epoch, start) in epochs {
            view.assign(epoch, start);
        }
        view
    }

    /// First offset still in the log.
    pub const fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The offset after the last record.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The offset below which all records are durable.
    pub const fn flushed(&self) -> Offset {
        self.flushed
    }

    /// The epoch of the last record, or 0 for an empty log, as in Kafka.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::new(0), |(epoch, _)| *epoch)
    }

    /// The log end offset and the epoch of the last record.
    pub fn end_and_epoch(&self) -> OffsetAndEpoch {
        OffsetAndEpoch { offset: self.end, epoch: self.last_epoch() }
    }

    /// The offset below which the log is synced to disk, with the epoch of the last synced record.
    pub fn flushed_and_epoch(&self) -> OffsetAndEpoch {
        let epoch = self
            .epochs
            .iter()
            .rev()
            .find(|(_, start)| *start < self.flushed)
            .map_or(LeaderEpoch::new(0), |(epoch, _)| *epoch);
        OffsetAndEpoch { offset: self.flushed, epoch }
    }

    /// The largest epoch not above `epoch` that has records in this log, with that epoch's end
    /// offset.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> OffsetAndEpoch {
        let position = self.epochs.partition_point(|(known, _)| *known <= epoch);
        let offset = self.epochs.get(position).map_or(self.end, |(_, start)| *start);
        let known = position
            .checked_sub(1)
            .and_then(|before| self.epochs.get(before))
            .map_or(LeaderEpoch::new(0), |(known, _)| *known);
        OffsetAndEpoch { offset, epoch: known }
    }

    /// The start offset of `epoch`, if this log has records of it.
    pub(crate) fn start_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let known = self.epochs.iter().rev().find(|(known, _)| *known == epoch);
        known.map(|(_, start)| *start)
    }

    /// Sets the earliest and latest snapshot on disk, if there are any.
    #[must_use]
    pub const fn with_snapshots(
        mut self,
        snapshots: Option<(OffsetAndEpoch, OffsetAndEpoch)>,
    ) -> Self {
        self.snapshots = snapshots;
        self
    }

    /// The end offset and epoch of the latest snapshot, if there is one.
    pub const fn latest_snapshot(&self) -> Option<OffsetAndEpoch> {
        match self.snapshots {
            Some((_, latest)) => Some(latest),
            None => None,
        }
    }

    /// Checks whether a follower's log that ends at `end` is a prefix of this log, diverges from it
    /// or needs a snapshot. A follower with an empty log gets the latest snapshot if there is one,
    /// which is never more data than the whole log.
    pub(crate) fn validate_fetch(&self, end: OffsetAndEpoch) -> FetchValidation {
        let origin = OffsetAndEpoch { offset: Offset::ZERO, epoch: LeaderEpoch::new(0) };
        if end.offset == Offset::ZERO
            && let Some(latest) = self.latest_snapshot()
            && latest != origin
        {
            return FetchValidation::Snapshot(latest);
        }
        if self.log_start == Offset::ZERO && end == origin {
            return FetchValidation::Valid;
        }
        if let Some((earliest, latest)) = self.snapshots
            && latest.offset > Offset::ZERO
            && (end.offset < self.log_start
                || (end.offset == self.log_start
                    && self.log_start > Offset::ZERO
                    && end.epoch != earliest.epoch)
                || end.epoch < earliest.epoch)
        {
            return FetchValidation::Snapshot(latest);
        }
        let known = self.end_offset_for(end.epoch);
        if end.offset > Offset::ZERO && (known.epoch != end.epoch || known.offset < end.offset) {
            return FetchValidation::Diverging(known);
        }
        FetchValidation::Valid
    }

    /// Resets the state machine's view of the Raft log to an empty log that starts at the end of
    /// `snapshot`.
    pub(crate) fn install(&mut self, snapshot: OffsetAndEpoch) {
        self.log_start = snapshot.offset;
        self.flushed = snapshot.offset;
        self.end = snapshot.offset;
        // The last record that the snapshot covers has the snapshot's epoch.
        self.epochs = vec![(snapshot.epoch, snapshot.offset + -1)];
        self.snapshots = Some((snapshot, snapshot));
    }

    pub(crate) fn append(&mut self, batch: &BatchSummary) {
        self.assign(batch.epoch, batch.base_offset);
        self.end = batch.last_offset.next();
    }

    pub(crate) fn flush(&mut self, end: Offset) {
        self.flushed = self.flushed.max(end);
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        self.end = self.end.min(end);
        self.flushed = self.flushed.min(end);
        self.epochs.retain(|(_, start)| *start < end);
    }

    pub(crate) fn advance_log_start(&mut self, log_start: Offset) {
        self.log_start = self.log_start.max(log_start).min(self.end);
    }

    fn assign(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.epochs.last().is_some_and(|(last, _)| *last >= epoch) {
            return;
        }
        self.epochs.retain(|(_, known)| *known < start);
        self.epochs.push((epoch, start));
    }
}
