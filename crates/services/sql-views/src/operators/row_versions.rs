//! Remembers the last version of each row, so that a correction takes back exactly that one.
//!
//! A correction in a stream's topic does not repeat the old row, and a lookup would not find the
//! same match twice. No watermark bounds either, so versions expire by the clock.

use bytes::{Buf as _, BufMut as _, Bytes};
use keld_client::Offset;
use keld_record::{Header, Record as TopicRecord};
use keld_sql_engine::corrections::{is_correction, row_id};
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::{BadData, BatchOutput, Context, Data, ProcessError, Processor, Record};

use super::source::{self, TopicInput, TopicSource};
use crate::changes::{Change, Changes, net_positions};

/// The next version of a row. Its record has the clock's time as its timestamp.
///
/// It is stored as `timestamp` (8 bytes, big-endian), `is_correction` (1 byte), the length of the
/// ID (4 bytes), the ID and the content.
#[derive(Clone, Debug)]
pub(crate) struct RowVersion {
    pub(crate) id: Bytes,
    /// Empty if the row is deleted.
    pub(crate) content: Bytes,
    pub(crate) timestamp: i64,
    /// Whether there has been an earlier version.
    pub(crate) is_correction: bool,
}

/// Turns versions into changes whose rows are their contents.
///
/// The state has `ID` → timestamp and content.
pub(crate) struct RowVersions {
    pub(crate) retention_ms: i64,
    /// When the view began to read its inputs, in Unix milliseconds.
    pub(crate) built_ms: i64,
}

impl Data for RowVersion {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        bytes.put_i64(self.timestamp);
        let weight = i8::from(self.is_correction);
        Change { weight, id: self.id.clone(), row: self.content.clone() }.write(bytes)
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let (timestamp, rest) =
            bytes.split_first_chunk().ok_or_else(|| BadData::new("the version is truncated"))?;
        let Change { weight, id, row: content } = Change::read(rest)?;
        let timestamp = i64::from_be_bytes(*timestamp);
        Ok(Self { id, content, timestamp, is_correction: weight != 0 })
    }
}

impl Processor for RowVersions {
    type Key = Bytes;
    type Value = RowVersion;
    type StateKey = Bytes;
    type StateValue = (i64, Bytes);
    type OutKey = ();
    type OutValue = Change;

    fn process(
        &self,
        Record { value: next, timestamp: now_ms, .. }: Record<'_, Bytes, RowVersion>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let old = context.get(&next.id)?;
        // Otherwise the earlier version was deleted from its topic before the view could read it.
        let may_have_expired = self.built_ms.max(next.timestamp) + self.retention_ms < now_ms;
        if next.is_correction && old.is_none() && may_have_expired {
            return Err(ProcessError::new(
                "a row is corrected that the view has forgotten since: rebuild the view",
            ));
        }

        let new = (next.timestamp, next.content.clone());
        context.put(&next.id, &new)?;
        for (weight, (timestamp, row)) in old.map(|old| (-1, old)).into_iter().chain([(1, new)]) {
            if !row.is_empty() {
                let value = Change { weight, id: next.id.clone(), row };
                context.forward(Record { key: &(), value: &value, timestamp })?;
            }
        }
        Ok(())
    }
}

/// The content of a record: a list of its partition, offset and timestamp (4, 8 and 8 bytes,
/// big-endian), its key, its value, and the name and the value of each header.
fn content_of(partition: i32, record: &TopicRecord) -> Result<Bytes, BadData> {
    let Some(value) = record.value.clone() else { return Ok(Bytes::new()) };
    let mut position = Vec::with_capacity(20);
    position.put_i32(partition);
    position.put_i64(record.offset.get());
    position.put_i64(record.timestamp);

    let mut parts: Vec<Bytes> =
        vec![position.into(), record.key.clone().unwrap_or_default(), value];
    for header in &record.headers {
        parts.extend([header.key.clone(), header.value.clone().unwrap_or_default()]);
    }
    let mut content = Vec::new();
    parts.write(&mut content)?;
    Ok(content.into())
}

fn record_of(content: &[u8]) -> Option<(i32, TopicRecord)> {
    let parts = Vec::<Bytes>::read(content).ok()?;
    let ([position, key, value], headers) = parts.split_first_chunk()?;
    let header =
        |[key, value]: &[Bytes; 2]| Header { key: key.clone(), value: Some(value.clone()) };

    let mut position = &position[..];
    let partition = position.try_get_i32().ok()?;
    let record = TopicRecord {
        offset: Offset::new(position.try_get_i64().ok()?),
        timestamp: position.try_get_i64().ok()?,
        key: Some(key.clone()),
        value: Some(value.clone()),
        headers: headers.as_chunks().0.iter().map(header).collect(),
    };
    Some((partition, record))
}

impl TopicSource {
    /// The records of a stream that corrects its rows, as versions under their record keys.
    pub(crate) fn row_versions(
        &self,
        inputs: &[TopicInput],
    ) -> Result<Vec<BatchOutput<Bytes, RowVersion>>> {
        let records = source::records(inputs);
        self.check(&records)?;

        let now_ms = self.client.context.client().env().clock.wall_ms();
        let version = |(input, (partition, record)): (usize, &(i32, TopicRecord))| {
            let content = content_of(*partition, record);
            let value = RowVersion {
                id: Bytes::copy_from_slice(row_id(record)),
                content: content.map_err(|reason| ErrorKind::Data.error(reason.to_string()))?,
                timestamp: record.timestamp,
                is_correction: is_correction(record),
            };
            let key = record.key.clone().unwrap_or_default();
            Ok(BatchOutput { input, key, value, timestamp: now_ms })
        };
        records.iter().enumerate().map(version).collect()
    }

    /// Decodes the changes that [`RowVersions`] has made of those versions.
    pub(crate) fn decode_versions(&self, changes: &[&Change]) -> Result<Changes> {
        let positions = net_positions(changes);
        let records: Option<Vec<_>> =
            positions.iter().map(|it| record_of(&changes[*it].row)).collect();
        let records = records.ok_or_else(|| ErrorKind::Data.error("a stored row is truncated"))?;

        let has_row_keys = self.table.corrections.is_some_and(|it| it.has_row_keys);
        let mut decoded = self.decode_unchecked(&records, false)?.changes;
        for origin in &mut decoded.origins {
            origin.input = positions[origin.input];
            origin.weight = changes[origin.input].weight;
            origin.id = changes[origin.input].id.clone();
            // The next stream derives such a key from the ID, which `unnest` extends.
            origin.key.take_if(|_| has_row_keys);
        }
        Ok(decoded)
    }
}
