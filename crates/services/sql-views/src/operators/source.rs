//! Decodes the records of an input topic.

mod later_records;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::SchemaRef;
use keld_client::Offset;
use keld_record::Record;
use keld_sql_engine::change_events::{
    is_replaced, is_truncation, keyless_reason, lost_value, snapshot_mark,
};
use keld_sql_engine::decode::{RecordDecoder, TypeSearch, Widening};
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::{
    ErrorKind, OffsetRange, RangeReader, Result, StatementContext, TopicSnapshot, load_source_table,
};
use keld_streams::BatchInput;
use tokio::runtime::Handle;

use super::input_guard::{InputGuard, Interruption, PassedChecks};
use super::key_versions::Version;
use super::look_ahead::Unusable;
use crate::changes::{Changes, Origin, batch_of};

/// A record of an input topic, as the topology passes it.
pub(crate) type TopicInput = BatchInput<Option<Bytes>, Option<Bytes>>;

/// Lets the topology's threads wait for requests to the cluster and the registry.
#[derive(Clone)]
pub(crate) struct BlockingClient {
    pub(crate) context: Arc<StatementContext>,
    pub(crate) runtime: Handle,
    pub(crate) guard: Arc<InputGuard>,
    pub(crate) view: Arc<View>,
    /// The rules of the view, which decide whether a migration changes the type of a column.
    pub(crate) semantics: keld_sql_engine::Semantics,
}

/// The selected columns of an input table.
#[derive(Clone)]
pub(crate) struct TopicSource {
    pub(crate) table: Arc<TableSpec>,
    pub(crate) projection: Vec<usize>,
    pub(crate) schema: SchemaRef,
    pub(crate) client: BlockingClient,
    /// The fields that the view reads from the rows in change events.
    pub(crate) event_fields: BTreeSet<String>,
    pub(crate) passed: Arc<PassedChecks>,
}

/// Decoded records.
pub(crate) struct Decoded {
    /// One change for each record that does not delete its key.
    pub(crate) changes: Changes,
    /// The key of each record, if the table has the latest row per key.
    pub(crate) keys: Vec<String>,
    /// Whether a row has Debezium's placeholder for an unchanged value.
    pub(crate) has_unchanged: bool,
}

impl BlockingClient {
    /// Runs `request` on the runtime that owns the client. Its failure is always a cluster error,
    /// so that it is retried and never blamed on a record.
    pub(crate) fn wait<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (sender, response) = std::sync::mpsc::channel();
        self.runtime.spawn(async move { sender.send(request.await).ok() });
        let result =
            response.recv().map_err(|_| ErrorKind::Cluster.error("the server is stopping"))?;
        result.map_err(|error| ErrorKind::Cluster.error(error.message))
    }

    /// The current offsets of a topic that must exist.
    pub(crate) fn offsets(&self, topic: &str) -> Result<TopicSnapshot> {
        let context = Arc::clone(&self.context);
        let topic = topic.to_owned();
        self.wait(async move { context.offsets_now(&topic).await })
    }

    /// The number of partitions of a topic that must exist.
    pub(crate) fn partitions(&self, topic: &str) -> Result<i32> {
        Ok(i32::try_from(self.offsets(topic)?.ranges.len()).unwrap_or(i32::MAX))
    }

    /// Passes the records of `range` to `apply` in chunks, each with its partition.
    pub(crate) fn read(
        &self,
        range: OffsetRange,
        mut apply: impl FnMut(Vec<(i32, Record)>) -> Result<()>,
    ) -> Result<()> {
        let partition = range.partition.partition.get();
        let mut reader =
            (range.offsets() > 0).then(|| RangeReader::new(self.context.client(), range));
        while let Some(mut taken) = reader.take() {
            let (records, returned) = self.wait(async move { Ok((taken.next().await?, taken)) })?;
            let Some(records) = records else { break };
            apply(records.into_iter().map(|record| (partition, record)).collect())?;
            reader = Some(returned);
        }
        Ok(())
    }
}

/// The partition and the record of each input.
pub(crate) fn records(inputs: &[TopicInput]) -> Vec<(i32, Record)> {
    let record = |input: &TopicInput| {
        let (partition, offset) = input.position().unwrap_or_default();
        let (key, value, headers) =
            (input.key.clone(), input.value.clone(), input.headers().to_vec());
        (
            partition,
            Record { offset: Offset::new(offset), timestamp: input.timestamp, key, value, headers },
        )
    };
    inputs.iter().map(record).collect()
}

impl TopicSource {
    /// The `TRUNCATE` event, if `records` are only that. A larger batch with one cannot be decoded,
    /// and so is halved until the event is alone.
    pub(crate) fn truncation<T>(&self, records: &[(i32, Record)]) -> Result<Option<Version<T>>> {
        let [(partition, record)] = records else { return Ok(None) };
        self.check(records)?;
        self.load_schemas(records)?;
        let is_one = is_truncation(&self.table, self.client.context.schemas(), record);
        Ok(is_one.then(|| Version::of(&self.table, *partition, record)))
    }

    /// The ID of the newest snapshot that is complete with `records`, unless the view has skipped
    /// all that it replaces.
    pub(crate) fn completed_snapshot(&self, records: &[(i32, Record)]) -> Option<i64> {
        let marked = records.iter().filter(|_| self.table.follows_snapshots());
        let newest = marked.map(|(_, record)| snapshot_mark(record).completed()).max();
        newest.filter(|id| *id > self.table.snapshot)
    }

    /// Fails unless the view may leave out `record`, whose row has kept the placeholder of a large
    /// value. The error is that of a bad record, unless it has interrupted the view.
    pub(crate) fn leave_out_unchanged(&self, record: &Unusable<'_>) -> Result<()> {
        let reason = lost_value(&self.table.topic);
        if self.client.view.skips_bad_records() {
            return Err(ErrorKind::Data.error(reason));
        }
        let interruption = match self.is_superseded(record) {
            Ok(true) => return Ok(()),
            Ok(false) => Interruption::Failed(reason),
            Err(error) => Interruption::Restart(error.message),
        };
        Err(self.client.guard.interrupt(interruption))
    }

    /// The value of `_key`. The record's schemas must be loaded.
    pub(crate) fn key(&self, record: &Record) -> Result<Option<String>> {
        let decoder = RecordDecoder::new(&self.table, &[], self.client.context.schemas())?;
        Ok(decoder.key(record).map(String::from))
    }

    pub(crate) fn load_schemas(&self, records: &[(i32, Record)]) -> Result<()> {
        let schemas = self.client.context.schemas();
        let all = records.iter().map(|(_, record)| record);
        if let Some(version) = schemas.missing_types_version(&self.table, all) {
            let context = Arc::clone(&self.client.context);
            let topic = self.table.topic.clone();
            self.client.wait(async move { load_source_table(&context, &topic, version).await })?;
        }

        loop {
            let missing =
                schemas.missing_for(&self.table, records.iter().map(|(_, record)| record));
            if missing.is_empty() {
                return Ok(());
            }
            let schemas = Arc::clone(schemas);
            self.client.wait(async move { schemas.load(missing).await })?;
        }
    }

    /// Interrupts the view if wider types hold the first of `records`, which has failed.
    /// They also hold the others, which saves restarts.
    fn check_types(&self, records: &[(i32, Record)]) -> Result<()> {
        let schemas = self.client.context.schemas();
        let mut search =
            TypeSearch::new(&self.table, &self.projection, schemas, Widening::default())?;
        for (index, (_, record)) in records.iter().enumerate() {
            if !search.add(record)? && index == 0 {
                return Ok(());
            }
        }

        // The cause quotes no value, because the readers of statuses may not be allowed to see one.
        let table = Arc::clone(search.table());
        let columns = table.columns.iter().zip(&self.table.columns);
        let changes = columns.filter(|(new, old)| new != old);
        let changes: Vec<_> =
            changes.map(|(it, _)| format!("{} {}", it.name, it.column_type)).collect();
        let cause =
            format!("a record of topic {} needs the column {}", table.topic, changes.join(", "));
        Err(self.client.guard.interrupt(Interruption::Widened { cause, table }))
    }

    pub(crate) fn decode(&self, records: &[(i32, Record)], needs_ids: bool) -> Result<Decoded> {
        self.check(records)?;
        self.decode_unchecked(records, needs_ids)
    }

    pub(crate) fn decode_unchecked(
        &self,
        records: &[(i32, Record)],
        needs_ids: bool,
    ) -> Result<Decoded> {
        self.load_schemas(records)?;
        let schemas = self.client.context.schemas();
        let mut decoder = RecordDecoder::new(&self.table, &self.projection, schemas)?;
        let (mut origins, mut keys) = (Vec::with_capacity(records.len()), Vec::new());
        for (input, (partition, record)) in records.iter().enumerate() {
            if self.table.rows != RowSource::Records {
                // Such a row may have other columns, or no key. It counts as a deletion.
                let is_replaced =
                    self.table.follows_snapshots() && is_replaced(record, self.table.snapshot);
                let key = decoder.key(record).or(is_replaced.then_some("".into()));
                keys.push(
                    key.ok_or_else(|| ErrorKind::Data.error(keyless_reason(record)))?.into_owned(),
                );
                if is_replaced {
                    continue;
                }
            }
            let is_row = match decoder.push(*partition, record) {
                Ok(is_row) => is_row,
                Err(reason) => {
                    self.check_types(&records[input..])?;
                    return Err(ErrorKind::Data.error(reason));
                }
            };
            if is_row {
                let id = if needs_ids {
                    format!("[{partition},{}]", record.offset.get() + self.table.offset_shift)
                        .into()
                } else {
                    Bytes::new()
                };
                origins.push(Origin { input, weight: 1, id, key: record.key.clone() });
            }
        }
        let rows = batch_of(&self.schema, decoder.finish()?.columns(), origins.len())?;
        Ok(Decoded {
            changes: Changes { rows, origins },
            keys,
            has_unchanged: decoder.has_unchanged,
        })
    }
}
