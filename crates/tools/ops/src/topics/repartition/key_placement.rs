//! Finds the partitioner that put every key of a topic where it is. If there is one, no key is in
//! two partitions, so each key has one order to keep.

use keld_record::Record;
use keld_types::TopicPartition;

use crate::command_error::{Failure, Outcome};
use crate::partitioners::Partitioner;
use crate::topics::copy::SourceTopic;

#[derive(Clone)]
pub(super) struct KeyPlacement {
    /// The partitioners that agree with all records so far. Never empty.
    candidates: Vec<Partitioner>,
    is_named: bool,
    partitions: i32,
    has_keys: bool,
}

impl KeyPlacement {
    pub(super) fn new(source: &SourceTopic, named: Option<Partitioner>) -> Self {
        Self {
            candidates: named.map_or_else(|| Partitioner::DEFAULTS.to_vec(), |named| vec![named]),
            is_named: named.is_some(),
            partitions: i32::try_from(source.ranges.len()).unwrap_or(i32::MAX),
            has_keys: false,
        }
    }

    /// Drops the partitioners that would have put `record` elsewhere than in `partition`.
    pub(super) fn check(&mut self, partition: &TopicPartition, record: &Record) -> Outcome {
        let key = record.key.as_deref();
        self.has_keys |= key.is_some();
        self.candidates.retain(|candidate| {
            candidate.partition(key, self.partitions).is_none_or(|it| it == partition.partition)
        });
        if !self.candidates.is_empty() {
            return Ok(());
        }

        let (cause, hint) = if self.is_named {
            ("the named partitioner does not explain", "leave out --partitioner to detect it")
        } else {
            (
                "no single partitioner explains",
                "if the topic was grown, or its producers partition differently, a key can be in \
                 several partitions and has no order to keep",
            )
        };
        let offset = record.offset;
        Err(Failure::failed(format!("{cause} the keys up to {partition} at offset {offset}"))
            .with_hint(hint))
    }

    /// The partitioner for a copy with `partitions` partitions.
    pub(super) fn partitioner(&self, partitions: i32) -> Result<Partitioner, Failure> {
        match self.candidates[..] {
            [only] => Ok(only),
            [any, ..] if !self.has_keys || partitions == 1 => Ok(any),
            _ => Err(Failure::failed("the stored keys fit several partitioners").with_hint(
                "add --partitioner murmur2_random for Java producers, consistent_random for \
                 librdkafka, or fnv1a_random for Sarama",
            )),
        }
    }
}
