//! Stores source positions in a topic, in the same transaction as the source's records.
//!
//! Consumers with `read_committed` therefore see each record exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::ProducerRecord;
use keld_pipes::Item;
use keld_types::{PartitionIndex, TopicName};
use serde_json::Value;

use crate::config_store::make_topic;
use crate::connector_traits::SourceContext;
use crate::dead_letters::DeadLetter;
use crate::pipe_error::PipeError;
use crate::pipe_transactions::PipeTransactions;
pub(crate) use crate::position_reader::{PositionReader, TOPIC, partition, read};
use crate::source_writer::{EventCounts, TURN_EVENTS};
use crate::topic_defects::TopicDefects;

/// The timeout of a source's Kafka transactions, after which the transaction coordinator aborts
/// them.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes a source's records and its read positions in the input (source offsets) to Kafka in one
/// transaction.
#[derive(Debug)]
pub(crate) struct Positions {
    transactions: PipeTransactions,
    /// The prefix of the record keys under which this pipe and worker store source positions.
    prefix: String,
    scope: PositionScope,
    /// Only sources with [`PositionScope::Cluster`] have any, and only CDC sources report them.
    pub(crate) defects: TopicDefects,
    /// When an earlier run last changed a position, in milliseconds since the epoch.
    pub(crate) stored_ms: i64,
}

/// Whether a source's read positions are stored separately for each worker or shared by the whole
/// cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PositionScope {
    /// Each worker runs the source and stores its own read positions.
    Worker,
    /// Only one worker at a time runs the source, and all workers share the stored read positions.
    Cluster,
}

/// The name of one input of a source, such as a file, and how far it has been read. `None` deletes
/// the stored position.
pub(crate) type Position = (String, Option<Value>);

/// Converts a source's position to the JSON that is stored.
pub(crate) fn to_value(position: &impl serde::Serialize) -> Value {
    serde_json::to_value(position).expect("positions have only string keys")
}

impl Positions {
    /// Fences the transactional producer of the pipe's previous instance, and returns the read
    /// positions that the source last committed.
    pub(crate) async fn begin(
        ctx: &SourceContext,
        scope: PositionScope,
    ) -> Result<(Self, BTreeMap<String, Value>), PipeError> {
        let client = &ctx.worker.client;
        make_topic(client, TOPIC).await?;
        let worker = match scope {
            PositionScope::Worker => &ctx.worker.name,
            PositionScope::Cluster => "*",
        };
        let prefix = format!("{}/{worker}/", ctx.pipe.name);
        let id = (&*ctx.pipe.name, worker);
        let transactions =
            PipeTransactions::init(client, &ctx.report, id, TRANSACTION_TIMEOUT).await?;
        let mut reader = PositionReader::new(client, &prefix).await?;
        reader.catch_up().await?;
        let known = reader.known;
        let defects = TopicDefects::load(&known);
        Ok((Self { transactions, prefix, scope, defects, stored_ms: reader.changed_ms }, known))
    }

    /// The records that store `positions` and the changed defects.
    fn records(&mut self, mut positions: Vec<Position>) -> Vec<ProducerRecord> {
        positions.extend(self.defects.take_unsaved());
        let record = |(name, position): Position| ProducerRecord {
            topic: TopicName::new(TOPIC),
            partition: Some(PartitionIndex::new(0)),
            timestamp: None,
            key: Some(format!("{}{name}", self.prefix).into()),
            value: position.map(|value| value.to_string().into()),
            headers: Vec::new(),
        };
        // Only the last value of each key counts.
        BTreeMap::from_iter(positions).into_iter().map(record).collect()
    }

    fn note_dead_letter(&mut self, letter: &ProducerRecord) {
        if self.scope == PositionScope::Cluster {
            self.defects.add_dead_letter(letter);
        }
    }

    /// Writes a source's records and its new read positions in one Kafka transaction. After an
    /// error the source must restart from its committed positions.
    pub(crate) async fn write(
        &mut self,
        ctx: &SourceContext,
        items: Vec<Item>,
        positions: Vec<Position>,
    ) -> Result<(), PipeError> {
        // `collect` would sort one name per item.
        let mut names = BTreeSet::new();
        names.extend(items.iter().map(|item| &item.topic));
        let names: Vec<String> = names.into_iter().cloned().collect();
        let topics = ctx.writer.topics();
        tokio::select! {
            biased;
            written = Box::pin(self.commit(ctx, items, positions)) => written,
            error = Box::pin(topics.until_deleted(&names)) => Err(error),
        }
    }

    async fn commit(
        &mut self,
        ctx: &SourceContext,
        items: Vec<Item>,
        positions: Vec<Position>,
    ) -> Result<(), PipeError> {
        let classes = ctx.writer.classes();
        let mut tally = EventCounts::new();
        let mut sent_classes = Vec::with_capacity(items.len());
        self.transactions.begin()?;
        for (number, item) in (1..).zip(items) {
            if number % TURN_EVENTS == 0 {
                ctx.writer.turn().await;
            }
            let mut removals = Vec::new();
            let ready = ctx.writer.prepare(&classes, item, &mut tally, &mut removals).await?;
            for ready in removals.into_iter().chain(ready) {
                if ready.class.is_empty() {
                    self.note_dead_letter(&ready.record);
                } else {
                    tally.entry(ready.class.clone()).or_default().written += 1;
                }
                sent_classes.push(ready.class);
                self.transactions.send(ready.record).await?;
            }
        }
        for record in self.records(positions) {
            self.transactions.send(record).await?;
        }
        if let Some(aborted) = self.transactions.commit(None).await? {
            let mut corrected = Vec::with_capacity(aborted.len());
            for (at, (record, reason)) in aborted.into_iter().enumerate() {
                // Dead letters and positions have no class.
                let counts = sent_classes.get(at).and_then(|class| tally.get_mut(class));
                corrected.push(match reason.zip(counts) {
                    Some((reason, counts)) => {
                        counts.written -= 1;
                        counts.errors += 1;
                        let letter = DeadLetter::rejected(record, reason);
                        ctx.writer.dead_letter(&classes, letter).await?
                    }
                    None => record,
                });
            }
            for letter in corrected.iter().filter(|it| it.topic.as_str() == ctx.pipe.errors) {
                self.note_dead_letter(letter);
            }
            corrected.extend(self.records(Vec::new()));
            self.transactions.retry(corrected, None).await?;
        }
        ctx.report.count(tally);
        Ok(())
    }
}
