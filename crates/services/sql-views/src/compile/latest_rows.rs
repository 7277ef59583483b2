//! Compiles `latest()`, and a materialized view as the input of another.

use std::sync::{Arc, OnceLock};

use keld_record::Record;
use keld_sql_engine::change_events::snapshot_mark;
use keld_sql_engine::decode::has_literal_placeholder;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::BatchOutput;

use super::flow::{BATCH_RECORDS, Flow, TopicStream, batch_error};
use super::{Compiler, repartition_topic};
use crate::changes::RowCodec;
use crate::operators::key_versions::Version;
use crate::operators::latest::{Latest, SNAPSHOT_KEY, TRUNCATION_KEY, broadcast_keys};
use crate::operators::look_ahead::Unusable;
use crate::operators::source::{self, TopicSource};

type KeyedVersion = BatchOutput<String, Version<String>>;

/// Turns input records into those of the repartition topic.
struct VersionEncoder {
    source: TopicSource,
    codec: RowCodec,
    repartition_topic: String,
    partitions: OnceLock<i32>,
}

impl<'t> Compiler<'t, '_> {
    pub(super) fn latest_rows(
        &mut self,
        stream: &TopicStream<'t>,
        source: TopicSource,
    ) -> Result<Flow<'t>> {
        let schema = Arc::clone(&source.schema);
        let codec = RowCodec::numbered(&schema, "")?;
        let name = self.add_stage("latest", &codec.describe());
        let latest = Latest {
            forgets_deletions: source.table.rows == RowSource::View,
            is_debezium: source.table.is_debezium,
            follows_snapshots: source.table.follows_snapshots(),
            source: source.clone(),
        };

        let encoder = VersionEncoder {
            source,
            codec: codec.clone(),
            repartition_topic: repartition_topic(&self.application, &name),
            partitions: OnceLock::new(),
        };
        let versions = stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
            encoder.encode(&source::records(inputs)).map_err(batch_error)
        });
        Ok(Flow::of_changes(
            versions.repartition(&name).process(&name, latest),
            codec,
            schema,
            true,
        ))
    }
}

impl VersionEncoder {
    fn encode(&self, records: &[(i32, Record)]) -> Result<Vec<KeyedVersion>> {
        if let Some(event) = self.source.truncation::<String>(records)? {
            return self.broadcast(TRUNCATION_KEY, &event, event.timestamp);
        }

        let decoded = match (self.source.decode(records, false), records) {
            (Err(error), [(partition, record)])
                if error.kind != ErrorKind::Cluster
                    && self.is_superseded(*partition, record)? =>
            {
                return Ok(Vec::new());
            }
            (decoded, _) => decoded?,
        };
        let mut outputs = Vec::with_capacity(records.len());
        for (input, (key, (partition, record))) in decoded.keys.into_iter().zip(records).enumerate()
        {
            let mut value = Version::<String>::of(&self.source.table, *partition, record);
            value.is_literal = decoded.has_unchanged
                && record.value.as_deref().is_some_and(has_literal_placeholder);
            value.offset = decoded.has_unchanged.then_some(record.offset.get());
            outputs.push(BatchOutput { input, key, value, timestamp: record.timestamp });
        }
        let rows = self.codec.encode(&decoded.changes.rows)?;
        for (origin, row) in decoded.changes.origins.iter().zip(rows) {
            outputs[origin.input].value.row = Some(String::from_utf8_lossy(&row).into_owned());
        }

        // Every batch repeats the end, because the transaction of an earlier one may be aborted.
        if let Some((id, (_, last))) = self.source.completed_snapshot(records).zip(records.last()) {
            outputs.extend(self.broadcast(
                SNAPSHOT_KEY,
                &Version::snapshot_end(id),
                last.timestamp,
            )?);
        }
        Ok(outputs)
    }

    /// A view that skips bad records does not search, which it would do for each of them.
    fn is_superseded(&self, partition: i32, record: &Record) -> Result<bool> {
        let key = self.source.key(record)?;
        let unusable = Unusable {
            key: key.as_deref(),
            partition,
            offset: record.offset.get(),
            snapshot: snapshot_mark(record).id,
        };
        Ok(!self.source.client.view.skips_bad_records() && self.source.is_superseded(&unusable)?)
    }

    /// One copy of `event` for each task.
    fn broadcast(
        &self,
        prefix: &str,
        event: &Version<String>,
        timestamp: i64,
    ) -> Result<Vec<KeyedVersion>> {
        let partitions = match self.partitions.get() {
            Some(known) => *known,
            None => self.source.client.partitions(&self.repartition_topic)?,
        };
        self.partitions.get_or_init(|| partitions);

        let copy = |key| BatchOutput { input: 0, key, value: event.clone(), timestamp };
        Ok(broadcast_keys(prefix, partitions).into_iter().map(copy).collect())
    }
}
