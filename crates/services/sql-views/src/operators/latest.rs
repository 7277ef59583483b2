//! Turns the records of each key into changes of its latest row.

use keld_sql_engine::decode::fill_unchanged;
use keld_streams::{Context, Json, ProcessError, Processor, Record};
use serde::{Deserialize, Serialize};

use crate::changes::Change;

/// A record of one key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Version<T> {
    pub(crate) partition: i32,
    pub(crate) timestamp: i64,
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
}

impl Json for Version<String> {}
impl Json for Versions<String> {}

impl<T> Default for Versions<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Versions<T> {
    pub(crate) fn current(&self) -> Option<&T> {
        self.0.iter().max_by_key(|version| (version.timestamp, version.partition))?.row.as_ref()
    }

    pub(crate) fn update(&mut self, version: Version<T>) {
        self.0.retain(|known| known.partition != version.partition);
        self.0.push(version);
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
        let mut versions = context.get(key)?.unwrap_or_default();
        let before = versions.current().cloned();
        let mut version = value.clone();
        if self.is_debezium
            && let (Some(row), Some(before)) = (&mut version.row, &before)
            && let Some(filled) = fill_unchanged(row.as_bytes(), before.as_bytes())
        {
            *row = String::from_utf8_lossy(&filled).into_owned();
        }
        versions.update(version);
        let after = versions.current().cloned();
        match after {
            None if self.forgets_deletions => context.remove(key)?,
            _ => context.put(key, &versions)?,
        }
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
