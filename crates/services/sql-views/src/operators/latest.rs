//! Turns the records of each key into changes of its latest row.

use keld_client::partition_for_key;
use keld_record::Record as TopicRecord;
use keld_sql_engine::change_events::{SnapshotMark, lsn, snapshot_mark};
use keld_sql_engine::decode::{fill_unchanged, has_unchanged};
use keld_sql_engine::table::TableSpec;
use keld_streams::{Context, Json, ProcessError, Processor, Record};
use serde::{Deserialize, Serialize};

use super::look_ahead::Unusable;
use super::source::TopicSource;
use crate::changes::Change;

/// The state key of the last `TRUNCATE` of each partition, and the start of the record keys that
/// carry one. `_key` shows a key with NUL in Base64, so no row has this key.
pub(crate) const TRUNCATION_KEY: &str = "\0truncate";

/// The same for the end of a repeated snapshot.
pub(crate) const SNAPSHOT_KEY: &str = "\0snapshot";

/// A record of one key, or a `TRUNCATE` event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Version<T> {
    pub(crate) partition: i32,
    pub(crate) timestamp: i64,
    /// Orders change events that have the same timestamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lsn: Option<u64>,
    /// The ID of the snapshot that the record belongs to or follows. Old state has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<i64>,
    /// Whether the row has the placeholder's text as a value, so that it must not be filled in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_literal: bool,
    /// The record's offset, if its row may have a placeholder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<i64>,
    /// `None` if the record deletes the key.
    pub(crate) row: Option<T>,
}

/// The newest record of a key in each partition that has one. Keeping all of them makes the result
/// independent of the order in which partitions are read, and equal to that of `latest()`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Versions<T>(Vec<Version<T>>);

/// The processor of `latest()`. Its rows are JSON objects.
pub(crate) struct Latest {
    /// Whether a key is in one partition only, so that its deletion need not be remembered.
    pub(crate) forgets_deletions: bool,
    /// Whether rows can have Debezium's placeholder for a value that an update left unchanged.
    pub(crate) is_debezium: bool,
    pub(crate) follows_snapshots: bool,
    pub(crate) source: TopicSource,
}

impl Json for Version<String> {}
impl Json for Versions<String> {}

impl<T> Default for Versions<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Version<T> {
    /// The version of `record`, without its row.
    pub(crate) fn of(table: &TableSpec, partition: i32, record: &TopicRecord) -> Self {
        let snapshot = Some(snapshot_mark(record).id).filter(|id| *id > 0 || table.is_debezium);
        Self {
            partition,
            timestamp: record.timestamp,
            lsn: lsn(table, record),
            snapshot,
            is_literal: false,
            offset: None,
            row: None,
        }
    }

    /// The event that ends the snapshot `id`.
    pub(crate) fn snapshot_end(id: i64) -> Self {
        Self {
            partition: -1,
            timestamp: id,
            lsn: None,
            snapshot: Some(id),
            is_literal: false,
            offset: None,
            row: None,
        }
    }

    fn is_replaced_by(&self, snapshot: i64) -> bool {
        match self.snapshot {
            Some(id) => SnapshotMark { id, ..SnapshotMark::default() }
                .is_replaced_by(snapshot, self.timestamp),
            // A row from the snapshot's first millisecond may belong to it.
            None => snapshot > 0 && self.timestamp < snapshot,
        }
    }

    fn order(&self) -> (i64, Option<u64>) {
        (self.timestamp, self.lsn)
    }
}

/// One record key for each partition of a repartition topic, so that every task gets an event.
pub(crate) fn broadcast_keys(prefix: &str, partitions: i32) -> Vec<String> {
    let mut keys = std::collections::BTreeMap::new();
    let mut number = 0_u64;
    while keys.len() < usize::try_from(partitions).unwrap_or(0) {
        let key = format!("{prefix}{number}");
        keys.entry(partition_for_key(key.as_bytes(), partitions)).or_insert(key);
        number += 1;
    }
    keys.into_values().collect()
}

impl<T> Versions<T> {
    pub(crate) fn current(&self) -> Option<&T> {
        self.0.iter().max_by_key(|version| (version.timestamp, version.partition))?.row.as_ref()
    }

    pub(crate) fn map<U>(self, convert: impl Fn(T) -> U) -> Versions<U> {
        let versions = self.0.into_iter().map(
            |Version { partition, timestamp, lsn, snapshot, is_literal, offset, row }| Version {
                partition,
                timestamp,
                lsn,
                snapshot,
                is_literal,
                offset,
                row: row.map(&convert),
            },
        );
        Versions(versions.collect())
    }

    pub(crate) fn update(&mut self, version: Version<T>) {
        self.0.retain(|known| known.partition != version.partition);
        self.0.push(version);
    }

    /// Removes the records that came before `truncation`, which has just been read. Returns whether
    /// there were any.
    pub(crate) fn truncate(&mut self, truncation: &Version<T>) -> bool {
        let count = self.0.len();
        self.0
            .retain(|it| it.partition != truncation.partition && it.order() >= truncation.order());
        self.0.len() < count
    }

    /// Removes the records that the complete `snapshot` replaces. Returns whether there were any.
    pub(crate) fn drop_replaced(&mut self, snapshot: i64) -> bool {
        let count = self.0.len();
        self.0.retain(|it| !it.is_replaced_by(snapshot));
        self.0.len() < count
    }

    /// Adds `truncation` to a list of `TRUNCATE` events.
    pub(crate) fn add_truncation(&mut self, truncation: Version<T>) {
        let is_newer = |it: &Version<T>| {
            it.partition == truncation.partition && it.order() > truncation.order()
        };
        if !self.0.iter().any(is_newer) {
            self.update(truncation);
        }
    }

    /// Like [`update`](Self::update), but another partition's event in `truncations` may already
    /// have deleted the record.
    pub(crate) fn update_after(&mut self, truncations: &Self, version: Version<T>) {
        let deletes =
            |it: &Version<T>| it.partition != version.partition && it.order() > version.order();
        if truncations.0.iter().any(deletes) {
            self.0.retain(|known| known.partition != version.partition);
        } else {
            self.update(version);
        }
    }
}

impl Latest {
    fn truncate(
        mut truncations: Versions<String>,
        truncation: &Version<String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        truncations.add_truncation(truncation.clone());
        context.put(&TRUNCATION_KEY.to_owned(), &truncations)?;
        Self::remove_rows(|versions| versions.truncate(truncation), truncation.timestamp, context)
    }

    /// The ID of the newest complete snapshot, or 0.
    fn snapshot(&self, context: &mut Context<'_, Self>) -> Result<i64, ProcessError> {
        if !self.follows_snapshots {
            return Ok(0);
        }
        let stored = context.get(&SNAPSHOT_KEY.to_owned())?;
        Ok(stored.and_then(|ends| ends.0.first()?.snapshot).unwrap_or(0))
    }

    /// Applies `remove`, which returns whether it has changed them, to the versions of every key.
    fn remove_rows(
        remove: impl Fn(&mut Versions<String>) -> bool,
        timestamp: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        for (key, mut versions) in context.all()? {
            let before = versions.current().cloned();
            if key == TRUNCATION_KEY || key == SNAPSHOT_KEY || !remove(&mut versions) {
                continue;
            }
            if versions.0.is_empty() {
                context.remove(&key)?;
            } else {
                context.put(&key, &versions)?;
            }
            Self::emit(&key, [before, versions.current().cloned()], timestamp, context)?;
        }
        Ok(())
    }

    fn emit(
        key: &str,
        [before, after]: [Option<String>; 2],
        timestamp: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        if before == after {
            return Ok(());
        }
        let id = bytes::Bytes::from(serde_json::to_vec(key).map_err(ProcessError::new)?);
        for (weight, row) in [(-1, before), (1, after)] {
            if let Some(row) = row {
                let change = Change { weight, id: id.clone(), row: row.into() };
                context.forward(Record { key: &(), value: &change, timestamp })?;
            }
        }
        Ok(())
    }
}

impl Processor for Latest {
    type Key = String;
    type Value = Version<String>;
    type StateKey = String;
    type StateValue = Versions<String>;
    type OutKey = ();
    type OutValue = Change;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, String, Version<String>>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let truncations = match self.is_debezium {
            true => context.get(&TRUNCATION_KEY.to_owned())?.unwrap_or_default(),
            false => Versions::default(),
        };
        if self.is_debezium && key.starts_with(TRUNCATION_KEY) {
            return Self::truncate(truncations, value, context);
        }

        let snapshot = self.snapshot(context)?;
        if key.starts_with(SNAPSHOT_KEY) {
            let Some(id) = value.snapshot.filter(|id| *id > snapshot) else { return Ok(()) };
            context.put(&SNAPSHOT_KEY.to_owned(), &Versions(vec![value.clone()]))?;
            return Self::remove_rows(|versions| versions.drop_replaced(id), timestamp, context);
        }

        let mut versions = context.get(key)?.unwrap_or_default();
        let before = versions.current().cloned();
        let mut version = Version { offset: None, ..value.clone() };
        if let Some(row) = &mut version.row
            && self.is_debezium
            && !value.is_literal
            && has_unchanged(row.as_bytes(), |_| true)
        {
            if let Some(filled) =
                before.as_ref().and_then(|it| fill_unchanged(row.as_bytes(), it.as_bytes()))
            {
                *row = String::from_utf8_lossy(&filled).into_owned();
            }
            if has_unchanged(row.as_bytes(), |_| true) {
                let record = Unusable {
                    key: Some(key),
                    partition: value.partition,
                    offset: value.offset.unwrap_or(0),
                    snapshot: value.snapshot.unwrap_or(0),
                };
                return self.source.leave_out_unchanged(&record).map_err(ProcessError::new);
            }
        }
        versions.update_after(&truncations, version);
        versions.drop_replaced(snapshot);
        let after = versions.current().cloned();
        match after {
            None if self.forgets_deletions => context.remove(key)?,
            _ => context.put(key, &versions)?,
        }
        Self::emit(key, [before, after], timestamp, context)
    }
}
