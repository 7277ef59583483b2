//! Makes the pipes' offsets follow the table's current snapshot after a rollback.
//!
//! A rollback keeps the table properties. So each commit also writes those that describe its rows
//! into the header of its manifest list, and names its snapshot in the property [`LAST_COMMIT`].

use std::collections::BTreeMap;

use serde_json::Value;

use super::metadata::Snapshot;
use super::snapshot_expiry::REPLACED;
use super::{TRUNCATED, Table};
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::manifest;
use crate::source_snapshot::{SOURCE_SNAPSHOT, SourceSnapshot};

/// The table property with Keld's last commit: `SNAPSHOT_ID SEQUENCE FIRST_SEQUENCE`. The third
/// number is that of Keld's first commit, or 0 if it is unknown. Other text accepts a rollback.
pub const LAST_COMMIT: &str = "keld.commit";

/// The table property in which release 0.5 noted that an upsert table differs from its source.
pub const DEFECTS: &str = "keld.defects";

/// Whether another engine has undone Keld's last commit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Rollback {
    #[default]
    None,
    /// The properties that describe the rows of the current snapshot. The next commit stores them.
    Restored(BTreeMap<String, String>),
    /// It is unknown which records the current snapshot has.
    Unknown,
}

/// The reason why a table is known to lack changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// It was rolled back to a snapshot whose offsets are unknown.
    RolledBack,
    /// The property [`DEFECTS`] says so.
    Noted,
}

/// Whether a property is a pipe's offset, `keld.PIPE.PARTITION`.
fn is_offset(name: &str) -> bool {
    let rest = name.strip_prefix("keld.").and_then(|rest| rest.rsplit_once('.'));
    rest.is_some_and(|(_, partition)| partition.parse::<u32>().is_ok())
}

fn describes_rows(name: &str) -> bool {
    is_offset(name) || [TRUNCATED, SOURCE_SNAPSHOT, DEFECTS].contains(&name)
}

fn is_own(snapshot: &Snapshot) -> bool {
    snapshot.summary_value(REPLACED).is_some()
}

impl Table {
    /// The ID of the newest repeated snapshot of the source that the table has begun, or 0.
    pub fn source_snapshot(&self) -> i64 {
        self.property(SOURCE_SNAPSHOT).and_then(SourceSnapshot::parse).unwrap_or_default().id
    }

    /// The names of the properties with the offsets of one pipe, which are `prefix` and a number.
    pub fn offset_properties<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let names = self.document.properties.keys().map(String::as_str);
        names.filter(move |it| it.strip_prefix(prefix).is_some_and(|it| it.parse::<u32>().is_ok()))
    }

    /// Whether another engine has undone Keld's last commit.
    pub fn is_rolled_back(&self) -> bool {
        self.rollback != Rollback::None
    }

    /// The table's defect, and the ID of the source's snapshot after which the next one ends it.
    pub fn defect(&self) -> Option<(Defect, i64)> {
        if self.rollback == Rollback::Unknown {
            return Some((Defect::RolledBack, self.source_snapshot()));
        }

        let noted: BTreeMap<String, Value> = serde_json::from_str(self.property(DEFECTS)?).ok()?;
        let snapshot = noted.get("snapshot").and_then(Value::as_i64).unwrap_or_default();
        let mut flags = noted.iter().filter(|(name, _)| *name != "snapshot");
        let is_set = flags.any(|(_, value)| *value == true || value.as_u64() > Some(0));
        (is_set && self.source_snapshot() <= snapshot).then_some((Defect::Noted, snapshot))
    }

    /// The manifest list that [`Self::follow_rollback`] needs, if the table was rolled back.
    pub fn rollback_list(&self) -> Option<&str> {
        self.restored_commit()?.manifest_list.as_deref()
    }

    /// Takes the offsets and the replaced columns back to those of the current snapshot. `list` is
    /// the content of [`Self::rollback_list`].
    pub fn follow_rollback(&mut self, list: &[u8]) -> Result<(), TableError> {
        let state = manifest::read_state(list).map_err(|reason| self.corrupt(reason))?;
        let schema = self.restored_commit().and_then(|it| self.schema_for(it));
        if let Some((state, schema)) = state.zip(schema) {
            self.rollback = self.restored(state);
            self.schema = schema;
        }
        Ok(())
    }

    pub(super) fn detect_rollback(&self) -> Rollback {
        let Some((id, sequence)) = self.last_commit() else { return Rollback::None };
        let first = self.recorded_commit().map_or(0, |[_, _, first]| first);

        match self.ancestors().find(|it| it.sequence_number <= sequence) {
            Some(base) if base.snapshot_id == id => Rollback::None,
            Some(base) if base.sequence_number < first => self.restored(BTreeMap::new()),
            Some(_) => Rollback::Unknown,
            None => match self.ancestors().last() {
                None => self.restored(BTreeMap::new()),
                // Older snapshots have expired, but this one must be the child of the last commit.
                Some(oldest)
                    if oldest.sequence_number == sequence + 1
                        && oldest.parent_snapshot_id.is_some_and(|parent| parent != id) =>
                {
                    Rollback::Unknown
                }
                Some(_) => Rollback::None,
            },
        }
    }

    /// Stores `properties` for the commit of `snapshot`, which ends a rollback. Returns those that
    /// its manifest list must have.
    pub(super) fn note_commit(
        &mut self,
        snapshot: manifest::SnapshotNumbers,
        properties: &BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        let first = match self.recorded_commit() {
            Some([_, _, first]) => first,
            None if self.document.properties.keys().any(|name| is_offset(name)) => 0,
            None => snapshot.sequence,
        };

        let stored = &mut self.document.properties;
        if let Rollback::Restored(state) = std::mem::take(&mut self.rollback) {
            stored.extend(state);
        }
        stored.extend(properties.clone());
        stored.insert(LAST_COMMIT.into(), format!("{} {} {first}", snapshot.id, snapshot.sequence));

        let mut state = stored.clone();
        state.retain(|name, _| describes_rows(name));
        state
    }

    fn recorded_commit(&self) -> Option<[i64; 3]> {
        let numbers = self.property(LAST_COMMIT)?.split(' ').map(|number| number.parse().ok());
        numbers.collect::<Option<Vec<i64>>>()?.try_into().ok()
    }

    /// The snapshot ID and the sequence number of Keld's last commit. Release 0.5 did not record it.
    fn last_commit(&self) -> Option<(i64, i64)> {
        let recorded = self.recorded_commit().map(|[id, sequence, _]| (id, sequence));
        if recorded.is_none() && self.property(LAST_COMMIT).is_some() {
            return None;
        }

        let mut snapshots = self.document.snapshots.iter();
        let retained =
            snapshots.rfind(|it| is_own(it) && it.summary_value("operation") != Some("replace"));
        let retained = retained.map(|it| (it.snapshot_id, it.sequence_number));
        recorded.into_iter().chain(retained).max_by_key(|(_, sequence)| *sequence)
    }

    /// The current snapshot and its retained ancestors, newest first.
    fn ancestors(&self) -> impl Iterator<Item = &Snapshot> {
        let mut wanted = self.document.current_snapshot_id;
        self.document.snapshots.iter().rev().filter(move |snapshot| {
            let is_wanted = wanted == Some(snapshot.snapshot_id);
            if is_wanted {
                wanted = snapshot.parent_snapshot_id;
            }
            is_wanted
        })
    }

    /// Keld's newest commit that a rollback has not undone.
    fn restored_commit(&self) -> Option<&Snapshot> {
        self.ancestors().filter(|_| self.rollback == Rollback::Unknown).find(|it| is_own(it))
    }

    /// Completes `state` with the initial values of the properties that later commits have added.
    fn restored(&self, mut state: BTreeMap<String, String>) -> Rollback {
        for (name, value) in self.document.properties.iter().filter(|it| describes_rows(it.0)) {
            let topic = value.split_once(' ').filter(|_| is_offset(name));
            let initial = || topic.map(|(id, _)| format!("{id} 0")).unwrap_or_default();
            state.entry(name.clone()).or_insert_with(initial);
        }
        Rollback::Restored(state)
    }

    /// The current schema with the columns of `snapshot` that were replaced later, because its files
    /// lack the new ones. `None` if a partition spec refers to such a column.
    fn schema_for(&self, snapshot: &Snapshot) -> Option<Schema> {
        let mut schema = self.schema.clone();
        let mut schemas = self.document.schemas.iter();
        let Some(earlier) = schemas.find(|it| Some(it.schema_id) == snapshot.schema_id) else {
            return Some(schema);
        };
        let earlier = Schema::of_fields(&earlier.fields, 0).ok()?;

        let sources = self.partition_source_ids();
        for field in &mut schema.fields {
            let Some(old) = earlier.find(&field.name).filter(|old| old.id != field.id) else {
                continue;
            };
            if self.schema.has_id(old.id) || sources.contains(&field.id) {
                return None;
            }
            *field = old.clone();
        }
        Some(schema)
    }
}
