//! The stages of a Kafka record on its way into an Iceberg data file: consumed record, accepted row
//! and row to commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::lossless_text;
use keld_schemas::TypeTree;
use serde_json::Value;

use crate::change_event::{Fields, Header, Operation, RowChange, canonical_key, old_fields};
use crate::datum::Datum;
use crate::error::RecordError;
use crate::packed_values::PackedValues;
use crate::recycled_json::parse_recycling;

/// The name of the column that stores record values that are not JSON objects.
pub(crate) const VALUE: &str = "value";

/// The estimated memory overhead per buffered record in bytes.
const ROW_BYTES: usize = 250;

/// The assumed size in bytes of a row's unchanged TOAST values, which a commit reads into memory.
const UNCHANGED_BYTES: usize = 16 << 10;

/// A consumed record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds since the epoch.
    pub time_ms: i64,
    /// The record's key.
    pub key: Option<Bytes>,
    /// The record's value.
    pub value: Option<Bytes>,
    /// The record's headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// The types of the value, with the declarations of its schema or its captured table.
    pub types: TypeTree,
}

/// A Kafka record that has been checked to fit an Iceberg table, and is buffered until the next
/// commit. Its value is kept as bytes, which take a tenth of the memory of parsed JSON.
#[derive(Debug)]
pub struct Row {
    pub(crate) record: Record,
    /// The change that the record makes to the row of its key. `None` unless the table is in upsert
    /// mode.
    pub(crate) change: Option<Box<Change>>,
    pub(crate) fitted: Option<Fitted>,
}

/// Says that the table had a column for every field of a row that needs one.
#[derive(Debug)]
pub(crate) struct Fitted {
    /// The hash of the table's columns.
    pub(crate) version: [u8; 16],
    /// The value of each column, with null for the pipe's own. `None` if the values are large, or
    /// if the column `_other` needs one too.
    pub(crate) values: Option<PackedValues>,
}

/// The effect of a record in upsert mode.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) operation: Operation,
    pub(crate) key: Option<String>,
    pub(crate) unchanged: Vec<String>,
    pub(crate) lsn: Option<i64>,
    /// The row's old and new key, if this record is one half of a primary key change. Such a change
    /// arrives as a delete event and an insert event.
    pub(crate) key_change: Option<(String, String)>,
    pub(crate) snapshot: SnapshotMark,
    /// Keld's headers of a row without an envelope. One names the values that only look unchanged.
    headers: Vec<Header>,
}

/// The timestamp and LSN of a change event, which order it relative to the events of other Kafka
/// partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ChangeOrder {
    pub(crate) time_ms: i64,
    pub(crate) lsn: Option<i64>,
}

impl ChangeOrder {
    /// Whether this change happened before `other`. Its timestamp must not be later, and its LSN
    /// must be lower if both have one. The LSN alone is not enough, because restoring a database
    /// rewinds it.
    pub(crate) fn precedes(self, other: Self) -> bool {
        self.time_ms <= other.time_ms && self.lsn.zip(other.lsn).is_none_or(|(own, its)| own < its)
    }
}

/// A row that the next commit writes.
#[derive(Clone, Debug)]
pub struct PendingRow {
    pub(crate) row: Arc<Row>,
    /// For each unchanged TOAST field that the change event lacks, the earlier row version that
    /// supplies its value.
    pub(crate) inherited: BTreeMap<String, Origin>,
}

/// The previous version of a row, which supplies the unchanged TOAST values that a change event
/// lacks. It is either still buffered, stored in the Iceberg table, or unknown.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    Buffered(Arc<Row>),
    /// The live row with this key.
    Stored(String),
    Unknown,
}

/// The TOAST values that were read from the Iceberg table's existing rows, keyed by key and then by
/// column name. They complete the change events in which PostgreSQL omitted an unchanged value.
#[derive(Debug, Default)]
pub struct StoredValues(pub(crate) BTreeMap<String, BTreeMap<String, Datum>>);

impl StoredValues {
    pub(crate) fn get(&self, key: &str) -> Option<&BTreeMap<String, Datum>> {
        self.0.get(key)
    }
}

impl Record {
    /// Parses the record as a row change. Without a key, only its old row identifies the row.
    fn change(&self, headers: &[Header], spare: Value) -> Result<RowChange, RecordError> {
        let mut change = RowChange::parse(self.value.as_deref(), &self.types, headers, spare)?;
        let has_old_row = matches!(change.operation, Operation::Upsert | Operation::Delete);
        // The tombstone that follows a delete event without a key changes nothing.
        if self.key.is_some() || !has_old_row || self.value.is_none() {
            return Ok(change);
        }
        if !change.is_envelope {
            return Err(RecordError::NotAChange("it has no key: add a `key` transform"));
        }
        change.complete(self.old_fields().ok_or(RecordError::UnknownRow)?);
        Ok(change)
    }

    pub(crate) fn old_fields(&self) -> Option<Fields> {
        old_fields(self.value.as_deref()?, &self.types)
    }

    /// Copies the key, the value and the headers, so that they keep no larger buffer in memory.
    #[must_use]
    pub fn detached(mut self) -> Self {
        let headers =
            self.headers.iter_mut().flat_map(|(name, value)| [Some(name), value.as_mut()]);
        for bytes in [self.key.as_mut(), self.value.as_mut()].into_iter().chain(headers).flatten() {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        self
    }
}

impl Row {
    /// Parses a Kafka record as a row change for a table in upsert mode. Returns the change and the
    /// fields of the new row, which reuse the memory of the earlier row `spare`.
    pub(crate) fn of_change(
        mut record: Record,
        spare: Value,
    ) -> Result<(Self, Fields), RecordError> {
        let RowChange { operation, fields, unchanged, lsn, is_envelope } =
            record.change(&record.headers, spare)?;
        let key = record.key.as_deref().map(canonical_key);
        let mut headers = std::mem::take(&mut record.headers);
        let other = |name: &str| {
            let (_, value) = headers.iter().rfind(|(known, _)| known == name)?;
            value.as_deref().map(canonical_key)
        };
        let key_change = match operation {
            Operation::Delete if record.value.is_some() => {
                key.clone().zip(other("__debezium.newkey"))
            }
            Operation::Insert | Operation::Upsert => other("__debezium.oldkey").zip(key.clone()),
            Operation::Delete | Operation::Truncate => None,
        };
        let snapshot = SnapshotMark::of(&headers);
        headers.retain(|(name, _)| !is_envelope && name.starts_with(b"__keld."));
        headers.shrink_to_fit();
        let change = Change { operation, key, unchanged, lsn, key_change, snapshot, headers };
        Ok((Self { record, change: Some(Box::new(change)), fitted: None }, fields))
    }

    /// The record's offset.
    pub fn offset(&self) -> i64 {
        self.record.offset
    }

    /// The record's timestamp in milliseconds since the epoch.
    pub fn time_ms(&self) -> i64 {
        self.record.time_ms
    }

    /// The estimated memory that the row needs until it is committed, in bytes.
    pub fn bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let Record { key, value, headers, .. } = &self.record;
        let headers = headers.iter().map(|(name, value)| name.len() + length(value));
        let inherits = self.change.as_ref().is_some_and(|change| !change.unchanged.is_empty());
        let inherited = if inherits { UNCHANGED_BYTES } else { 0 };
        let packed = self.fitted.as_ref().and_then(|it| it.values.as_ref());
        let packed = packed.map_or(0, PackedValues::bytes);
        ROW_BYTES + length(key) + length(value) + headers.sum::<usize>() + inherited + packed
    }

    /// The canonical key of a row in upsert mode.
    pub(crate) fn key(&self) -> Option<&str> {
        self.change.as_ref()?.key.as_deref()
    }

    pub(crate) fn order(&self) -> ChangeOrder {
        let lsn = self.change.as_ref().and_then(|change| change.lsn);
        ChangeOrder { time_ms: self.record.time_ms, lsn }
    }

    /// Parses the row's fields with the memory of the earlier row `spare`.
    pub(crate) fn fields(&self, format: ValueFormat, spare: Value) -> Fields {
        let Record { value, types, .. } = &self.record;
        if let Some(change) = &self.change {
            return self
                .record
                .change(&change.headers, spare)
                .map(|event| event.fields)
                .unwrap_or_default();
        }
        let Some(bytes) = value else { return Fields::default() };
        let text = std::str::from_utf8(bytes).ok();
        let value = match text.and_then(|text| parse_recycling(text, spare)) {
            Some(Value::Object(values)) if format.decodes_decimals => {
                return Fields::new(values, types.clone()).decoded();
            }
            Some(Value::Object(values)) => return Fields::new(values, types.clone()),
            _ if format.is_binary => keld_types::base64::encode(bytes).into(),
            Some(other) => other,
            None => lossless_text(bytes).into_owned().into(),
        };
        Fields::new([(VALUE.to_owned(), value)].into_iter().collect(), TypeTree::Unknown)
    }
}

/// The options for converting record values to the fields of an append-only table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueFormat {
    pub(crate) decodes_decimals: bool,
    /// Whether the column [`VALUE`], which stores record values that are not JSON objects, has the
    /// Iceberg type `binary`.
    pub(crate) is_binary: bool,
}

impl From<Arc<Row>> for PendingRow {
    fn from(row: Arc<Row>) -> Self {
        Self { row, inherited: BTreeMap::new() }
    }
}
