//! Reads ahead in an input, for the records that replace an unusable one.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use keld_record::Record;
use keld_sql_engine::change_events::{is_truncation, may_have_unchanged_binary, snapshot_mark};
use keld_sql_engine::decode::RecordDecoder;
use keld_sql_engine::{OffsetRange, Result};

use super::TopicSource;
use crate::operators::look_ahead::{LaterRecords, Unusable};

/// Bounds the time and the memory of a search, which a failed view repeats at every start.
const OFFSETS_MAX: i64 = 1_000_000;

impl TopicSource {
    /// Whether a later record, a `TRUNCATE` or a snapshot replaces `record`.
    pub(crate) fn is_superseded(&self, record: &Unusable<'_>) -> Result<bool> {
        let mut known = self.passed.later.lock();
        if known.as_ref().is_some_and(|it| it.replace(record)) {
            return Ok(true);
        }
        *known = None;
        Ok(known.insert(self.records_after(record.partition, record.offset)?).replace(record))
    }

    /// Whether a later snapshot replaces `record`.
    pub(crate) fn is_before_snapshot(&self, partition: i32, record: &Record) -> Result<bool> {
        Ok(self.records_after(partition, record.offset.get())?.snapshot > snapshot_mark(record).id)
    }

    fn records_after(&self, partition: i32, offset: i64) -> Result<LaterRecords> {
        let mut later = LaterRecords {
            partition,
            hasher: RandomState::new(),
            keys: HashMap::new(),
            truncation: None,
            snapshot: 0,
        };
        let mut ranges = self.client.offsets(&self.table.topic)?.ranges.into_iter();
        let Some(range) = ranges.find(|it| it.partition.partition.get() == partition) else {
            return Ok(later);
        };

        let schemas = self.client.context.schemas();
        let decoder = RecordDecoder::new(&self.table, &[], schemas)?;
        let start = range.start.max(offset + 1);
        let end = range.end.min(start + OFFSETS_MAX);
        self.client.read(OffsetRange { start, end, ..range }, |records| {
            self.load_schemas(&records)?;
            for (_, record) in &records {
                let offset = record.offset.get();
                if self.table.follows_snapshots() {
                    later.snapshot = later.snapshot.max(snapshot_mark(record).id);
                }
                let is_partial = self.table.is_debezium
                    && record.value.as_deref().is_some_and(may_have_unchanged_binary);
                if let Some(key) = decoder.key(record).filter(|_| !is_partial) {
                    later.keys.insert(later.hasher.hash_one(&*key), offset);
                } else if is_truncation(&self.table, schemas, record) {
                    later.truncation = Some(offset);
                }
            }
            Ok(())
        })?;
        Ok(later)
    }
}
