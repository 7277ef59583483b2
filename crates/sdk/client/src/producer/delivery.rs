//! Delivery futures for produced records.
//!
//! The records of a batch share one result, so a record that is not awaited costs only a count.

use super::RecordMetadata;
use crate::error::ClientError;
use keld_types::{Offset, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// A future that resolves when a produced record is acknowledged or fails.
///
/// Dropping it does not cancel the send.
#[derive(Debug)]
pub struct Delivery {
    results: Arc<BatchResults>,
    /// The record's index in its batch.
    place: usize,
    timestamp: i64,
    /// Where this `Delivery` future has registered its waker, as `(results, index)`. `index` is the
    /// position in the batch's list of wakers. `results` is the number of delivery results that the
    /// batch had at that time. Each new result empties the list, which invalidates `index`.
    waits: Option<(usize, usize)>,
}

impl Delivery {
    /// Identifies the record's batch for as long as this future exists.
    pub(super) fn batch_id(&self) -> usize {
        Arc::as_ptr(&self.results).addr()
    }

    /// The record's index in its batch.
    pub(super) fn place(&self) -> usize {
        self.place
    }

    /// The indexes of the batch's records that completed together with this one, or an empty range
    /// while it is pending.
    pub(super) fn settled_places(&self) -> Range<usize> {
        let results = self.results.0.lock();
        let settled = results.settled.iter().find(|(range, _)| range.contains(&self.place));
        settled.map_or(0..0, |(range, _)| range.clone())
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let mut results = this.results.0.lock();
        let mut settled = results.settled.iter();
        if let Some((range, result)) = settled.find(|(range, _)| range.contains(&this.place)) {
            return Poll::Ready(result.of(this.place - range.start, this.timestamp));
        }
        let round = results.settled.len();
        match this.waits {
            Some((known, at)) if known == round => results.waiting[at].clone_from(context.waker()),
            _ => {
                this.waits = Some((round, results.waiting.len()));
                results.waiting.push(context.waker().clone());
            }
        }
        Poll::Pending
    }
}

/// The outcome of sending a producer batch, or one part of a split batch: its records were written,
/// or they failed.
#[derive(Debug)]
pub(super) enum DeliveryResult {
    /// The records were written starting at `base_offset`. `log_append_time` is the broker's
    /// timestamp, if it set one.
    Written { partition: TopicPartition, base_offset: Offset, log_append_time: Option<i64> },
    /// The records failed with `error`. `record_errors` holds any per-record messages from the
    /// broker, by record index.
    Failed { error: ClientError, record_errors: BTreeMap<usize, String> },
}

impl DeliveryResult {
    fn of(&self, place: usize, timestamp: i64) -> Result<RecordMetadata, ClientError> {
        match self {
            Self::Written { partition, base_offset, log_append_time } => Ok(RecordMetadata {
                partition: partition.clone(),
                offset: match *base_offset {
                    Offset::NONE => Offset::NONE,
                    base => base + i64::try_from(place).unwrap_or(i64::MAX),
                },
                timestamp: log_append_time.unwrap_or(timestamp),
            }),
            Self::Failed { error, record_errors } => {
                let mut error = error.clone();
                if let ClientError::Api { error, .. } = &mut error {
                    if let Some(message) = record_errors.get(&place) {
                        error.message = Some(message.clone());
                    } else if !record_errors.is_empty() {
                        let others = "the broker rejected other records of the same batch";
                        error.message = Some(others.to_owned());
                    }
                }
                Err(error)
            }
        }
    }
}

/// The delivery results of a producer batch, shared with the `Delivery` futures of its records. A
/// batch that was split has one result for each part.
#[derive(Debug, Default)]
struct BatchResults(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    settled: Vec<(Range<usize>, DeliveryResult)>,
    /// Wakers of the pending `Delivery` futures.
    waiting: Vec<Waker>,
}

/// The sending side of the `Delivery` futures of consecutive records in a batch. If it is dropped
/// without a result, those futures fail with `ClientError::Closed`.
#[derive(Debug, Default)]
pub(super) struct Promise {
    results: Arc<BatchResults>,
    records: Range<usize>,
}

impl Promise {
    /// Registers one more record of the batch, and returns the future that reports the record's
    /// delivery.
    pub(super) fn add(&mut self, timestamp: i64) -> Delivery {
        let place = self.records.end;
        self.records.end += 1;
        Delivery { results: Arc::clone(&self.results), place, timestamp, waits: None }
    }

    /// The number of produced records whose `Delivery` futures this handle completes.
    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// Returns the index of the first record whose `Delivery` future this handle completes. If the
    /// batch has been split, the index still refers to the original batch.
    pub(super) fn first(&self) -> usize {
        self.records.start
    }

    /// Splits this handle, which completes the `Delivery` futures of a batch's records, when the
    /// batch is split. `self` keeps the first `count` records, and the returned handle takes the
    /// rest.
    pub(super) fn split_off(&mut self, count: usize) -> Self {
        let middle = self.records.end.min(self.records.start + count);
        let rest = middle..self.records.end;
        self.records.end = middle;
        Self { results: Arc::clone(&self.results), records: rest }
    }

    /// Completes the `Delivery` futures of a batch's records with `result`, which says whether the
    /// records were written.
    pub(super) fn keep(mut self, result: DeliveryResult) {
        self.settle(result);
    }

    fn settle(&mut self, result: DeliveryResult) {
        let records = std::mem::take(&mut self.records);
        if records.is_empty() || Arc::strong_count(&self.results) == 1 {
            return;
        }
        let waiting = {
            let mut results = self.results.0.lock();
            results.settled.push((records, result));
            std::mem::take(&mut results.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let record_errors = BTreeMap::new();
        self.settle(DeliveryResult::Failed { error: ClientError::Closed, record_errors });
    }
}
