//! Turns the records of each key into changes of its latest row.

use keld_client::partition_for_key;
use keld_sql_engine::decode::{fill_unchanged, has_unchanged};
use keld_streams::{Context, ProcessError, Processor, Record};

use super::key_versions::{Version, Versions};
use super::look_ahead::Unusable;
use super::source::TopicSource;
use crate::changes::Change;

/// The state key of the last `TRUNCATE` of each partition, and the start of the record keys that
/// carry one. `_key` shows a key with NUL in Base64, so no row has this key.
pub(crate) const TRUNCATION_KEY: &str = "\0truncate";

/// The same for the end of a repeated snapshot.
pub(crate) const SNAPSHOT_KEY: &str = "\0snapshot";

/// The processor of `latest()`. Its rows are JSON objects.
pub(crate) struct Latest {
    /// Whether a key is in one partition only, so that its deletion need not be remembered.
    pub(crate) forgets_deletions: bool,
    /// Whether rows can have Debezium's placeholder for a value that an update left unchanged.
    pub(crate) is_debezium: bool,
    pub(crate) follows_snapshots: bool,
    pub(crate) source: TopicSource,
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
