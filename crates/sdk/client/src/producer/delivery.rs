//! Delivery futures for produced records.
//!
//! The records of a batch share one result, so a record that is not awaited costs only a count.

use super::RecordMetadata;
use crate::error::ClientError;
use keld_types::{Offset, TopicPartition};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// A future that resolves when a produced record is acknowledged or fails.
///
/// Dropping it does not cancel the send.
#[derive(Debug)]
pub struct Delivery {
    answers: Arc<Answers>,
    /// The record's index in its batch.
    place: usize,
    timestamp: i64,
    /// The wake-up round and the index of this future's waker in it.
    waits: Option<(usize, usize)>,
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let mut answers = this.answers.lock();
        let mut settled = answers.settled.iter();
        if let Some((range, fate)) = settled.find(|(range, _)| range.contains(&this.place)) {
            return Poll::Ready(fate.of(this.place - range.start, this.timestamp));
        }
        let round = answers.settled.len();
        match this.waits {
            Some((known, at)) if known == round => answers.waiting[at].clone_from(context.waker()),
            _ => {
                this.waits = Some((round, answers.waiting.len()));
                answers.waiting.push(context.waker().clone());
            }
        }
        Poll::Pending
    }
}

/// The result for a range of records.
#[derive(Debug)]
pub(super) enum Fate {
    /// Written from `base_offset`, with the broker's timestamp if it set one.
    Written { partition: TopicPartition, base_offset: Offset, log_append_time: Option<i64> },
    /// Failed, with any per-record messages from the broker, by record index.
    Failed { error: ClientError, record_errors: BTreeMap<usize, String> },
}

impl Fate {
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
                        let others = "other records of the same batch were refused";
                        error.message = Some(others.to_owned());
                    }
                }
                Err(error)
            }
        }
    }
}

/// The results for a batch's records. A split batch completes in several ranges.
#[derive(Debug, Default)]
struct Answers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    settled: Vec<(Range<usize>, Fate)>,
    /// Wakers of the pending `Delivery` futures.
    waiting: Vec<Waker>,
}

impl Answers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Completes the `Delivery` futures of a range of records. If dropped, fails them with `Closed`.
#[derive(Debug, Default)]
pub(super) struct Promise {
    answers: Arc<Answers>,
    records: Range<usize>,
}

impl Promise {
    /// Adds a record and returns its future.
    pub(super) fn add(&mut self, timestamp: i64) -> Delivery {
        let place = self.records.end;
        self.records.end += 1;
        Delivery { answers: Arc::clone(&self.answers), place, timestamp, waits: None }
    }

    /// The number of records covered.
    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// The index of the first covered record in the original, unsplit batch.
    pub(super) fn first(&self) -> usize {
        self.records.start
    }

    /// Keeps the first `count` records and returns the promise for the rest.
    pub(super) fn split_off(&mut self, count: usize) -> Self {
        let middle = self.records.end.min(self.records.start + count);
        let rest = middle..self.records.end;
        self.records.end = middle;
        Self { answers: Arc::clone(&self.answers), records: rest }
    }

    /// Resolves the records' futures.
    pub(super) fn keep(mut self, fate: Fate) {
        self.settle(fate);
    }

    fn settle(&mut self, fate: Fate) {
        let records = std::mem::take(&mut self.records);
        if records.is_empty() || Arc::strong_count(&self.answers) == 1 {
            return;
        }
        let waiting = {
            let mut answers = self.answers.lock();
            answers.settled.push((records, fate));
            std::mem::take(&mut answers.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let record_errors = BTreeMap::new();
        self.settle(Fate::Failed { error: ClientError::Closed, record_errors });
    }
}
