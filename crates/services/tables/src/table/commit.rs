//! Computes the next version of a table.
//!
//! A snapshot's summary lists the files that it replaced. They are deleted when that snapshot
//! expires, so readers of older snapshots find them until then.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::metadata::{Metadata, MetadataLogEntry, Snapshot};
use super::rollback::Rollback;
use super::snapshot_expiry::REPLACED;
use super::{MANIFEST_PREFIX, Table};
use crate::data_file::{Content, DataFile, relative_path};
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::manifest::{self, Manifest, ManifestDraft, SnapshotNumbers};
use crate::partition::PartitionSpec;
use crate::source_snapshot::SOURCE_SNAPSHOT;

/// A commit adds its files to an existing Keld-written manifest only while that manifest has fewer
/// entries than this.
const FILES_MAX: usize = 200;

/// The changes that one commit makes to a table.
#[derive(Clone, Debug)]
pub struct TableChange {
    /// The version of the Iceberg table on which this change is based.
    pub base: Arc<Table>,
    /// The schema after the commit.
    pub schema: Schema,
    /// The new data files and delete files.
    pub added: Vec<DataFile>,
    /// The locations of the files that the commit removes.
    pub removed: BTreeSet<String>,
    /// The Iceberg table properties to set. The commit conflicts if another writer has changed one
    /// of them since the table version `base`.
    pub properties: BTreeMap<String, String>,
    /// The isolation level for concurrent commits. At any level, a commit after `base`
    /// conflicts if it touched the same files or table properties.
    pub isolation: Isolation,
    /// Whether the commit only rewrites files, as a compaction does, and neither adds nor deletes
    /// rows.
    pub is_rewrite: bool,
    /// The default partition spec after the commit.
    pub(crate) spec: PartitionSpec,
    /// The data files that new delete files refer to.
    pub(crate) referenced: BTreeSet<String>,
    /// Further table properties that this change depends on. A concurrent commit that changed one
    /// of them is a conflict.
    pub(crate) watched: Vec<String>,
}

/// The kinds of concurrent commits that conflict with a change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Isolation {
    /// Only a concurrent commit to the same files or table properties conflicts.
    Files,
    /// A concurrent commit that adds delete files also conflicts, because they may refer to rows
    /// that this change moves to other files.
    NoNewDeletes,
    /// The strictest level: the change conflicts with any concurrent commit that adds a snapshot to
    /// the table.
    SameSnapshot,
}

/// The current time, random bits and snapshot retention with which a commit is prepared.
#[derive(Clone, Copy, Debug)]
pub struct CommitContext {
    /// The current time in milliseconds since the epoch.
    pub now_ms: i64,
    /// Random bits for the snapshot id and, in the first commit, the table UUID.
    pub random: u128,
    /// How long a snapshot is retained after a newer one has replaced it, in milliseconds, if the
    /// user has chosen that.
    pub history_ms: Option<i64>,
}

/// A prepared commit. The caller writes `files`, and then publishes `table`.
#[derive(Debug)]
pub struct Commit {
    /// The locations and contents of the new manifests and manifest list.
    pub files: Vec<(String, Vec<u8>)>,
    /// The locations of the files to delete once the commit has succeeded.
    pub expired: Vec<String>,
    /// The table after the commit.
    pub table: Table,
}

/// The reason why a commit cannot be prepared.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommitError {
    /// A concurrent commit changed something that this commit depends on.
    #[error("another writer has changed the table")]
    Conflict,
    /// The table's metadata cannot be read or encoded.
    #[error(transparent)]
    Failed(#[from] TableError),
}

/// The manifests of the snapshot that a commit creates.
#[derive(Default)]
struct Manifests {
    all: Vec<Manifest>,
    /// The locations and contents of the manifest files that the commit must write.
    new: Vec<(String, Vec<u8>)>,
    /// The locations of the previous manifests that the new snapshot no longer lists.
    replaced: Vec<String>,
}

impl TableChange {
    /// Starts an empty change on top of the table version `base`. Fails if Keld does not support
    /// the table's partition spec.
    pub fn new(base: &Arc<Table>) -> Result<Self, TableError> {
        Ok(Self {
            base: Arc::clone(base),
            schema: base.schema.clone(),
            added: Vec::new(),
            removed: BTreeSet::new(),
            properties: BTreeMap::new(),
            isolation: Isolation::Files,
            is_rewrite: false,
            spec: base.spec(base.default_spec_id())?,
            referenced: BTreeSet::new(),
            watched: Vec::new(),
        })
    }

    /// Removes all rows. `base` must have all its manifests.
    pub fn truncate(&mut self) {
        self.removed.extend(self.base.all_files().map(|file| file.path.clone()));
        self.isolation = Isolation::SameSnapshot;
    }

    /// Extends this change with `later`, which is based on its result. Returns the new files of this
    /// change that `later` removes, to which no version of the table will refer.
    pub fn absorb(&mut self, mut later: Self) -> Vec<DataFile> {
        for file in &self.added {
            later.referenced.remove(&file.path);
        }
        let unused = self.added.extract_if(.., |file| later.removed.remove(&file.path)).collect();

        self.schema = later.schema;
        self.spec = later.spec;
        self.added.extend(later.added);
        self.removed.extend(later.removed);
        self.referenced.extend(later.referenced);
        self.properties.extend(later.properties);
        self.isolation = self.isolation.max(later.isolation);
        self.watched.retain(|name| !later.watched.contains(name));
        self.watched.extend(later.watched);
        unused
    }

    fn conflicts_with(&self, table: &Table) -> bool {
        let base = &*self.base;
        let live: BTreeSet<&str> = table.all_files().map(|file| &*file.path).collect();
        let mut properties = self.properties.keys().chain(&self.watched);
        let is_isolated = match self.isolation {
            Isolation::Files => true,
            Isolation::NoNewDeletes => {
                let is_known =
                    |it: &Manifest| base.manifests.iter().any(|old| old.path() == it.path());
                table.manifests.iter().filter(|it| it.is_deletes()).all(is_known)
            }
            Isolation::SameSnapshot => table.list_path() == base.list_path(),
        };
        !is_isolated
            || table.rollback != base.rollback
            || !table.is_same_table(base)
            || table.schema != base.schema
            || table.default_spec_id() != base.default_spec_id()
            || table.document.partition_specs != base.document.partition_specs
            || properties.any(|name| table.property(name) != base.property(name))
            || self.removed.iter().chain(&self.referenced).any(|path| !live.contains(&**path))
    }
}

impl Table {
    /// The content of the metadata file.
    pub fn metadata(&self) -> Vec<u8> {
        serde_json::to_vec(&self.document).expect("all map keys are strings")
    }

    /// Returns the next version of the table's metadata, with `schema` as its schema and the same
    /// snapshots.
    fn successor(&self, schema: &Schema, context: CommitContext) -> Self {
        let mut next = self.clone();
        let document = &mut next.document;
        if !document.has_commits() {
            *document = Metadata::first(&self.location, context.random);
        }
        let timestamp_ms = document.last_updated_ms;
        document.last_updated_ms = context.now_ms.max(timestamp_ms);
        if let Some(version @ 1..) = self.version {
            let metadata_file = format!("{}/{}", self.location, Self::path_of(version));
            document.metadata_log.push(MetadataLogEntry { timestamp_ms, metadata_file });
        }
        // After a rollback, `self.schema` may differ from the stored one.
        if *schema != self.schema || matches!(self.rollback, Rollback::Restored(_)) {
            document.set_schema(&self.schema, schema);
            document.migrate_sort_order(&self.schema, schema);
        }
        (next.version, next.schema) = (self.version.map(|version| version + 1), schema.clone());
        next
    }

    /// Prepares a commit that changes only the schema.
    pub fn with_schema(&self, schema: &Schema, context: CommitContext) -> Commit {
        Commit { files: Vec::new(), expired: Vec::new(), table: self.successor(schema, context) }
    }

    /// Prepares the commit that applies `change` to this version.
    pub fn next(
        &self,
        change: &TableChange,
        context: CommitContext,
    ) -> Result<Commit, CommitError> {
        if change.conflicts_with(self) {
            return Err(CommitError::Conflict);
        }
        // Any other commit would hide that rows are missing.
        if self.rollback == Rollback::Unknown && !change.properties.contains_key(SOURCE_SNAPSHOT) {
            let reason = format!("{} was rolled back to unknown offsets", self.location);
            return Err(TableError::Unsupported(reason).into());
        }

        let mut table = self.successor(&change.schema, context);
        table.document.set_spec(&change.spec);
        let numbers = SnapshotNumbers {
            // Snapshot ids must be positive.
            id: i64::try_from(context.random >> 66).unwrap_or_default() + 1,
            sequence: table.document.last_sequence_number + 1,
        };
        let SnapshotNumbers { id, sequence } = numbers;
        let Manifests { all, new: mut files, replaced } = table.next_manifests(change, numbers)?;
        let list_path = format!("{}/metadata/{id}-list.avro", self.location);
        let state = table.note_commit(numbers, &change.properties);
        let list = manifest::write_list(&all, numbers, &state).map_err(|it| self.corrupt(it))?;
        files.push((list_path.clone(), list));
        table.manifests = all;

        let now_ms = table.document.last_updated_ms;
        let snapshot = Snapshot {
            snapshot_id: id,
            parent_snapshot_id: self.snapshot().map(|parent| parent.snapshot_id),
            sequence_number: sequence,
            timestamp_ms: now_ms,
            summary: Some(self.summary(change, &replaced)),
            manifest_list: Some(list_path),
            schema_id: Some(table.document.current_schema_id),
            other: Map::new(),
        };
        table.document.add_snapshot(snapshot);
        let expired = table.expire(now_ms, context.history_ms);
        Ok(Commit { files, expired, table })
    }

    pub(super) fn corrupt(&self, reason: String) -> TableError {
        TableError::Corrupt(format!("{}: {reason}", self.location))
    }

    fn next_manifests(
        &self,
        change: &TableChange,
        numbers: SnapshotNumbers,
    ) -> Result<Manifests, TableError> {
        let mut merged: BTreeMap<(i64, bool), ManifestDraft> = BTreeMap::new();
        for file in &change.added {
            let (spec_id, is_deletes) = (file.partition.spec_id, file.content != Content::Data);
            let draft = match merged.entry((spec_id, is_deletes)) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let schema = json!(self.document.current_schema());
                    entry.insert(ManifestDraft::new(&schema, &self.spec(spec_id)?, is_deletes))
                }
            };
            draft.add(file, numbers);
        }
        let (mut manifests, mut drafts) = (Manifests::default(), Vec::new());
        for manifest in &self.manifests {
            let is_open = self.is_own(manifest)
                && manifest.loaded.is_some()
                && manifest.files().len() < FILES_MAX;
            let target =
                merged.get_mut(&(manifest.spec_id(), manifest.is_deletes())).filter(|_| is_open);
            let loses_files = manifest.files().iter().any(|it| change.removed.contains(&it.path));
            if target.is_none() && !loses_files && !manifest.is_empty() {
                manifests.all.push(manifest.clone());
                continue;
            }
            manifests.replaced.push(manifest.path().to_owned());
            if !manifest.is_empty() {
                let copy =
                    manifest.copy(&change.removed, numbers.id).map_err(|it| self.corrupt(it))?;
                drafts.extend(match target {
                    Some(target) => target.merge(copy),
                    None => Some(copy),
                });
            }
        }
        for (index, draft) in drafts.into_iter().chain(merged.into_values()).enumerate() {
            let path = format!("{}/{MANIFEST_PREFIX}{}-{index}.avro", self.location, numbers.id);
            let (manifest, bytes) = draft.write(&path, numbers).map_err(|it| self.corrupt(it))?;
            manifests.all.push(manifest);
            manifests.new.push((path, bytes));
        }
        Ok(manifests)
    }

    fn summary(
        &self,
        change: &TableChange,
        replaced_manifests: &[String],
    ) -> BTreeMap<String, String> {
        let added: Vec<&DataFile> = change.added.iter().collect();
        let removed: Vec<&DataFile> =
            self.all_files().filter(|file| change.removed.contains(&file.path)).collect();
        let is_append = removed.is_empty() && added.iter().all(|it| it.content == Content::Data);
        let operation = match (change.is_rewrite, is_append) {
            (true, _) => "replace",
            (false, true) => "append",
            (false, false) => "overwrite",
        };
        let mut summary = BTreeMap::new();
        summary.insert("operation".to_owned(), operation.to_owned());
        type Measure = fn(&DataFile) -> i64;
        let counters: [(&str, &str, Measure); 6] = [
            ("data-files", "deleted", |it| (it.content == Content::Data).into()),
            ("records", "deleted", |it| it.rows * i64::from(it.content == Content::Data)),
            ("files-size", "removed", |it| it.bytes),
            ("delete-files", "removed", |it| (it.content != Content::Data).into()),
            ("position-deletes", "removed", |it| {
                it.rows * i64::from(it.content == Content::PositionDeletes)
            }),
            ("equality-deletes", "removed", |_| 0),
        ];
        for (name, verb, measure) in counters {
            let sum = |files: &[&DataFile]| files.iter().map(|file| measure(file)).sum::<i64>();
            let (more, fewer, total) = (sum(&added), sum(&removed), format!("total-{name}"));
            // A total that the parent lacks is unknown.
            let before = self
                .snapshot()
                .map_or(Some(0), |parent| parent.summary_value(&total)?.parse::<i64>().ok());
            let numbers = [
                (format!("added-{name}"), Some(more).filter(|it| *it > 0)),
                (format!("{verb}-{name}"), Some(fewer).filter(|it| *it > 0)),
                (total, before.map(|before| before + more - fewer)),
            ];
            for (name, number) in numbers {
                summary.extend(number.map(|number| (name, number.to_string())));
            }
        }
        let replaced = replaced_manifests.iter().chain(&change.removed);
        let replaced: Value =
            replaced.filter_map(|path| relative_path(&self.location, path)).collect();
        summary.insert(REPLACED.to_owned(), replaced.to_string());
        summary
    }
}
