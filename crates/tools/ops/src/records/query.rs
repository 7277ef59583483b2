//! A record query, and the rendering of its results: schema-decoded and truncated.

use bytes::Bytes;
use keld_client::{Client, ConsumerRecord};
use keld_schemas::{Framed, FramingError, Node, Readable, SchemalessFormat, TypeTree};
use keld_types::IsolationLevel;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::columns::{Cells, Column};
use super::masking::mask;
use crate::json_record::{Binary, RecordJson};
use crate::schema_serde::{Decoded, Schemas, ValueFormat, schema_headers};
use crate::search::{Search, WRAPPER_START};

/// The maximum number of characters that the record browser shows in one column of a record.
const CELL_CHARS_MAX: usize = 300;

/// A query that browses or searches the records of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecordQuery {
    /// The name of the topic to read records from.
    pub topic: String,
    /// The index of the partition to read, or `None` to read all partitions.
    pub partition: Option<i32>,
    /// Where to start reading the topic: `newest`, or a position in the syntax of `keld consume -o`
    /// or `--since`.
    pub from: String,
    /// The pagination cursor that came with the previous page of results. The query continues from
    /// there.
    pub after: Option<String>,
    /// Regular expressions that a record must all match to be returned.
    pub patterns: Vec<String>,
    /// Filter conditions, as for `keld consume --where`, that a record must all satisfy to be
    /// returned.
    pub conditions: Vec<String>,
    /// Whether patterns match case-insensitively.
    pub ignore_case: bool,
    /// Maximum number of records per page.
    pub count: usize,
    /// Whether to return keys and values as they are stored, without decoding them with their
    /// Schema Registry schema.
    pub is_raw: bool,
    /// Whether decimals are shown as numbers, times in ISO 8601 and bytes in Base64.
    pub is_readable: bool,
    /// The formats of the key and of the value, if they are binary without a schema.
    pub formats: [Option<SchemalessFormat>; 2],
    /// The names of the JSON fields and headers to hide. Searches see them nevertheless.
    pub masked_fields: Vec<String>,
    /// Whether to leave out the records of aborted and open transactions.
    pub is_read_committed: bool,
    /// Keys, values and header values are truncated to this many bytes.
    pub bytes_max: usize,
    /// The JSON fields and headers to show as separate columns. They are extracted before the
    /// record is truncated for display.
    pub columns: Vec<Column>,
}

impl RecordQuery {
    pub(super) fn isolation(&self) -> IsolationLevel {
        match self.is_read_committed {
            true => IsolationLevel::ReadCommitted,
            false => IsolationLevel::ReadUncommitted,
        }
    }
}

/// One part of the results of a record query, with the progress of the scan.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct RecordChunk {
    /// The records in the JSON format of `keld consume -J`, with optional extra fields.
    ///
    /// `value_schema` is the value's schema ID, `value_problem` its decoding error, and
    /// `value_bytes` its original length if it was truncated. Keys have the same fields, and a
    /// truncated header has `value_bytes`. `columns` holds the text of each field or header that
    /// the query selects, truncated, or null if the record lacks it. `is_masked` is set if a part of
    /// the record is hidden.
    pub records: Vec<Value>,
    /// The number of records that the query has scanned so far, whether or not they matched.
    pub looked: u64,
    /// The number of bytes that the query has scanned so far.
    pub bytes: u64,
    /// The number of offsets left to scan.
    pub left: u64,
    /// The total number of offsets to scan.
    pub all: u64,
    /// The number of new records that were left out while following a topic, because too many
    /// arrived at once.
    pub skipped: u64,
    /// The pagination cursor from which a later query can continue.
    pub next: Option<String>,
}

/// Copies a record's bytes, so that it does not keep the whole fetch response alive.
pub fn detached(mut record: ConsumerRecord) -> ConsumerRecord {
    let copy = |bytes: &mut Bytes| *bytes = Bytes::copy_from_slice(bytes);
    record.key.iter_mut().for_each(copy);
    record.value.iter_mut().for_each(copy);
    for header in &mut record.headers {
        copy(&mut header.key);
        header.value.iter_mut().for_each(copy);
    }
    record
}

/// Renders records for display.
#[derive(Debug, Default)]
pub(super) struct RecordRenderer {
    /// The cache of schemas for decoding keys and values. `None` if records are shown raw.
    schemas: Option<Mutex<Schemas>>,
    is_readable: bool,
    formats: [Option<SchemalessFormat>; 2],
    masked_fields: Vec<String>,
    bytes_max: usize,
    columns: Vec<Column>,
}

impl RecordRenderer {
    pub(super) fn new(client: &Client, query: &RecordQuery) -> Self {
        let format = if query.is_raw { ValueFormat::Raw } else { ValueFormat::Auto };
        let schemas = Schemas::new(client, format);
        Self {
            schemas: schemas.map(Mutex::new),
            is_readable: query.is_readable,
            formats: query.formats,
            masked_fields: query.masked_fields.clone(),
            bytes_max: query.bytes_max,
            columns: query.columns.clone(),
        }
    }

    /// Decodes a key or value with the schema that `header` or else its prefix names. Returns `None`
    /// if the data has no schema.
    async fn read(
        &self,
        data: Option<&Bytes>,
        header: Option<&[u8]>,
        search: Option<(&Search, &str)>,
    ) -> Option<Result<Decoded, String>> {
        let (schemas, data) = (self.schemas.as_ref()?, data?);
        if Framed::detect(data, header) == Err(FramingError::NoSchemaId) {
            return None;
        }

        let mut schemas = schemas.lock().await;
        let decoded = match search {
            Some((search, topic)) => schemas.decode_for(search, topic, data, header).await,
            None => schemas.decode(data, header, false).await,
        };
        Some(decoded.map_err(|failure| failure.message().to_owned()))
    }

    /// Like [`Self::read`], but a `format` takes the place of the schema. The ID is then 0.
    async fn read_as(
        &self,
        format: Option<SchemalessFormat>,
        data: Option<&Bytes>,
        header: Option<&[u8]>,
        search: Option<(&Search, &str)>,
    ) -> Option<Result<Decoded, String>> {
        let Some(format) = format else { return self.read(data, header, search).await };
        let text = format.to_text(data?).map_err(|error| error.to_string());
        Some(text.map(|text| Decoded { id: 0, text, types: TypeTree::Unknown }))
    }

    /// Whether `record` matches `search` once its key and value are decoded, where that is possible.
    pub(super) async fn finds(&self, search: &Search, record: &ConsumerRecord) -> bool {
        let (tested, _, types) = self.decode(record.clone(), Some(search)).await;
        search.finds_decoded(&tested, &types)
    }

    /// Decodes and masks the key and the value, and returns whether every encoded part was decoded.
    pub(super) async fn try_decode(
        &self,
        record: ConsumerRecord,
        is_for_csv: bool,
    ) -> (ConsumerRecord, bool) {
        let (mut record, is_decoded, types) = self.decode(record, None).await;
        if is_for_csv {
            self.present(&mut record, &types);
        }
        mask(&mut record, &self.masked_fields);
        (record, is_decoded)
    }

    async fn decode(
        &self,
        mut record: ConsumerRecord,
        search: Option<&Search>,
    ) -> (ConsumerRecord, bool, [TypeTree; 2]) {
        let topic = record.partition.topic.clone();
        let mut is_decoded = true;
        let mut all_types =
            self.recorded_types(&record, search.is_some_and(Search::has_times)).await;
        let headers = schema_headers(&record);
        let parts = [&mut record.key, &mut record.value].into_iter().zip(headers);
        let parts = parts.zip(search.map(Search::reads_fields).unwrap_or_default());
        for ((((data, header), is_read), format), types) in
            parts.zip(self.formats).zip(&mut all_types)
        {
            match self
                .read_as(format, data.as_ref(), header.as_deref(), search.zip(Some(topic.as_str())))
                .await
            {
                Some(Ok(decoded)) => {
                    *data = Some(decoded.text.into());
                    *types = decoded.types;
                }
                Some(Err(reason)) => {
                    is_decoded = false;
                    if let Some((search, data)) = search.zip(data.as_ref()).filter(|_| is_read) {
                        search.note_undecodable(data, &reason);
                    }
                }
                None => {}
            }
        }
        (record, is_decoded, all_types)
    }

    /// After a failed lookup, a time stays a count, and a condition on it reports that.
    async fn recorded_types(&self, record: &ConsumerRecord, needs_times: bool) -> [TypeTree; 2] {
        let Some(known) = &self.schemas else { return Default::default() };
        let mut known = known.lock().await;
        known.recorded_types(record, needs_times || self.is_readable).await.unwrap_or_default()
    }

    /// Gives the decoded `record` its readable form if the query asks for it, and else only its
    /// decimals. Kafka Connect's wrapper stays, because a column's path may name it.
    fn present(&self, record: &mut ConsumerRecord, types: &[TypeTree; 2]) {
        let scope = if self.is_readable { Readable::All } else { Readable::Decimals };
        for (data, types) in [&mut record.key, &mut record.value].into_iter().zip(types) {
            if let Some(data) = data.as_mut().filter(|_| self.schemas.is_some())
                && (types.has_leaves() || data.starts_with(WRAPPER_START))
                && let Ok(value) = serde_json::from_slice(data)
            {
                let wrapped = TypeTree::of_wrapper(&value);
                let readable = Node { value: &value, types: wrapped.as_ref().unwrap_or(types) }
                    .to_readable(scope);
                if readable != value {
                    *data = readable.to_string().into();
                }
            }
        }
    }

    /// The record as JSON.
    pub(super) async fn json(&self, mut record: ConsumerRecord) -> Value {
        let mut notes: Vec<(String, Value)> = Vec::new();
        let [key_header, value_header] = schema_headers(&record);
        let [key_format, value_format] = self.formats;
        let mut all_types = self.recorded_types(&record, false).await;
        let [key_types, value_types] = &mut all_types;
        for (name, data, header, format, part_types) in [
            ("key", &mut record.key, key_header, key_format, key_types),
            ("value", &mut record.value, value_header, value_format, value_types),
        ] {
            match self.read_as(format, data.as_ref(), header.as_deref(), None).await {
                Some(Ok(Decoded { id, text, types })) => {
                    *part_types = types;
                    let id = format.is_none().then_some(id);
                    notes.extend(id.map(|id| (format!("{name}_schema"), json!(id))));
                    *data = Some(text.into());
                }
                Some(Err(reason)) => notes.push((format!("{name}_problem"), json!(reason))),
                None => {}
            }
        }
        if self.is_readable {
            self.present(&mut record, &all_types);
        }
        if mask(&mut record, &self.masked_fields) {
            notes.push(("is_masked".to_owned(), json!(true)));
        }
        if !self.columns.is_empty() {
            let cells = Cells::of(&record);
            let previews = self.columns.iter().map(|it| cells.get(it).preview(CELL_CHARS_MAX));
            notes.push(("columns".to_owned(), previews.collect()));
        }
        for (name, data) in [("key", &mut record.key), ("value", &mut record.value)] {
            if let Some(length) = self.cut(data) {
                notes.push((format!("{name}_bytes"), json!(length)));
            }
        }
        let cut: Vec<_> = record.headers.iter_mut().map(|it| self.cut(&mut it.value)).collect();
        let mut shown = json!(RecordJson(&record, Binary::Base64));
        let headers = shown.get_mut("headers").and_then(Value::as_array_mut).into_iter().flatten();
        for (header, length) in headers.zip(cut) {
            if let (Value::Object(members), Some(length)) = (header, length) {
                members.insert("value_bytes".to_owned(), json!(length));
            }
        }
        if let Value::Object(members) = &mut shown {
            members.extend(notes);
        }
        shown
    }

    /// Truncates a key or value that exceeds the display limit, at a UTF-8 character boundary.
    /// Returns its original length if it was truncated.
    fn cut(&self, data: &mut Option<Bytes>) -> Option<usize> {
        let bytes = data.as_mut().filter(|bytes| bytes.len() > self.bytes_max)?;
        let length = bytes.len();
        let begins_letter = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
        let end = (self.bytes_max.saturating_sub(3)..=self.bytes_max).rev().find(begins_letter);
        bytes.truncate(end.unwrap_or(self.bytes_max));
        Some(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_respects_character_boundaries() {
        let shown = RecordRenderer { bytes_max: 5, ..RecordRenderer::default() };
        for (text, cut, length) in [
            ("short", "short", None),
            ("longer", "longe", Some(6)),
            ("abcdüx", "abcd", Some(7)),
            ("a\u{1f600}\u{1f600}", "a\u{1f600}", Some(9)),
        ] {
            let mut data = Some(Bytes::from(text));
            assert_eq!(shown.cut(&mut data), length, "{text}");
            assert_eq!(data.as_deref(), Some(cut.as_bytes()), "{text}");
        }
    }
}
