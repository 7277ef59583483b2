//! What becomes of records that were sent, for whoever waits.
//!
//! The records of a batch share one answer: a record that nobody waits for costs no more than a count.

use super::RecordMetadata;
use crate::error::ClientError;
use keld_types::{Offset, TopicPartition};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// A record on its way. Dropping it does not stop the record.
#[derive(Debug)]
pub struct Delivery {
    answers: Arc<Answers>,
    /// The record's place in its batch.
    place: usize,
    timestamp: i64,
    /// Where its waker stands, and in which round.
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

/// What became of several records.
#[derive(Debug)]
pub(super) enum Fate {
    /// They are written from this offset on; with the broker's timestamp if it set one.
    Written { partition: TopicPartition, base_offset: Offset, log_append_time: Option<i64> },
    /// They are not; with the broker's words about some of them, by place.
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

/// The answers for the records of a batch, which may come in parts.
#[derive(Debug, Default)]
struct Answers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    settled: Vec<(Range<usize>, Fate)>,
    /// Those who wait for what is next.
    waiting: Vec<Waker>,
}

impl Answers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The duty to say what became of records. Dropped without that, it says that the producer is closed.
#[derive(Debug, Default)]
pub(super) struct Promise {
    answers: Arc<Answers>,
    records: Range<usize>,
}

impl Promise {
    /// Takes one more record in.
    pub(super) fn add(&mut self, timestamp: i64) -> Delivery {
        let place = self.records.end;
        self.records.end += 1;
        Delivery { answers: Arc::clone(&self.answers), place, timestamp, waits: None }
    }

    /// How many records it is for.
    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// The place of its first record in the batch as it was made.
    pub(super) fn first(&self) -> usize {
        self.records.start
    }

    /// Keeps the first `count` records, and gives the rest.
    pub(super) fn split_off(&mut self, count: usize) -> Self {
        let middle = self.records.end.min(self.records.start + count);
        let rest = middle..self.records.end;
        self.records.end = middle;
        Self { answers: Arc::clone(&self.answers), records: rest }
    }

    /// Says what became of the records.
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
