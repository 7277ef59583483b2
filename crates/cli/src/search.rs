//! Which records somebody looks for: patterns, and conditions on the parts of a record.

mod batches;
mod stretches;

use keld_client::ConsumerRecord;
use keld_pipes::{Condition, Content, InvalidCondition, Parts};
use regex::bytes::Regex;

pub(crate) use self::batches::Looked;
pub(crate) use self::stretches::{Stretch, stretches};
use crate::failure::Failure;

/// See the module's documentation. A record must pass everything.
#[derive(Debug, Default)]
pub(crate) struct Search {
    patterns: Vec<Regex>,
    /// The first of them that say something of whole batches.
    plain: usize,
    conditions: Vec<Condition>,
}

impl Search {
    /// Reads patterns and conditions; `None` when there are none.
    pub(crate) fn new(
        patterns: &[String],
        ignore_case: bool,
        conditions: &[String],
    ) -> Result<Option<Self>, Failure> {
        if patterns.is_empty() && conditions.is_empty() {
            return Ok(None);
        }
        let pattern = |text: &String| keld_pipes::pattern(text, ignore_case);
        let condition = |text: &String| Condition::parse(text, ignore_case);
        let refused = |error: InvalidCondition| Failure::usage(error.to_string());
        let (plain, others): (Vec<&String>, Vec<&String>) =
            patterns.iter().partition(|text| batches::is_plain(text));
        Ok(Some(Self {
            plain: plain.len(),
            patterns: plain
                .into_iter()
                .chain(others)
                .map(pattern)
                .collect::<Result<_, _>>()
                .map_err(refused)?,
            conditions: conditions
                .iter()
                .map(condition)
                .collect::<Result<_, _>>()
                .map_err(refused)?,
        }))
    }

    /// Whether a record that is sought may be among those that these bytes hold.
    fn may_be_in(&self, batch: &[u8]) -> bool {
        self.patterns.iter().take(self.plain).all(|pattern| pattern.is_match(batch))
    }

    /// Whether the record is one of those.
    pub(crate) fn finds(&self, record: &ConsumerRecord) -> bool {
        self.patterns.iter().all(|pattern| has(record, pattern))
            && (self.conditions.is_empty() || self.holds(record))
    }

    fn holds(&self, record: &ConsumerRecord) -> bool {
        let header = |name: &[u8]| {
            let mut headers = record.headers.iter().rev();
            headers.find(|header| *header.key == *name)?.value.as_deref()
        };
        let parts = Parts {
            topic: record.partition.topic.as_str(),
            partition: record.partition.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref().map_or(Content::Nothing, Content::Bytes),
            header: &header,
        };
        self.conditions.iter().all(|condition| condition.holds(&parts))
    }
}

/// Whether a pattern is in the value, the key or a header of a record.
fn has(record: &ConsumerRecord, pattern: &Regex) -> bool {
    let headers = record.headers.iter().filter_map(|header| header.value.as_ref());
    record.value.iter().chain(&record.key).chain(headers).any(|bytes| pattern.is_match(bytes))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keld_record::{Header, TimestampType};
    use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

    use super::*;

    pub(super) fn record(key: Option<&str>, value: Option<&str>) -> ConsumerRecord {
        let bytes = |text: &str| Bytes::from(text.to_owned());
        ConsumerRecord {
            partition: TopicPartition::new(TopicName::new("orders"), PartitionIndex::new(3)),
            offset: Offset::new(17),
            leader_epoch: LeaderEpoch::new(0),
            timestamp: 1_777_716_000_000,
            timestamp_type: TimestampType::CreateTime,
            key: key.map(bytes),
            value: value.map(bytes),
            headers: vec![Header { key: bytes("source"), value: Some(bytes("web")) }],
        }
    }

    #[test]
    fn patterns_are_looked_for_in_every_part_and_all_must_be_there() {
        let finds = |patterns: &[&str], ignore_case| {
            let patterns: Vec<String> = patterns.iter().map(|text| (*text).to_owned()).collect();
            let search = Search::new(&patterns, ignore_case, &[]).expect("valid").expect("one");
            search.finds(&record(Some("k42"), Some("Disk failed")))
        };
        for (patterns, ignore_case, is_found) in [
            (&["failed"][..], false, true),
            (&["k4"], false, true),
            (&["^web$"], false, true),
            (&["disk"], false, false),
            (&["disk"], true, true),
            (&["failed", "k42"], false, true),
            (&["failed", "k43"], false, false),
        ] {
            assert_eq!(finds(patterns, ignore_case), is_found, "{patterns:?}");
        }
        assert!(Search::new(&[], false, &[]).expect("valid").is_none());
        let failure = Search::new(&["(a".to_owned()], false, &[]).expect_err("no pattern");
        assert!(failure.message().starts_with("`(a` is no pattern: unclosed group"), "{failure:?}");
    }
}
