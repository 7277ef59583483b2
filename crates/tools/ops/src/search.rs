//! Record filters: regular expressions and conditions on record fields.

mod batch_filtering;
mod scan;

use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;

use bytes::Bytes;
use keld_client::ConsumerRecord;
pub(crate) use keld_filter::WRAPPER_START;
use keld_filter::{EncodedRecords, PathPattern, RegexOptions, read_json};
use keld_record::Record;
use keld_schemas::{NodeMut, Readable, TypeTree};
use keld_wire::{FetchFilter, Str};

pub use self::batch_filtering::ScanResult;
pub use self::scan::{ScannedFetch, scan_range};
use crate::command_error::Failure;

/// A record filter. A record must match every pattern and condition.
#[derive(Debug, Default)]
pub struct Search {
    tests: Box<keld_filter::Search>,
    /// The record filter in the form that is sent with fetch requests, so that brokers can apply
    /// it.
    sought: Option<FetchFilter>,
    /// The number of fetches still to send without the record filter, after a broker has ignored
    /// that filter. At 0, the filter is sent again.
    untold: AtomicU32,
    /// Whether a scan also returns the records that the caller must decode and test.
    returns_encoded: bool,
    /// Why the first record whose fields are tested could not be decoded.
    undecodable: OnceLock<String>,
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
        Ok(Some(Self { tests: tests.into(), sought: Some(sought), ..Self::default() }))
    }

    /// Makes a scan also return each record that [needs decoding](Self::needs_decoding), untested.
    #[must_use]
    pub fn returning_encoded(self) -> Self {
        Self { returns_encoded: true, ..self }
    }

    /// Whether the stored bytes of `record` do not show whether it matches.
    pub fn needs_decoding(&self, record: &ConsumerRecord) -> bool {
        is_one_of(self.tests.encoded_records(), record)
    }

    /// Notes that a condition cannot read the fields of `data`, unless it is JSON already.
    pub(crate) fn note_undecodable(&self, data: &[u8], reason: &str) {
        if self.undecodable.get().is_none() && !keld_schemas::is_json_object(data) {
            self.undecodable.get_or_init(|| reason.to_owned());
        }
    }

    /// Whether a condition refers to a field of the key, and whether one refers to one of the value.
    pub(crate) fn reads_fields(&self) -> [bool; 2] {
        [self.reads_key_fields(), self.reads_value_fields()]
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

    /// Fails if a record was left out, because it could not be decoded or compared.
    pub fn check_decided(&self) -> Result<(), Failure> {
        if let Some(reason) = self.undecodable.get() {
            return Err(Failure::failed(format!(
                "--where cannot read the fields of some records: {reason}"
            ))
            .with_hint("make their schema readable, or search their bytes with --grep"));
        }

        let undecided =
            |error| Err(Failure::failed(format!("some records could not be tested: {error}")));
        self.tests.undecided().map_or(Ok(()), undecided)
    }
}

/// Whether `record` has a schema, or types that its JSON does not show.
pub fn is_encoded(record: &ConsumerRecord) -> bool {
    is_one_of(EncodedRecords::ALL, record)
}

fn is_one_of(kinds: EncodedRecords, record: &ConsumerRecord) -> bool {
    let names = record.headers.iter().map(|header| &*header.key);
    kinds.has(record.key.as_deref(), record.value.as_deref(), names)
}

fn bare(record: &ConsumerRecord) -> Record {
    let ConsumerRecord { offset, timestamp, key, value, headers, .. } = record.clone();
    Record { offset, timestamp, key, value, headers }
}

/// Gives JSON `data` with `types` its readable form. Data in which nothing changes keeps its bytes.
pub(crate) fn make_readable(data: &mut Bytes, types: &TypeTree, scope: Readable) {
    if !scope.may_change(data, types) {
        return;
    }

    let Ok(written) = read_json(data) else { return };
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
