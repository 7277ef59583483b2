//! The metadata of an Iceberg table, and the computation of its next version.
//!
//! | file | content |
//! |---|---|
//! | `metadata/version-hint.text` | the current version for readers; may be stale |
//! | `metadata/vN.metadata.json` | schemas, properties and snapshots of version N |
//! | `metadata/ID-list.avro` | the manifest list of a snapshot |
//! | `metadata/keld-ID.avro` | a manifest: data files with their column bounds |
//! | `data/PARTITION-FIRST-NEXT-TOKEN.parquet` | an offset range of one partition |
//!
//! Each partition's next offset is a table property. It is committed atomically with the files, so
//! no record is duplicated or skipped.
//!
//! A snapshot's summary lists the files that it replaced. They are deleted when that snapshot
//! expires, so readers of older snapshots find them until then.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::column::Columns;
use crate::compaction::compaction_candidates;
use crate::data_file::DataFile;
use crate::error::TableError;
use crate::manifest::{self, EntryStatus, Manifest, ManifestEntry};

/// The limit on the entries of an Iceberg manifest that Keld extends. New data files are added to
/// the table's last manifest while it has fewer entries than this.
const FILES_MAX: usize = 500;

/// How many of an Iceberg table's newest manifests are loaded. The data files in older manifests
/// are too large to compact.
const LOADED_MANIFESTS_MAX: usize = 10;

/// The key in an Iceberg snapshot's summary whose value lists the files that the snapshot replaced.
const REPLACED: &str = "keld.replaced";

/// The file name prefix of manifests that Keld writes.
const MANIFEST_PREFIX: &str = "keld-";

/// One version of an Iceberg table.
#[derive(Clone, PartialEq, Debug)]
pub struct Table {
    /// The table's absolute location, as query engines address it.
    location: String,
    version: u64,
    document: Value,
    manifests: Vec<Manifest>,
}

/// The changes that one Iceberg commit makes to a table: an append or a compaction.
#[derive(Clone, Debug)]
pub struct TableChange<'a> {
    /// The new data files.
    pub added: &'a [DataFile],
    /// The paths of the data files that this commit removes, because it has merged them into new
    /// files.
    pub merged: &'a BTreeSet<String>,
    /// All columns of the table after this commit, including new ones.
    pub columns: &'a Columns,
    /// Table properties to set.
    pub properties: BTreeMap<String, String>,
}

/// The current time, random bits and snapshot retention with which an Iceberg commit is prepared.
#[derive(Clone, Copy, Debug)]
pub struct CommitContext {
    /// The current time in milliseconds since the epoch.
    pub now_ms: i64,
    /// Random bits for the snapshot id and, in the first commit, the table UUID.
    pub random: u128,
    /// How long an Iceberg snapshot is retained after a newer one has replaced it, in milliseconds.
    pub history_ms: i64,
}

/// A prepared Iceberg commit. To apply it, the caller writes `files` and then creates the file
/// `metadata`, which must fail if that file already exists.
#[derive(Debug)]
pub struct Commit {
    /// Paths and contents of the new manifest and manifest list.
    pub files: Vec<(String, Vec<u8>)>,
    /// Path and content of the new metadata file, which must not exist yet.
    pub metadata: (String, Vec<u8>),
    /// Files to delete once the commit has succeeded.
    pub expired: Vec<String>,
    /// The table after the commit.
    pub table: Table,
}

/// The reason why a commit cannot be prepared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommitError {
    /// A concurrent Iceberg commit changed the columns or data files that this commit depends on.
    Conflict,
    /// The metadata cannot be encoded, for the given reason.
    Failed(String),
}

/// The Iceberg manifests of the snapshot that a commit creates.
struct Manifests {
    all: Vec<Manifest>,
    /// The path and bytes of the Iceberg manifest file that the commit adds, if any.
    new: Option<(String, Vec<u8>)>,
    /// The paths of the Iceberg manifests that the commit's new manifest replaces.
    replaced: Vec<String>,
}

impl From<String> for CommitError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl Table {
    /// The path of the Iceberg version hint file, which holds the table's current version number.
    pub const HINT: &'static str = "metadata/version-hint.text";

    /// The path of a version's metadata file.
    pub fn path_of(version: u64) -> String {
        format!("metadata/v{version}.metadata.json")
    }

    /// An empty table at version 0.
    pub fn new(location: &str) -> Self {
        let location = location.to_owned();
        Self { location, version: 0, document: Value::Null, manifests: Vec::new() }
    }

    /// Parses an Iceberg metadata file. Fails if the table has moved to another location, is
    /// partitioned, or does not use format version 2.
    pub fn read(location: &str, version: u64, bytes: &[u8]) -> Result<Self, TableError> {
        let describe = |reason: &str| format!("{location}/{}: {reason}", Self::path_of(version));
        let unsupported = |reason: &str| TableError::Unsupported(describe(reason));
        let document: Value = serde_json::from_slice(bytes)
            .map_err(|error| TableError::Corrupt(describe(&error.to_string())))?;
        if document["format-version"] != 2 {
            return Err(unsupported("only version 2 of the Iceberg format is supported"));
        }
        let told = document["location"].as_str().unwrap_or_default();
        if told.trim_end_matches('/') != location {
            return Err(unsupported(&format!("the table was moved from {told}: move it back")));
        }
        let specs = document["partition-specs"].as_array().into_iter().flatten();
        let mut specs = specs.filter(|spec| spec["spec-id"] == document["default-spec-id"]);
        if specs.any(|spec| spec["fields"].as_array().is_some_and(|fields| !fields.is_empty())) {
            return Err(unsupported("the table is partitioned, which is not supported"));
        }
        let location = location.to_owned();
        Ok(Self { location, version, document, manifests: Vec::new() })
    }

    /// The metadata version, or 0 for a table without commits.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether this version of the Iceberg table still contains the current snapshot of `earlier`,
    /// an older version of the same table.
    pub fn includes(&self, earlier: &Self) -> bool {
        let id = &earlier.document["current-snapshot-id"];
        let mut snapshots = self.document["snapshots"].as_array().into_iter().flatten();
        snapshots.any(|snapshot| snapshot["snapshot-id"] == *id)
    }

    /// The path of the next version's metadata file.
    pub fn next_path(&self) -> String {
        Self::path_of(self.version + 1)
    }

    fn below<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(&*self.location)?.strip_prefix('/')
    }

    fn snapshot(&self) -> Option<&Value> {
        let current = &self.document["current-snapshot-id"];
        let mut snapshots = self.document["snapshots"].as_array()?.iter();
        snapshots.find(|snapshot| snapshot["snapshot-id"] == *current)
    }

    /// The relative path of the current snapshot's manifest list, if there is a snapshot.
    pub fn list_path(&self) -> Result<Option<&str>, TableError> {
        let Some(snapshot) = self.snapshot() else { return Ok(None) };
        let path = snapshot["manifest-list"].as_str().unwrap_or_default();
        let below = self.below(path);
        below.map(Some).ok_or_else(|| {
            TableError::Unsupported(format!("manifest list {path} is outside {}", self.location))
        })
    }

    /// Parses the Iceberg manifest list in `bytes`. Returns the paths of the newest manifests that
    /// Keld wrote, which the caller should load next.
    pub fn load_manifest_list(&mut self, bytes: &[u8]) -> Result<Vec<String>, TableError> {
        self.manifests = manifest::listed(bytes)
            .map_err(|reason| TableError::Corrupt(format!("{}: {reason}", self.location)))?;
        let paths = self.manifests.iter().filter_map(|manifest| self.below(manifest.path()));
        let own = paths.filter(|path| path.starts_with(&format!("metadata/{MANIFEST_PREFIX}")));
        let own: Vec<&str> = own.collect();
        let newest = own.len().saturating_sub(LOADED_MANIFESTS_MAX);
        Ok(own.into_iter().skip(newest).map(str::to_owned).collect())
    }

    /// Loads the entries of a manifest.
    pub fn load_manifest(&mut self, path: &str, bytes: &[u8]) -> Result<(), TableError> {
        let full = format!("{}/{path}", self.location);
        let found = self.manifests.iter_mut().find(|manifest| manifest.path() == full);
        found
            .map_or(Ok(()), |manifest| manifest.read(bytes, &self.location))
            .map_err(|reason| TableError::Corrupt(format!("{full}: {reason}")))
    }

    /// The value of a table property.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.document["properties"][name].as_str()
    }

    /// The columns of the current schema.
    pub fn columns(&self) -> Columns {
        let fields = schema_of(&self.document).map_or(&Value::Null, |schema| &schema["fields"]);
        Columns::of_fields(fields, self.document["last-column-id"].as_i64().unwrap_or_default())
    }

    fn entries(&self) -> impl Iterator<Item = &ManifestEntry> {
        self.manifests.iter().filter_map(|manifest| manifest.entries.as_ref()).flatten()
    }

    /// The newest files of a partition that should be compacted, oldest first.
    pub fn compaction_candidates(&self, partition: i32, bytes_max: i64) -> Vec<DataFile> {
        // Delete files refer to rows by file and position, which compaction would invalidate.
        if self.manifests.iter().any(Manifest::has_deletes) {
            return Vec::new();
        }
        let files = self.entries().map(|entry| &entry.file);
        compaction_candidates(files, partition, bytes_max).into_iter().cloned().collect()
    }

    /// Prepares the commit that applies `change` to this version.
    pub fn next(
        &self,
        change: &TableChange<'_>,
        stamp: CommitContext,
    ) -> Result<Commit, CommitError> {
        let new = change.columns.since(&self.columns()).ok_or(CommitError::Conflict)?;
        let known: BTreeSet<&str> = self.entries().map(|entry| &*entry.file.path).collect();
        if change.merged.iter().any(|path| !known.contains(&**path)) {
            return Err(CommitError::Conflict);
        }
        // Delete files committed since the merge began refer to the files that it would replace.
        if !change.merged.is_empty() && self.manifests.iter().any(Manifest::has_deletes) {
            return Err(CommitError::Conflict);
        }
        let now_ms =
            stamp.now_ms.max(self.document["last-updated-ms"].as_i64().unwrap_or_default());
        let mut document = self.document.clone();
        if document.is_null() {
            document = first(&self.location, stamp.random);
        }
        if !new.is_empty() {
            Self::add_schema(&mut document, new, change.columns);
        }
        let sequence = document["last-sequence-number"].as_i64().unwrap_or_default() + 1;
        // Snapshot ids must be positive.
        let id = i64::try_from(stamp.random >> 66).unwrap_or_default() + 1;
        let schema = schema_of(&document).cloned().unwrap_or_default();
        let Manifests { all: manifests, new: manifest, mut replaced } =
            self.manifests(change, &schema, (id, sequence))?;
        replaced.extend(change.merged.iter().cloned());
        let list_path = format!("metadata/{id}-list.avro");
        let list = manifest::list(&manifests, id, sequence)?;
        let snapshot = self.summarized(change, &replaced, &schema, (id, sequence, now_ms));

        for (name, value) in &change.properties {
            document["properties"][name] = value.as_str().into();
        }
        document["last-sequence-number"] = sequence.into();
        document["last-updated-ms"] = now_ms.into();
        document["current-snapshot-id"] = id.into();
        document["refs"]["main"] = json!({ "snapshot-id": id, "type": "branch" });
        push(&mut document["snapshots"], snapshot);
        push(&mut document["snapshot-log"], json!({ "timestamp-ms": now_ms, "snapshot-id": id }));
        if self.version > 0 {
            let path = format!("{}/{}", self.location, Self::path_of(self.version));
            let since = &self.document["last-updated-ms"];
            push(
                &mut document["metadata-log"],
                json!({ "timestamp-ms": since, "metadata-file": path }),
            );
        }
        let mut expired = self.expire(&mut document, now_ms.saturating_sub(stamp.history_ms));
        let metadata = (self.next_path(), document.to_string().into_bytes());
        let location = self.location.clone();
        let table = Self { location, version: self.version + 1, document, manifests };
        if !expired.is_empty() {
            // Another engine may have added a replaced file again.
            let manifests = table.manifests.iter().filter_map(|it| table.below(it.path()));
            let live: BTreeSet<&str> =
                table.entries().map(|entry| &*entry.file.path).chain(manifests).collect();
            let is_inside = |path: &str| path.split('/').all(|part| !matches!(part, "" | ".."));
            expired.retain(|path| is_inside(path) && !live.contains(&**path));
        }
        let files = manifest.into_iter().chain([(list_path, list)]).collect();
        Ok(Commit { files, metadata, expired, table })
    }

    fn add_schema(document: &mut Value, new: Vec<Value>, columns: &Columns) {
        let ids = document["schemas"].as_array().into_iter().flatten();
        let id = ids.filter_map(|schema| schema["schema-id"].as_i64()).max().map_or(0, |id| id + 1);
        let mut schema = schema_of(document)
            .cloned()
            .unwrap_or_else(|| json!({ "type": "struct", "fields": [] }));
        schema["schema-id"] = id.into();
        new.into_iter().for_each(|field| push(&mut schema["fields"], field));
        push(&mut document["schemas"], schema);
        document["current-schema-id"] = id.into();
        document["last-column-id"] = columns.last_id().into();
    }

    fn manifests(
        &self,
        change: &TableChange<'_>,
        schema: &Value,
        (id, sequence): (i64, i64),
    ) -> Result<Manifests, CommitError> {
        let is_merged = |entry: &ManifestEntry| change.merged.contains(&entry.file.path);
        let last = self.manifests.iter().rposition(|manifest| manifest.entries.is_some());
        let (mut stay, mut replaced, mut entries) = (Vec::new(), Vec::new(), Vec::new());
        for (place, manifest) in self.manifests.iter().enumerate() {
            let known = manifest.entries.as_deref().unwrap_or_default();
            let is_open = Some(place) == last && known.len() < FILES_MAX;
            if is_open || known.iter().any(is_merged) {
                replaced.extend(self.below(manifest.path()).map(str::to_owned));
                entries.extend(known.iter().cloned());
            } else {
                stay.push(manifest.clone());
            }
        }
        for entry in entries.iter_mut().filter(|entry| is_merged(entry)) {
            (entry.status, entry.snapshot) = (EntryStatus::Deleted, id);
        }
        let added = change.added.iter().map(|file| ManifestEntry {
            file: file.clone(),
            snapshot: id,
            sequence,
            status: EntryStatus::Added,
        });
        entries.extend(added);
        if entries.is_empty() {
            return Ok(Manifests { all: stay, new: None, replaced });
        }
        let path = format!("metadata/{MANIFEST_PREFIX}{id}.avro");
        let (manifest, bytes) =
            Manifest::write(&path, &self.location, schema, entries, (id, sequence))?;
        stay.push(manifest);
        Ok(Manifests { all: stay, new: Some((path, bytes)), replaced })
    }

    fn summarized(
        &self,
        change: &TableChange<'_>,
        replaced: &[String],
        schema: &Value,
        (id, sequence, now_ms): (i64, i64, i64),
    ) -> Value {
        let parent = self.snapshot();
        let before = |name: &str| -> i64 {
            let told = parent.and_then(|parent| parent["summary"][name].as_str());
            told.and_then(|told| told.parse().ok()).unwrap_or_default()
        };
        let count = |length: usize| i64::try_from(length).unwrap_or(i64::MAX);
        let (added, merged) = (count(change.added.len()), count(change.merged.len()));
        let rows: i64 = change.added.iter().map(|file| file.rows).sum();
        let more = if merged == 0 { rows } else { 0 };
        let mut summary = Map::new();
        let operation = if merged == 0 { "append" } else { "replace" };
        summary.insert("operation".to_owned(), operation.into());
        for (name, number) in [
            ("added-data-files", added),
            ("deleted-data-files", merged),
            ("added-records", rows),
            ("total-data-files", before("total-data-files") + added - merged),
            ("total-records", before("total-records") + more),
        ] {
            summary.insert(name.to_owned(), number.to_string().into());
        }
        summary.insert(REPLACED.to_owned(), json!(replaced).to_string().into());
        let mut snapshot = json!({
            "snapshot-id": id,
            "sequence-number": sequence,
            "timestamp-ms": now_ms,
            "summary": summary,
            "manifest-list": format!("{}/metadata/{id}-list.avro", self.location),
            "schema-id": schema["schema-id"],
        });
        if let Some(parent) = parent {
            snapshot["parent-snapshot-id"] = parent["snapshot-id"].clone();
        }
        snapshot
    }

    /// Removes the Iceberg snapshots and metadata log entries that were superseded before
    /// `before_ms` from the table metadata `document`. Returns the paths of the files that can then
    /// be deleted.
    fn expire(&self, document: &mut Value, before_ms: i64) -> Vec<String> {
        // With tags, branches or `gc.enabled=false`, the user manages retention.
        if document["refs"].as_object().is_some_and(|refs| refs.len() > 1)
            || self.property("gc.enabled").is_some_and(|it| it.eq_ignore_ascii_case("false"))
        {
            return Vec::new();
        }
        // After a rollback, files that an abandoned snapshot replaced are live again. Only the unbroken
        // line of parents that ends in the new snapshot proves that a replaced file is unused.
        let snapshots = document["snapshots"].as_array().map_or(&[][..], Vec::as_slice);
        let mut pairs = snapshots.iter().zip(snapshots.iter().skip(1));
        let last_fork =
            pairs.rposition(|(before, after)| after["parent-snapshot-id"] != before["snapshot-id"]);
        let linear_from = last_fork.map_or(0, |index| index + 1);
        let parent = &self.document["current-snapshot-id"];
        // An entry's age counts from its replacement, since a reader may have started using it
        // until then.
        let is_old = |next: &Value| next["timestamp-ms"].as_i64().unwrap_or_default() < before_ms;
        let mut take = |name: &str| {
            let Some(entries) = document[name].as_array_mut() else { return Vec::new() };
            let is_parent = |entry: &Value| name == "snapshots" && entry["snapshot-id"] == *parent;
            let pairs = entries.iter().zip(entries.iter().skip(1));
            let length =
                pairs.take_while(|(entry, next)| is_old(next) && !is_parent(entry)).count();
            entries.drain(..length).collect::<Vec<Value>>()
        };
        let mut paths = Vec::new();
        for (index, snapshot) in take("snapshots").into_iter().enumerate() {
            let list = snapshot["manifest-list"].as_str().and_then(|path| self.below(path));
            paths.extend(list.map(str::to_owned));
            if index < linear_from {
                continue;
            }
            let replaced = snapshot["summary"][REPLACED].as_str().unwrap_or_default();
            paths.extend(serde_json::from_str::<Vec<String>>(replaced).unwrap_or_default());
        }
        take("snapshot-log");
        for old in take("metadata-log") {
            let path = old["metadata-file"].as_str().and_then(|path| self.below(path));
            paths.extend(path.map(str::to_owned));
        }
        paths
    }
}

/// The current schema in a metadata document.
fn schema_of(document: &Value) -> Option<&Value> {
    let current = &document["current-schema-id"];
    document["schemas"].as_array()?.iter().find(|schema| schema["schema-id"] == *current)
}

fn push(list: &mut Value, value: Value) {
    match list {
        Value::Array(values) => values.push(value),
        other => *other = vec![value].into(),
    }
}

/// The metadata document of a new table without snapshots.
fn first(location: &str, random: u128) -> Value {
    let digits = format!("{random:032x}");
    let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
    let uuid = [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-");
    json!({
        "format-version": 2,
        "table-uuid": uuid,
        "location": location,
        "last-sequence-number": 0,
        "last-updated-ms": 0,
        "last-column-id": 0,
        "schemas": [],
        "current-schema-id": 0,
        "partition-specs": [{ "spec-id": 0, "fields": [] }],
        "default-spec-id": 0,
        "last-partition-id": 999,
        "properties": {},
        "current-snapshot-id": null,
        "snapshots": [],
        "snapshot-log": [],
        "metadata-log": [],
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "default-sort-order-id": 0,
        "refs": {},
    })
}

#[cfg(test)]
mod tests;
