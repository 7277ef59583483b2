//! Reads the dead letters of a redrive in rounds, and stores how far it has got.
//!
//! The offsets are those of a consumer group, so that a transaction commits them with its records.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::{Consumer, ConsumerConfig, GroupOffset, ProducerRecord};
use keld_pipes::{OriginalRecord, RedriveRequest, TOPIC};
use keld_record::Record;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use super::newer_records::Age;
use crate::dead_letters::{DeadLetters, LetterOrigin, REASON};
use crate::output_topics::{TopicLimits, Topics};
use crate::partition_scan::PartitionScan;
use crate::pipe_context::{PipeContext, join, redrive_group_id};
use crate::pipe_error::PipeError;
use crate::pipe_transactions::{Consumed, PipeTransactions};
use crate::sink_positions::Offsets;

/// An assignment does not end a poll.
pub(super) const JOIN_POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// A redrive does not poll while it works, so that its groups do not rebalance.
pub(super) const POLL_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3600);

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The worker's name in the transactional ID, which fences the redrive of another node.
const WORKER: &str = "redrive";

/// A round ends after this many dead letters or bytes. Each round reads the input once.
const ROUND_LETTERS_MAX: usize = 20_000;
const ROUND_BYTES_MAX: usize = 32 << 20;

/// The reason in a dead letter whose age is unknown.
const UNDECIDED: &str = "its key may have had a newer record that has expired: if it may be \
    overwritten, run `keld topic redrive` with --force";

/// A dead letter with the record that it stands for.
pub(super) struct Letter {
    pub(super) record: Record,
    pub(super) original: OriginalRecord,
}

/// The state of a redrive on the node that works on it.
pub(super) struct Progress<'a> {
    job: &'a PipeContext,
    member: &'a mut Consumer,
    request: &'a mut RedriveRequest,
    pub(super) transactions: PipeTransactions,
    pub(super) dead_letters: DeadLetters,
    /// The offsets after the current round.
    round_ends: Offsets,
    /// The input records so far. A sink that restarts can reject one twice.
    seen: BTreeSet<(String, (i32, i64), Option<i64>)>,
}

/// Waits until this node is the one that redrives.
pub(super) async fn lead(job: &PipeContext) -> Result<Consumer, PipeError> {
    let config = ConsumerConfig {
        group: Some(redrive_group_id(&job.pipe)),
        poll_interval_max: POLL_INTERVAL_MAX,
        ..ConsumerConfig::default()
    };
    // The topic's only partition serves only for the election.
    let mut member = join(&job.worker.client, &job.pipe, [TopicName::new(TOPIC)], config)?;
    while member.assignment().is_empty() {
        member.poll(JOIN_POLL_TIMEOUT).await?;
    }
    let assigned = member.assignment();
    member.pause(&assigned)?;
    Ok(member)
}

fn partition(request: &RedriveRequest, index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(request.topic.as_str()), PartitionIndex::new(index))
}

impl<'a> Progress<'a> {
    /// Continues where an interrupted attempt at `request` has stopped.
    pub(super) async fn new(
        job: &'a PipeContext,
        member: &'a mut Consumer,
        request: &'a mut RedriveRequest,
    ) -> Result<Self, PipeError> {
        // This first ends the transaction of that attempt.
        let id = (&*job.pipe.name, WORKER);
        let transactions =
            PipeTransactions::init(&job.worker.client, &job.report, id, TRANSACTION_TIMEOUT)
                .await?;
        let partitions: Vec<_> = request.offsets.keys().map(|it| partition(request, *it)).collect();
        let reached = match request.replay {
            None => member.committed(&partitions).await?,
            Some(_) => Default::default(),
        };
        for (at, committed) in reached {
            let committed = committed.map_err(|error| {
                PipeError::unavailable(format!("cannot read the progress in {at}: {error}"))
            })?;
            if let Some(offsets) = request.offsets.get_mut(&at.partition.get()) {
                offsets.start = offsets.start.max(committed.offset.get());
            }
        }

        Ok(Self {
            job,
            member,
            request,
            transactions,
            dead_letters: DeadLetters::new(job),
            round_ends: Offsets::new(),
            seen: BTreeSet::new(),
        })
    }

    /// The pipe's dead letters of the next round, or `None` after the last.
    pub(super) async fn next_letters(&mut self) -> Result<Option<Vec<Letter>>, PipeError> {
        let mut letters = Vec::new();
        let mut bytes = 0;
        for (index, offsets) in self.request.offsets.clone() {
            if offsets.is_empty() {
                continue;
            }
            let at = partition(self.request, index);
            let mut scan =
                PartitionScan::open(&self.job.worker.client, &at, offsets.clone()).await?;
            let mut next = Offset::new(offsets.start);
            while letters.len() < ROUND_LETTERS_MAX && bytes < ROUND_BYTES_MAX {
                let Some(records) = scan.fetch().await? else {
                    next = Offset::new(offsets.end);
                    break;
                };
                next = scan.next;
                for record in records {
                    let Some(original) = self.original(&record).await? else { continue };
                    let values = [original.item.bytes(), record.value.clone()];
                    bytes += values.iter().flatten().map(|it| it.len()).sum::<usize>();
                    letters.push(Letter { record, original });
                }
            }
            self.round_ends.insert(at, GroupOffset::new(next, ""));
        }
        Ok((!self.round_ends.is_empty()).then_some(letters))
    }

    async fn original(&mut self, letter: &Record) -> Result<Option<OriginalRecord>, PipeError> {
        let origin = LetterOrigin::of(letter).filter(|it| it.pipe == self.job.pipe.name);
        let Some(origin) = origin else { return Ok(None) };
        if let Some(position) = origin.position
            && !self.seen.insert((origin.topic.to_owned(), position, origin.timestamp_ms))
        {
            return Ok(None);
        }

        let original = Box::pin(self.dead_letters.original(letter, origin)).await?;
        self.request.counts.missing += u64::from(original.is_none());
        Ok(original)
    }

    /// Returns for each of `letters` whether to process it. One whose age is unknown is appended to
    /// the dead-letter topic again, because the offsets move past it.
    pub(super) async fn keep_newest(
        &mut self,
        letters: &[(&Record, Age)],
    ) -> Result<Vec<bool>, PipeError> {
        let mut is_kept = Vec::new();
        let mut undecided = Vec::new();
        for &(letter, age) in letters {
            is_kept.push(age == Age::Newest || age == Age::Unknown && self.request.is_forced);
            match age {
                Age::Superseded => self.request.counts.superseded += 1,
                Age::Unknown if !self.request.is_forced => {
                    undecided.push(self.again(letter, UNDECIDED))
                }
                _ => {}
            }
        }

        if !undecided.is_empty() {
            self.request.counts.undecided += undecided.len() as u64;
            self.limits().await?;
            self.write(undecided, None).await?;
        }
        Ok(is_kept)
    }

    /// A copy of `letter` with another `reason`.
    pub(super) fn again(&self, letter: &Record, reason: &str) -> ProducerRecord {
        let Record { key, value, mut headers, .. } = letter.clone();
        if let Some(header) = headers.iter_mut().rfind(|header| header.key == REASON) {
            header.value = Some(reason.to_owned().into());
        }
        let topic = TopicName::new(self.job.pipe.errors.as_str());
        ProducerRecord { topic, partition: None, timestamp: None, key, value, headers }
    }

    /// The limits of the pipe's dead-letter topic, which is created if it is missing.
    pub(super) async fn limits(&mut self) -> Result<TopicLimits, PipeError> {
        let class = self.job.classes.borrow().strictest();
        let topics = Topics::new(&self.job.worker.client, &self.job.permissions);
        Box::pin(topics.dead_letter_limits(&self.job.pipe.errors, &class)).await
    }

    /// Sets the offsets after the current round of a replay.
    pub(super) fn end_round_at(&mut self, offsets: Offsets) {
        self.round_ends = offsets;
    }

    /// The offsets with which a transaction ends the round.
    pub(super) fn consumed(&mut self) -> Result<Consumed, PipeError> {
        Ok((self.round_ends.clone(), self.member.group_metadata()?))
    }

    /// Writes `records` in the transaction that ends the round.
    pub(super) async fn commit(&mut self, records: Vec<ProducerRecord>) -> Result<(), PipeError> {
        if records.is_empty() && self.round_ends.is_empty() {
            return Ok(());
        }
        let consumed = self.consumed()?;
        self.write(records, Some(&consumed)).await
    }

    async fn write(
        &mut self,
        records: Vec<ProducerRecord>,
        consumed: Option<&Consumed>,
    ) -> Result<(), PipeError> {
        Box::pin(self.transactions.retry(records, consumed)).await
    }

    /// Notes that a round of `count` records is committed, of which `rejected` have failed again.
    pub(super) fn advance(&mut self, count: u64, rejected: u64) {
        self.request.counts.processed += count.saturating_sub(rejected);
        self.request.counts.rejected += rejected;
        for (at, end) in std::mem::take(&mut self.round_ends) {
            if let Some(offsets) = self.request.offsets.get_mut(&at.partition.get()) {
                offsets.start = end.offset.get();
            }
        }
    }
}
