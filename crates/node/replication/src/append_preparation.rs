//! Takes an append's disk waits off the worker thread (`docs/design/disk-waits.md`).
//!
//! A task awaits the future that a `prepare_` method returns, if any, and then appends as usual.

use crate::partition::Partition;
use crate::partition_state::{Role, State};
use keld_env::{BoxFuture, ThreadPool};
use keld_log::{AppendPreparation, PartitionLog};
use keld_record::{BatchHeader, CompressionTarget, TimestampType};
use keld_types::LeaderEpoch;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The preparations that run on one disk at a time. Each makes a few small reads in a row.
const THREADS_MAX: usize = 8;

/// A smaller batch is recompressed on the worker, in well under a millisecond.
const RECOMPRESSED_BYTES_MIN: usize = 16 << 10;

impl Partition {
    /// Whether the leader can append these batches without holding up a worker thread.
    pub fn can_append_now(&self, headers: impl Iterator<Item = BatchHeader> + Clone) -> bool {
        self.peek_now(|state| {
            !headers.clone().any(|header| state.recompresses(&header))
                && self.preparation(state, &mut headers.clone(), state.role.epoch()).is_none()
                && !self.creates_files(state, headers.clone())
        })
    }

    /// Whether the topic's `compression.type` makes this batch's append too slow for a worker.
    pub fn recompresses(&self, header: &BatchHeader) -> bool {
        self.peek_now(|state| state.recompresses(header))
    }

    /// Prepares the leader's append of a batch. Without `header`, it is a small one with the current
    /// time, such as a transaction marker.
    pub fn prepare_append(self: &Arc<Self>, header: Option<BatchHeader>) -> Option<BoxFuture<()>> {
        Some(self.run_preparation(self.leader_preparation(header)?))
    }

    /// Like [`prepare_append`](Self::prepare_append) of a small batch, on a thread that may block.
    pub fn prepare_append_blocking(&self) {
        if let Some(preparation) = self.leader_preparation(None) {
            self.finish_preparation(*preparation);
        }
    }

    /// Prepares the active segment's roll in the background. A writer that cannot await a preparation
    /// calls this after its appends.
    pub fn prepare_roll(self: &Arc<Self>) {
        // A group commit syncs the directories too.
        if self.is_durable.load(Ordering::Relaxed) {
            return;
        }

        let mut state = self.locked();
        let Some(preparation) = state.log.as_mut().and_then(PartitionLog::prepare_roll) else {
            return;
        };
        drop(state);

        self.env.spawn.spawn("roll", self.run_preparation(preparation));
    }

    /// The threads on which the leader must append this batch, if that creates files.
    pub fn append_pool(&self, header: &BatchHeader) -> Option<ThreadPool> {
        self.peek_now(|state| {
            let log = state.log.as_ref()?;
            self.creates_files(state, std::iter::once(*header)).then(|| disk_pool(log.disk()))
        })
    }

    /// The threads on which a follower or a mirror must append `records`, if that creates files. That
    /// includes an empty log's restart inside the first batch.
    pub fn fetched_pool(&self, records: &[u8]) -> Option<ThreadPool> {
        let first = BatchHeader::parse_stored(records).ok()?;
        self.peek(|state| {
            let log = state.log.as_ref()?;
            let creates_files = first.base_offset < log.log_start_offset()
                || log.may_create_files(records.len() as u64, first.max_timestamp);
            creates_files.then(|| disk_pool(log.disk()))
        })
    }

    /// Prepares the append of the `records` that a follower or a mirror has fetched.
    pub fn prepare_fetched(self: &Arc<Self>, mut records: &[u8]) -> Option<BoxFuture<()>> {
        let epoch = BatchHeader::parse_stored(records).ok()?.partition_leader_epoch;
        let mut headers = std::iter::from_fn(|| {
            let header = BatchHeader::parse_stored(records).ok()?;
            records = records.get(header.size()..)?;
            Some(header)
        });
        let preparation = self.peek(|state| self.preparation(state, &mut headers, epoch))?;
        Some(self.run_preparation(preparation))
    }

    fn leader_preparation(&self, header: Option<BatchHeader>) -> Option<Box<AppendPreparation>> {
        self.peek_now(|state| self.preparation(state, &mut header.into_iter(), state.role.epoch()))
    }

    fn preparation(
        &self,
        state: &State,
        headers: &mut dyn Iterator<Item = BatchHeader>,
        epoch: LeaderEpoch,
    ) -> Option<Box<AppendPreparation>> {
        let time_ms = || state.append_time_ms(self.env.clock.wall_ms());
        state.log.as_ref()?.prepare_append(headers, epoch, &time_ms)
    }

    fn creates_files(&self, state: &State, headers: impl Iterator<Item = BatchHeader>) -> bool {
        let (Role::Leader(_), Some(log)) = (&state.role, &state.log) else { return false };
        let mut bytes = 0;
        let mut max_timestamp = -1;
        for header in headers {
            bytes += header.size() as u64;
            max_timestamp = header.max_timestamp.max(max_timestamp);
        }
        if state.settings.log.append.timestamp_type == TimestampType::LogAppendTime {
            max_timestamp = state.append_time_ms(self.env.clock.wall_ms());
        }
        log.may_create_files(bytes, max_timestamp)
    }

    fn run_preparation(self: &Arc<Self>, preparation: Box<AppendPreparation>) -> BoxFuture<()> {
        let this = Arc::clone(self);
        Box::pin(async move {
            if let Some(end) = preparation.flush_end() {
                // The append reports a failure.
                this.durable(end, this.leader_and_epoch().1).await.ok();
            }

            let pool = disk_pool(preparation.disk());
            let spawn = Arc::clone(&this.env.spawn);
            spawn.blocking_in(pool, Box::new(move || this.finish_preparation(*preparation))).await;
        })
    }

    fn finish_preparation(&self, preparation: AppendPreparation) {
        let prepared = preparation.run();
        self.with_log(|log| log.complete_preparation(&prepared));
        self.write_marks();
    }
}

impl State {
    fn recompresses(&self, header: &BatchHeader) -> bool {
        let CompressionTarget::Codec(target) = self.settings.log.append.compression else {
            return false;
        };
        header.size() >= RECOMPRESSED_BYTES_MIN && header.compression() != Some(target.codec())
    }
}

fn disk_pool(disk: u64) -> ThreadPool {
    ThreadPool { name: "keld-append", disk, threads_max: THREADS_MAX }
}
