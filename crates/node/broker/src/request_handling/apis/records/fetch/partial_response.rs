//! The results of a fetch so far and its remaining byte budget.

use crate::request_handling::apis::records::fetch_sessions::FetchParams;
use crate::tiering::reader::Wakeup;
use keld_log::{CacheMiss, FetchData};
use keld_replication::{Allowance, Committed, Partition, Read, Throttled};
use keld_types::{BrokerId, ErrorCode};
use std::sync::Arc;

/// The results of reading each partition of a fetch once.
#[derive(Default)]
pub(super) struct Round {
    pub(super) results: Vec<PartitionResult>,
    /// The partitions whose read missed the page cache: each one's index in the fetch's results,
    /// and the file range that must be loaded.
    pub(super) cold: Vec<(usize, CacheMiss)>,
    /// The partitions that wait for remote storage: each one's index in the fetch's results, and when
    /// to read it again.
    pub(super) remote: Vec<(usize, Wakeup)>,
    pub(super) bytes: usize,
    /// The number of bytes read by this fetch that count against the replication throttle. They are
    /// included in `bytes`.
    pub(super) throttled_bytes: usize,
    /// The bytes that the replication throttle allowed when this read of the partitions began.
    /// `None` unless a follower is fetching.
    pub(super) allowance: Option<Allowance>,
    /// Whether the fetch must respond without waiting, because a partition has an error, a
    /// diverging epoch or a preferred read replica.
    pub(super) must_answer: bool,
    /// Whether any partition that the fetch read has records above its high watermark.
    pub(super) has_uncommitted: bool,
}

/// The result of reading one partition for a Fetch request.
pub(super) struct PartitionResult {
    pub(super) params: FetchParams,
    pub(super) partition: Option<Arc<Partition>>,
    pub(super) read: Result<Read, ErrorCode>,
    /// The preferred read replica (KIP-392) to which the consumer is redirected, if any.
    pub(super) preferred: Option<BrokerId>,
}

/// A read result and the preferred read replica, if any.
pub(super) type ReadResult = (Result<Read, ErrorCode>, Option<BrokerId>);

/// The reason why a fetch must read a partition again later to get its records.
pub(super) enum Delay {
    /// This file range is not in the page cache.
    Cold(CacheMiss),
    /// The records must first be downloaded from remote storage. Holds the result to send if the
    /// fetch responds before that, and a future that says when to read again.
    Remote(Box<Result<Read, ErrorCode>>, Wakeup),
}

/// The byte limits that apply when a Fetch request reads one of its partitions.
#[derive(Clone, Copy)]
pub(super) struct ReadLimits {
    /// The bytes of the fetch's size limit that the other partitions have not used.
    pub(super) left: usize,
    /// Whether no other partition of the fetch has returned data.
    pub(super) is_first: bool,
    /// The bytes that the replication throttle still allows.
    pub(super) allowance: Allowance,
}

impl Round {
    /// Computes the byte limits for reading the partition at index `place` of a fetch whose total
    /// size limit is `bytes_max`.
    pub(super) fn room(&self, place: usize, bytes_max: usize) -> ReadLimits {
        let own = self.results.get(place);
        let others = self.bytes.saturating_sub(own.map_or(0, PartitionResult::bytes));
        let throttled =
            self.throttled_bytes.saturating_sub(own.map_or(0, PartitionResult::throttled_bytes));
        let allowance = self.allowance.unwrap_or(Allowance::Unlimited);
        ReadLimits {
            left: bytes_max.saturating_sub(others),
            is_first: others == 0,
            allowance: allowance.less(u64::try_from(throttled).unwrap_or(u64::MAX)),
        }
    }

    /// Stores or replaces the read result of the partition at index `place` of a fetch.
    pub(super) fn put(&mut self, place: usize, found: Result<ReadResult, Delay>) {
        let Some(outcome) = self.results.get_mut(place) else { return };
        self.bytes = self.bytes.saturating_sub(outcome.bytes());
        self.throttled_bytes = self.throttled_bytes.saturating_sub(outcome.throttled_bytes());
        match found {
            Ok((read, preferred)) => {
                self.has_uncommitted |=
                    read.as_ref().is_ok_and(|it| it.offsets.high_watermark < it.offsets.log_end);
                (outcome.read, outcome.preferred) = (read, preferred);
                self.bytes += outcome.bytes();
                self.throttled_bytes += outcome.throttled_bytes();
                self.must_answer |= outcome.must_respond_now();
            }
            Err(Delay::Remote(read, wakeup)) => {
                outcome.read = *read;
                self.remote.push((place, wakeup));
            }
            Err(Delay::Cold(spot)) => {
                outcome.read = Err(ErrorCode::KAFKA_STORAGE_ERROR);
                self.cold.push((place, spot));
            }
        }
    }

    /// Whether the fetch has nothing to send but partitions that wait for remote storage.
    pub(super) fn has_only_remote(&self) -> bool {
        !self.remote.is_empty() && self.bytes == 0 && !self.must_answer
    }

    /// Whether a partition has more data than the fetch could return, because it hit its byte limit
    /// or the end of a segment. Waiting cannot enlarge the response then. Without this check, a
    /// consumer with a larger `min_bytes` would always wait until its deadline.
    pub(super) fn has_more(&self) -> bool {
        let has_more = |outcome: &PartitionResult| outcome.data().is_some_and(|data| data.has_more);
        self.bytes > 0 && self.results.iter().any(has_more)
    }

    /// Returns the indexes and the pending fsyncs of the fetched partitions whose acknowledged
    /// records are not readable until an fsync finishes. Returns none if the consumer is behind,
    /// because it then gains nothing by waiting.
    pub(super) fn pending_syncs(&self) -> (Vec<u32>, Vec<Committed>) {
        if self.must_answer || self.has_more() {
            return Default::default();
        }
        let pending = |(place, outcome): (u32, &PartitionResult)| {
            let offsets = outcome.read.as_ref().ok()?.offsets;
            let partition = outcome.partition.as_ref();
            let partition = partition.filter(|_| offsets.high_watermark < offsets.log_end)?;
            Some((place, partition.pending_acknowledged_sync(offsets.high_watermark)?))
        };
        (0..).zip(&self.results).filter_map(pending).unzip()
    }

    /// The indexes of the fetch's partitions whose records the replication throttle withheld.
    pub(super) fn held_back(&self) -> Vec<u32> {
        if self.allowance.is_none_or(|allowance| allowance == Allowance::Unlimited) {
            return Vec::new();
        }
        let places = (0..).zip(&self.results).filter(|(_, outcome)| outcome.is_held_back());
        places.map(|(place, _)| place).collect()
    }
}

impl PartitionResult {
    fn data(&self) -> Option<&FetchData> {
        self.read.as_ref().ok().and_then(|read| read.data.as_ref())
    }

    /// The number of bytes that this partition counts toward the fetch's size limits. Bytes that
    /// were read but left out of the response count too, so that the fetch does not expect other
    /// partitions to replace them.
    fn bytes(&self) -> usize {
        self.data().map_or(0, |data| data.length + data.left_out)
    }

    /// Bytes that count against the replication throttle.
    fn throttled_bytes(&self) -> usize {
        let counts = self.read.as_ref().is_ok_and(|read| read.throttled != Throttled::No);
        if counts { self.data().map_or(0, |data| data.length) } else { 0 }
    }

    /// Whether the replication throttle withheld this partition's records from the fetch response.
    pub(super) fn is_held_back(&self) -> bool {
        self.read.as_ref().is_ok_and(|read| read.throttled == Throttled::HeldBack)
    }

    /// Whether this partition's fetch result must be sent without waiting, because it is an error,
    /// a diverging epoch or a redirect to a preferred read replica.
    fn must_respond_now(&self) -> bool {
        self.read.as_ref().map_or(true, |read| read.data.is_none())
    }
}
