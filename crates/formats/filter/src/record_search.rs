//! Searches records with regular expressions and conditions.
//!
//! A match in a record is also a match in the decompressed bytes of its batch. So a batch in which
//! a pattern does not match is skipped without decoding its records. This does not work for
//! patterns with anchors or word boundaries (`^`, `$`, `\b`), or for records that must be decoded.

use std::sync::OnceLock;

use keld_record::{BatchHeader, Compression, Record};
use keld_schemas::TypeTree;
use keld_types::TopicPartition;
use regex::bytes::Regex;

use crate::condition::{
    Condition, Content, InvalidCondition, RecordView, RegexOptions, Undecided, may_be_time,
};
use crate::encoded_records::EncodedRecords;
use crate::path_pattern::PathPattern;

/// Regex syntax that may be an anchor or word boundary. A pattern that contains any of these
/// strings is tested only against single records, not against a whole batch's bytes. A false
/// positive, such as the `^` in `[^a]`, only makes the search slower.
const LOOKS_AROUND: [&str; 8] = ["^", "$", "\\b", "\\B", "\\A", "\\z", "\\<", "\\>"];

/// A record search. A record must match all patterns and conditions.
#[derive(Debug, Default)]
pub struct Search {
    patterns: Vec<Regex>,
    /// The number of entries at the start of `patterns` that have no anchors, and so can be tested
    /// against the raw bytes of a whole batch.
    plain: usize,
    conditions: Vec<Condition>,
    value_fields: Vec<(String, PathPattern)>,
    key_fields: Vec<(String, PathPattern)>,
    encoded: EncodedRecords,
    undecided: OnceLock<Undecided>,
}

/// The result of testing a search's regular expressions against the raw bytes of a whole record
/// batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchScan {
    /// The number of the record batch's bytes that the search scanned.
    pub bytes: usize,
    /// Whether the batch may contain a record that matches the search.
    pub may_have: bool,
}

impl Search {
    /// Compiles a record search from regular expressions (`patterns`) and filter expressions
    /// (`conditions`).
    pub fn new<T: AsRef<str>>(
        patterns: &[T],
        conditions: &[T],
        made: RegexOptions,
    ) -> Result<Self, InvalidCondition> {
        let is_plain = |text: &&str| !LOOKS_AROUND.iter().any(|sign| text.contains(sign));
        let (plain, others): (Vec<&str>, Vec<&str>) =
            patterns.iter().map(T::as_ref).partition(is_plain);
        let conditions = conditions.iter().map(|text| Condition::parse_with(text.as_ref(), made));
        let conditions: Vec<Condition> = conditions.collect::<Result<_, _>>()?;
        let fields = |of_key: bool| {
            let mut found = Vec::new();
            conditions.iter().for_each(|condition| condition.collect_fields(of_key, &mut found));
            found
        };

        let texts = || patterns.iter().map(T::as_ref);
        let encoded = EncodedRecords {
            schemas: !patterns.is_empty() || conditions.iter().any(Condition::reads_data),
            times: conditions.iter().any(Condition::has_times) || texts().any(may_be_time),
            decimals: texts().any(|it| it.contains(char::is_numeric)),
        };

        Ok(Self {
            encoded,
            value_fields: fields(false),
            key_fields: fields(true),
            undecided: OnceLock::new(),
            plain: plain.len(),
            patterns: [plain, others]
                .concat()
                .into_iter()
                .map(|text| made.compile(text))
                .collect::<Result<_, _>>()?,
            conditions,
        })
    }

    /// Whether any of the search's conditions refers to a JSON field of the record's value.
    pub fn reads_value_fields(&self) -> bool {
        !self.value_fields.is_empty()
    }

    /// The JSON fields of the value that the conditions refer to, each as it is written.
    pub fn value_fields(&self) -> &[(String, PathPattern)] {
        &self.value_fields
    }

    /// Whether any of the search's conditions refers to a JSON field of the record's key.
    pub fn reads_key_fields(&self) -> bool {
        !self.key_fields.is_empty()
    }

    /// Tests the search's unanchored patterns against a batch's raw record bytes, to find out
    /// whether any record can match. Decompresses at most `bytes_max` bytes.
    pub fn scan_batch(
        &self,
        (header, payload): (&BatchHeader, &[u8]),
        scratch: &mut Vec<u8>,
        bytes_max: u64,
    ) -> Result<BatchScan, String> {
        let bytes = match header.compression() {
            Some(Compression::None) => payload,
            Some(codec) => {
                let length = codec.decompress_over(payload, scratch, bytes_max);
                let length = length.map_err(|error| error.to_string())?;
                scratch.get(..length).unwrap_or_default()
            }
            None => return Err("unknown compression codec".to_owned()),
        };
        let mut plain = self.patterns.iter().take(self.plain);
        let may_have = plain.all(|pattern| pattern.is_match(bytes)) || self.encoded.has_any(bytes);
        Ok(BatchScan { bytes: bytes.len(), may_have })
    }

    /// Whether the search has a pattern without anchors, which can rule out a whole batch without
    /// decoding its records.
    pub fn has_plain_patterns(&self) -> bool {
        self.plain > 0
    }

    /// Whether the record matches the search.
    pub fn finds(&self, partition: &TopicPartition, record: &Record) -> bool {
        self.matches_patterns(record) && self.holds(partition, record, [&TypeTree::Unknown; 2])
    }

    /// Whether a condition or a pattern has a date or a time.
    pub fn has_times(&self) -> bool {
        self.encoded.times
    }

    /// The records that this search can decide only after they are decoded.
    pub fn encoded_records(&self) -> EncodedRecords {
        self.encoded
    }

    /// Whether `record` is one of the [`Self::encoded_records`].
    pub fn needs_decoding(&self, record: &Record) -> bool {
        self.encoded.has_record(record)
    }

    /// The first comparison that could not be decided. Such a record does not match.
    pub fn undecided(&self) -> Option<&Undecided> {
        self.undecided.get()
    }

    /// Whether the record matches all regular expressions.
    pub fn matches_patterns(&self, record: &Record) -> bool {
        self.patterns.iter().all(|pattern| has(record, pattern))
    }

    /// Whether the record, whose key and value have `types`, satisfies all conditions.
    pub fn holds(
        &self,
        partition: &TopicPartition,
        record: &Record,
        types: [&TypeTree; 2],
    ) -> bool {
        let header = |name: &[u8]| {
            let mut headers = record.headers.iter().rev();
            headers.find(|header| *header.key == *name)?.value.as_deref()
        };
        let parts = RecordView {
            topic: partition.topic.as_str(),
            partition: partition.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref().map_or(Content::Nothing, Content::Bytes),
            types,
            header: &header,
        };
        self.conditions.iter().all(|condition| {
            condition.holds(&parts).unwrap_or_else(|error| {
                self.undecided.get_or_init(|| error);
                false
            })
        })
    }
}

/// Whether a pattern matches the value, the key or a header value of a record.
fn has(record: &Record, pattern: &Regex) -> bool {
    let headers = record.headers.iter().filter_map(|header| header.value.as_ref());
    record.value.iter().chain(&record.key).chain(headers).any(|bytes| pattern.is_match(bytes))
}
