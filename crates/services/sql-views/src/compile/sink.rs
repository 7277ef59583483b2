//! Turns the result of a view into the records of its topic.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, SchemaRef, TimestampMicrosecondType};
use datafusion::common::HashMap;
use keld_sql_engine::definitions::{OutputSchema, View};
use keld_sql_engine::json_rows::unique_names;
use keld_sql_engine::table::Metadata;
use keld_sql_engine::types::{Column, ColumnType};
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::BatchOutput;

use crate::changes::{Changes, Origin, RowCodec};
use crate::output_formats;

pub(crate) type OutputRecord = BatchOutput<Option<Bytes>, Option<Bytes>>;

pub(crate) struct Sink {
    is_materialized: bool,
    /// Whether a row's first change is written too if it takes the row back. `keld-streams` then
    /// knows that the topic has the key, and publishes only the last one.
    keeps_first_removal: bool,
    /// The columns that are fields of the record value.
    fields: Vec<usize>,
    codec: RowCodec,
    output: Option<OutputSchema>,
    /// The columns `_key` and `_time` of a stream, which set the record's key and timestamp.
    pub(super) key: Option<usize>,
    time: Option<usize>,
}

impl Sink {
    pub(crate) fn new(schema: &SchemaRef, view: &View) -> Result<Self> {
        let is_materialized = view.is_materialized;
        let (mut fields, mut key, mut time) = (Vec::new(), None, None);
        let names = unique_names(schema);
        for (index, (name, field)) in names.iter().zip(schema.fields()).enumerate() {
            match Metadata::named(name).filter(|_| !is_materialized) {
                None => fields.push(index),
                Some(Metadata::Key) => key = Some(index),
                Some(Metadata::Time) if matches!(field.data_type(), DataType::Timestamp(..)) => {
                    time = Some(index)
                }
                Some(_) => {
                    return Err(ErrorKind::Invalid
                        .error(format!("a stream cannot set {name}: it can set only _key, and _time to a timestamp"))
                        .with_hint(format!("give the column another name: {name} AS source{name}")));
                }
            }
        }
        let codec = RowCodec::named(
            &Arc::new(schema.project(&fields)?),
            fields.iter().map(|it| names[*it].clone()),
        )?;
        let keeps_first_removal = view.has_boundaries;
        Ok(Self {
            is_materialized,
            keeps_first_removal,
            fields,
            codec,
            output: view.output,
            key,
            time,
        })
    }

    pub(crate) fn columns(&self) -> Vec<Column> {
        self.codec.columns.clone()
    }

    pub(crate) fn records(
        &self,
        changes: &Changes,
        timestamps: &[i64],
    ) -> Result<Vec<OutputRecord>> {
        let origins = &changes.origins;
        let key = |origin: &Origin| match self.is_materialized {
            true => Some(record_key(&origin.id)),
            false => origin.key.clone(),
        };
        let mut keys: Vec<Option<Bytes>> = origins.iter().map(key).collect();
        let mut written: Vec<usize> = (0..origins.len()).collect();
        if self.is_materialized {
            // Only the last change of a row matters, which also turns an update into one record.
            let last: HashMap<&Option<Bytes>, usize> = keys.iter().zip(0..).collect();
            let mut seen = HashSet::new();
            written.retain(|row| {
                let is_first = self.keeps_first_removal && seen.insert(&keys[*row]);
                is_first && origins[*row].weight < 0 || last.get(&&keys[*row]) == Some(row)
            });
        }

        let added: Vec<usize> =
            written.iter().copied().filter(|it| origins[*it].weight > 0).collect();
        let rows = changes.rows.project(&self.fields)?;
        let values = match self.output {
            Some(schema) => {
                let all = output_formats::encode(
                    schema,
                    &self.codec.columns,
                    &self.codec.stored(&rows)?,
                )?;
                added.iter().map(|row| all[*row].clone()).collect()
            }
            None => self.codec.encode_at(&rows, &added)?,
        };
        let mut values = values.into_iter();
        let record = |row: usize| {
            let Origin { input, weight, .. } = origins[row];
            let value = if weight > 0 { values.next() } else { None };
            BatchOutput { input, key: keys[row].take(), value, timestamp: timestamps[input] }
        };
        let mut records: Vec<OutputRecord> = written.into_iter().map(record).collect();

        let column = |index: Option<usize>, as_type: ColumnType| -> Result<Option<ArrayRef>> {
            Ok(index.map(|index| cast(changes.rows.column(index), &as_type.arrow())).transpose()?)
        };
        if let Some(keys) = column(self.key, ColumnType::Text)? {
            for (record, key) in records.iter_mut().zip(keys.as_string::<i32>()) {
                record.key = key.map(key_bytes);
            }
        }
        if let Some(times) = column(self.time, ColumnType::Timestamp)? {
            for (record, micros) in
                records.iter_mut().zip(times.as_primitive::<TimestampMicrosecondType>())
            {
                let micros = micros.filter(|micros| *micros >= 0);
                record.timestamp = micros
                    .ok_or_else(|| ErrorKind::Data.error("_time is null or before 1970"))?
                    / 1000;
            }
        }
        Ok(records)
    }
}

/// The key of a row in a materialized view. A row of `latest()` keeps its key; others have arrays.
fn record_key(id: &Bytes) -> Bytes {
    let text = id.starts_with(b"\"").then(|| serde_json::from_slice::<String>(id).ok()).flatten();
    text.map_or_else(|| id.clone(), |text| key_bytes(&text))
}

/// Reverses the conversion of a binary key to the text of `_key`.
fn key_bytes(text: &str) -> Bytes {
    let binary = text.strip_prefix("base64:").and_then(keld_types::base64::decode);
    let binary = binary.filter(|bytes| bytes.contains(&0) || std::str::from_utf8(bytes).is_err());
    binary.map_or_else(|| Bytes::copy_from_slice(text.as_bytes()), Bytes::from)
}
