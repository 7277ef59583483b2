//! Reads from a dead-letter record's headers where the record came from.
//!
//! | writer | headers | numbers | key and value |
//! |---|---|---|---|
//! | share group | `__dlq.errors.*` | text | the original's, or both null |
//! | Kafka Connect | `__connect.errors.*` with `task.id` | text | the original's |
//! | pipe | `__connect.errors.*` without `task.id` | text | as the transforms left them |
//! | Spring | `kafka_dlt-original-*`, or `kafka_original-*` after retry topics | big-endian | the original's |

use keld_record::{Header, Record};
use keld_types::{Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

const SHARE_PREFIX: &str = "__dlq.errors.";
const CONNECT_PREFIX: &str = "__connect.errors.";
const SPRING_ORIGIN_PREFIXES: [&str; 2] = ["kafka_original-", "kafka_dlt-original-"];

/// The prefixes of the headers that describe a failure. Spring would take a republished record
/// that still has them for one that has used up its attempts.
const FAILURE_PREFIXES: [&str; 6] = [
    SHARE_PREFIX,
    CONNECT_PREFIX,
    "kafka_dlt-",
    "kafka_original-",
    "kafka_exception-",
    "retry_topic-",
];

/// How far a producer's clock may be ahead of the one that stamped a dead-letter record.
const CLOCK_SKEW_MS_MAX: i64 = 250;

/// The record that a dead-letter record stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Origin {
    pub(super) partition: TopicPartition,
    pub(super) offset: Offset,
    /// Whether the dead-letter record has the original's key, value and headers.
    pub(super) is_copy: bool,
    /// The ID of the original's topic, which only Keld's share groups record.
    pub(super) topic_id: Option<TopicId>,
    /// The original's timestamp in epoch milliseconds, which only pipes record.
    timestamp: Option<i64>,
    /// The prefixes of the headers to leave out of the republished record.
    failure_prefixes: &'static [&'static str],
}

impl Origin {
    /// The origin of a dead-letter record of the share group `group`.
    pub(super) fn of_share_group(letter: &Record, group: &str) -> Option<Self> {
        let text = |name: &str| text(letter.headers.iter(), &format!("{SHARE_PREFIX}{name}"));
        if text("group")? != group {
            return None;
        }
        let index = PartitionIndex::new(text("partition")?.parse().ok()?);
        Some(Self {
            partition: TopicPartition::new(TopicName::new(text("topic")?), index),
            offset: Offset::new(text("offset")?.parse().ok()?),
            is_copy: letter.key.is_some() || letter.value.is_some(),
            topic_id: text("topic.id").and_then(|id| id.parse().ok()).map(TopicId::new),
            timestamp: None,
            failure_prefixes: &[SHARE_PREFIX],
        })
    }

    /// The origin of a dead-letter record of a pipe, Kafka Connect or Spring. Any producer can set
    /// these headers, so they must not lead to an internal topic.
    pub(super) fn of_application(letter: &Record) -> Option<Self> {
        let origin = Self::of_connector(letter).or_else(|| {
            SPRING_ORIGIN_PREFIXES.iter().find_map(|prefix| Self::of_spring(letter, prefix))
        })?;
        (!origin.partition.topic.as_str().starts_with("__")).then_some(origin)
    }

    /// The last headers count: the record itself may have been a dead-letter record.
    fn of_connector(letter: &Record) -> Option<Self> {
        let text =
            |name: &str| text(letter.headers.iter().rev(), &format!("{CONNECT_PREFIX}{name}"));
        let index = PartitionIndex::new(text("partition")?.parse().ok()?);
        Some(Self {
            partition: TopicPartition::new(TopicName::new(text("topic")?), index),
            offset: Offset::new(text("offset")?.parse().ok()?),
            is_copy: text("task.id").is_some(),
            topic_id: None,
            timestamp: text("timestamp").and_then(|digits| digits.parse().ok()),
            failure_prefixes: &FAILURE_PREFIXES,
        })
    }

    /// The first headers count: each retry topic may add its own.
    fn of_spring(letter: &Record, prefix: &str) -> Option<Self> {
        let bytes = |name: &str| value(letter.headers.iter(), &format!("{prefix}{name}"));
        let topic = TopicName::new(std::str::from_utf8(bytes("topic")?).ok()?);
        let index = i32::from_be_bytes(bytes("partition")?.try_into().ok()?);
        Some(Self {
            partition: TopicPartition::new(topic, PartitionIndex::new(index)),
            offset: Offset::new(i64::from_be_bytes(bytes("offset")?.try_into().ok()?)),
            is_copy: true,
            topic_id: None,
            timestamp: None,
            failure_prefixes: &FAILURE_PREFIXES,
        })
    }

    /// Whether a record with the timestamp `found_ms` can be the original of a dead-letter record
    /// from `letter_ms`. A recreated topic has other records at the same offsets.
    pub(super) fn fits(&self, found_ms: i64, letter_ms: i64) -> bool {
        match self.timestamp {
            Some(original_ms) => found_ms == original_ms,
            None => found_ms <= letter_ms.saturating_add(CLOCK_SKEW_MS_MAX),
        }
    }

    /// Whether `header` describes the failure instead of the record.
    pub(super) fn is_failure_header(&self, header: &Header) -> bool {
        self.failure_prefixes.iter().any(|prefix| header.key.starts_with(prefix.as_bytes()))
    }
}

fn value<'a>(mut headers: impl Iterator<Item = &'a Header>, name: &str) -> Option<&'a [u8]> {
    headers.find(|header| header.key == name.as_bytes())?.value.as_deref()
}

fn text<'a>(headers: impl Iterator<Item = &'a Header>, name: &str) -> Option<&'a str> {
    std::str::from_utf8(value(headers, name)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(prefix: &str, headers: &[(&str, &'static str)]) -> Record {
        let headers =
            headers.iter().map(|(name, text)| Header::new(format!("{prefix}{name}"), *text));
        let headers = headers.collect();
        Record { offset: Offset::ZERO, timestamp: 0, key: None, value: None, headers }
    }

    #[test]
    fn the_origin_is_read_from_the_headers() {
        let headers = [("topic", "t"), ("partition", "2"), ("offset", "7"), ("group", "g")];
        assert_eq!(Origin::of_share_group(&letter("x", &headers), "g"), None);

        let letter = letter(SHARE_PREFIX, &headers);
        let origin = Origin::of_share_group(&letter, "g").expect("complete");
        assert_eq!((origin.partition.to_string(), origin.offset), ("t-2".into(), Offset::new(7)));
        assert_eq!(Origin::of_share_group(&letter, "other"), None);
        assert_eq!(Origin::of_application(&letter), None);
    }

    #[test]
    fn a_record_that_passed_retry_topics_returns_to_its_first_topic() {
        let hop = |topic| {
            [("topic", topic), ("partition", "\0\0\0\x02"), ("offset", "\0\0\0\0\0\0\0\x07")]
        };
        for prefix in SPRING_ORIGIN_PREFIXES {
            let letter = letter(prefix, &[hop("t"), hop("t-retry")].concat());
            let origin = Origin::of_application(&letter).expect("complete");
            assert_eq!(origin.partition.to_string(), "t-2");
        }
        assert_eq!(Origin::of_application(&letter("kafka_original-", &hop("__keld_pipes"))), None);
    }
}
