//! Record filters: regular expressions and conditions on record fields.

mod batch_filtering;
mod scan;

use std::sync::atomic::AtomicU32;

use bytes::Bytes;
use keld_client::ConsumerRecord;
use keld_filter::{PathPattern, RegexOptions};
use keld_record::Record;
use keld_schemas::{NodeMut, Readable, TypeTree};
use keld_wire::{FetchFilter, Str};

pub use self::batch_filtering::ScanResult;
pub use self::scan::{ScannedFetch, scan_range};
use crate::command_error::Failure;

/// The first bytes that Kafka Connect's `JsonConverter` writes with `schemas.enable=true`.
pub(crate) const WRAPPER_START: &[u8] = b"{\"schema\"";

/// A record filter. A record must match every pattern and condition.
#[derive(Debug, Default)]
pub struct Search {
    tests: keld_filter::Search,
    /// The record filter in the form that is sent with fetch requests, so that brokers can apply
    /// it.
    sought: Option<FetchFilter>,
    /// The number of fetches still to send without the record filter, after a broker has ignored
    /// that filter. At 0, the filter is sent again.
    untold: AtomicU32,
}

impl Search {
    /// Builds a record filter from regular expressions and field conditions. Returns `None` if
    /// neither is given.
    pub fn new(
        patterns: &[String],
        ignore_case: bool,
        conditions: &[String],
    ) -> Result<Option<Self>, Failure> {
        if patterns.is_empty() && conditions.is_empty() {
            return Ok(None);
        }
        let tests = keld_filter::Search::new(patterns, conditions, RegexOptions::new(ignore_case));
        let tests = tests.map_err(|error| Failure::usage(error.to_string()))?;
        let words = |texts: &[String]| texts.iter().map(|text| Str::from(text.as_str())).collect();
        let sought =
            FetchFilter { patterns: words(patterns), conditions: words(conditions), ignore_case };
        Ok(Some(Self { tests, sought: Some(sought), untold: AtomicU32::new(0) }))
    }

    /// Whether any condition of this record filter refers to a JSON field of the record value.
    pub fn reads_value_fields(&self) -> bool {
        self.tests.reads_value_fields()
    }

    /// Whether any condition of this record filter refers to a JSON field of the record key.
    pub fn reads_key_fields(&self) -> bool {
        self.tests.reads_key_fields()
    }

    /// The value fields that the conditions name, each with its text.
    pub(crate) fn value_fields(&self) -> &[(String, PathPattern)] {
        self.tests.value_fields()
    }

    /// Whether `record` matches all patterns and conditions of this filter.
    pub fn finds(&self, record: &ConsumerRecord) -> bool {
        self.tests.finds(&record.partition, &bare(record))
    }

    /// Whether `record`, whose key and value have `types`, satisfies all conditions.
    pub(crate) fn holds(&self, record: &ConsumerRecord, types: &[TypeTree; 2]) -> bool {
        self.tests.holds(&record.partition, &bare(record), types.each_ref())
    }

    /// Whether `record` matches all patterns, as it is or in its readable form.
    pub(crate) fn matches(&self, record: &ConsumerRecord, types: &[TypeTree; 2]) -> bool {
        let mut record = bare(record);
        if self.tests.matches_patterns(&record) {
            return true;
        }

        let mut is_typed = false;
        for (data, types) in [&mut record.key, &mut record.value].into_iter().zip(types) {
            if let Some(data) =
                data.as_mut().filter(|it| types.has_leaves() || it.starts_with(WRAPPER_START))
            {
                is_typed = true;
                make_readable(data, types, Readable::All);
            }
        }
        is_typed && self.tests.matches_patterns(&record)
    }

    /// Like [`Self::finds`], for a record that was decoded to JSON with `types`.
    pub(crate) fn finds_decoded(&self, record: &ConsumerRecord, types: &[TypeTree; 2]) -> bool {
        self.holds(record, types) && self.matches(record, types)
    }

    /// Whether a condition or a pattern has a date or a time.
    pub fn has_times(&self) -> bool {
        self.tests.has_times()
    }

    /// Whether a pattern may match a decimal that is stored as bytes.
    pub(crate) fn has_digits(&self) -> bool {
        self.tests.has_digits()
    }

    /// Fails if a record was left out, because a comparison with it could not be decided.
    pub fn check_decided(&self) -> Result<(), Failure> {
        let undecided =
            |error| Err(Failure::failed(format!("some records could not be tested: {error}")));
        self.tests.undecided().map_or(Ok(()), undecided)
    }
}

fn bare(record: &ConsumerRecord) -> Record {
    let ConsumerRecord { offset, timestamp, key, value, headers, .. } = record.clone();
    Record { offset, timestamp, key, value, headers }
}

/// Gives JSON `data` with `types` its readable form. Data in which nothing changes keeps its bytes.
pub(crate) fn make_readable(data: &mut Bytes, types: &TypeTree, scope: Readable) {
    let Ok(written) = serde_json::from_slice::<serde_json::Value>(data) else { return };
    let mut root = NodeMut { value: &mut written.clone(), types: &mut types.clone() };
    root.remove_wrapper();
    root.make_readable(scope);
    if *root.value != written {
        *data = root.value.to_string().into();
    }
}

#[cfg(test)]
mod tests {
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
    fn all_patterns_must_match_in_the_key_value_or_headers() {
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
        assert!(
            failure.message().starts_with("invalid regular expression `(a`: unclosed group"),
            "{failure:?}"
        );
    }
}
