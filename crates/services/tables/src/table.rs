//! One version of an Iceberg table's metadata.
//!
//! | file | content |
//! |---|---|
//! | `metadata/vN.metadata.json` | schemas, properties and snapshots of version N, if no catalog has them |
//! | `metadata/ID-list.avro` | the manifest list of a snapshot |
//! | `metadata/keld-ID-N.avro` | a manifest: data files or delete files with their column bounds |
//! | `data/PARTITION-FIRST-NEXT-TOKEN.parquet` | an offset range of one partition |
//! | `data/deletes-TOKEN-N.parquet` | position deletes |

mod commit;
mod metadata;
mod rest_catalog_messages;
mod rollback;
mod snapshot_expiry;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::Value;

pub use self::commit::{Commit, CommitContext, CommitError, Isolation, TableChange};
use self::metadata::{Metadata, NO_PARTITION_ID, Snapshot, StoredSpec};
use self::rollback::Rollback;
pub use self::rollback::{DEFECTS, Defect, LAST_COMMIT};
use crate::data_file::{Content, DataFile, relative_path};
use crate::error::TableError;
use crate::iceberg_schema::{Field, Schema, is_free};
use crate::manifest::{self, Manifest};
use crate::partition::{PartitionField, PartitionSpec, TimeTransform};

/// The column with the record's offset. Its field ID shows which engine has created the table.
pub(crate) const OFFSET: &str = "_offset";

/// The table property that stores the setting `sink.mode`.
pub(crate) const MODE: &str = "keld.mode";

/// The table property that stores the last `TRUNCATE`, as `PARTITION TIMESTAMP [LSN]`.
pub(crate) const TRUNCATED: &str = "keld.truncated";

/// How many manifests [`ManifestScope::Recent`] loads. The data files in older manifests are too
/// large to compact.
const RECENT_MANIFESTS: usize = 10;

/// The start of the relative path of a manifest that Keld wrote.
const MANIFEST_PREFIX: &str = "metadata/keld-";

/// One version of an Iceberg table.
#[derive(Clone, PartialEq, Debug)]
pub struct Table {
    /// The table's absolute location, as query engines address it.
    location: String,
    /// The number of the metadata file, or `None` if a catalog names that file.
    version: Option<u64>,
    document: Metadata,
    schema: Schema,
    manifests: Vec<Manifest>,
    rollback: Rollback,
}

/// The set of manifests to load from a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ManifestScope {
    /// Load only the newest Iceberg manifests that Keld wrote. That is enough for appending and
    /// compacting.
    Recent,
    /// Load all manifests of the Iceberg table's current snapshot.
    All,
}

impl Table {
    /// The path of a version's metadata file, relative to the table.
    pub fn path_of(version: u64) -> String {
        format!("metadata/v{version}.metadata.json")
    }

    /// An empty table at version 0.
    pub fn new(location: &str) -> Self {
        Self {
            location: location.to_owned(),
            version: Some(0),
            document: Metadata::default(),
            schema: Schema::default(),
            manifests: Vec::new(),
            rollback: Rollback::None,
        }
    }

    /// A table that only holds the columns of standalone files.
    pub(crate) fn standalone(schema: Schema) -> Self {
        Self { schema, ..Self::new("/standalone") }
    }

    /// Parses the metadata file of a table without a catalog.
    pub fn read(location: &str, version: u64, bytes: &[u8]) -> Result<Self, TableError> {
        let source = format!("{location}/{}", Self::path_of(version));
        let document = serde_json::from_slice(bytes)
            .map_err(|error| TableError::Corrupt(format!("{source}: {error}")))?;
        let table = Self::of_document(document, Some(version), &source)?;
        if relative_path(location, &format!("{}/.", table.location)) != Some(".") {
            let from = table.location;
            let reason = format!("{source}: the table was moved from {from}: move it back");
            return Err(TableError::Unsupported(reason));
        }
        Ok(table)
    }

    fn of_document(
        mut document: Value,
        version: Option<u64>,
        source: &str,
    ) -> Result<Self, TableError> {
        let unsupported = |reason: &str| TableError::Unsupported(format!("{source}: {reason}"));
        if document["format-version"] != 2 {
            return Err(unsupported("only version 2 of the Iceberg format is supported"));
        }

        // Some writers have null for an empty list.
        if let Some(fields) = document.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let malformed = |reason: String| {
            TableError::Corrupt(format!("{source}: the metadata is malformed: {reason}"))
        };
        let mut document: Metadata =
            serde_json::from_value(document).map_err(|error| malformed(error.to_string()))?;
        if document.location.is_empty() {
            return Err(malformed("it has no location".to_owned()));
        }

        let location = document.location.trim_end_matches('/').to_owned();
        document.snapshots.sort_by_key(|it| (it.sequence_number, it.timestamp_ms));
        let fields = document.current_schema().map_or(&Value::Null, |schema| &schema.fields);
        let schema = Schema::of_fields(fields, document.last_column_id)
            .map_err(|name| unsupported(&format!("column {name} has an unsupported type")))?;
        let table = Self { version, document, schema, ..Self::new(&location) };
        Ok(Self { rollback: table.detect_rollback(), ..table })
    }

    /// The table's absolute location.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// The number of the metadata file. It is 0 for a table without commits, or in a catalog.
    pub fn version(&self) -> u64 {
        self.version.unwrap_or_default()
    }

    /// The current schema.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The value of a table property. After a rollback, an offset is that of the current snapshot.
    pub fn property(&self, name: &str) -> Option<&str> {
        if let Rollback::Restored(state) = &self.rollback
            && let Some(value) = state.get(name)
        {
            return Some(value);
        }
        self.document.properties.get(name).map(String::as_str)
    }

    /// Whether `self` and `other` are versions of the same Iceberg table.
    pub fn is_same_table(&self, other: &Self) -> bool {
        self.document.table_uuid == other.document.table_uuid
    }

    /// Whether this version of the Iceberg table still contains the snapshot that was current in
    /// the version `earlier`.
    pub fn includes(&self, earlier: &Self) -> bool {
        let Some(snapshot) = earlier.snapshot() else { return true };
        self.document.snapshots.iter().any(|known| known.snapshot_id == snapshot.snapshot_id)
    }

    /// Whether this version of the Iceberg table has only snapshots newer than the one that the
    /// commit `attempt` created. The absence of that snapshot then proves nothing: the commit may
    /// have succeeded, and its snapshot expired since.
    pub fn may_have_expired(&self, attempt: &Self) -> bool {
        let pair = self.document.snapshots.first().zip(attempt.snapshot());
        pair.is_some_and(|(oldest, attempted)| oldest.sequence_number > attempted.sequence_number)
    }

    fn snapshot(&self) -> Option<&Snapshot> {
        let id = self.document.current_snapshot_id?;
        self.document.snapshots.iter().rfind(|snapshot| snapshot.snapshot_id == id)
    }

    /// Whether the table has had a commit.
    pub fn has_snapshot(&self) -> bool {
        self.snapshot().is_some()
    }

    /// The location of the current snapshot's manifest list, if there is a snapshot.
    pub fn list_path(&self) -> Option<&str> {
        Some(self.snapshot()?.manifest_list.as_deref().unwrap_or_default())
    }

    /// Parses the manifest list.
    pub fn load_manifest_list(&mut self, bytes: &[u8]) -> Result<(), TableError> {
        self.manifests = manifest::read_list(bytes).map_err(|reason| {
            TableError::Corrupt(format!("{}: {reason}", self.list_path().unwrap_or(&self.location)))
        })?;
        Ok(())
    }

    /// Reuses the parsed manifest list of the table version `earlier` if this version has the same
    /// list file. Returns whether it did.
    pub fn reuse_manifest_list(&mut self, earlier: &Self) -> bool {
        let is_same = self.list_path() == earlier.list_path();
        if is_same {
            self.manifests.clone_from(&earlier.manifests);
        }
        is_same
    }

    fn is_own(&self, manifest: &Manifest) -> bool {
        relative_path(&self.location, manifest.path())
            .is_some_and(|it| it.starts_with(MANIFEST_PREFIX))
    }

    /// Selects the manifests in `scope` and unloads all others. Manifests that the table version
    /// `earlier` has already loaded are reused. Returns the locations of the remaining ones, which
    /// the caller reads and passes to [`Self::load_manifest`].
    pub fn select_manifests(
        &mut self,
        scope: ManifestScope,
        earlier: Option<&Self>,
    ) -> Vec<String> {
        let mut own: Vec<&Manifest> = self.manifests.iter().filter(|it| self.is_own(it)).collect();
        own.sort_by_key(|manifest| Reverse(manifest.sequence()));
        let recent: Vec<String> =
            own.iter().take(RECENT_MANIFESTS).map(|it| it.path().into()).collect();
        let mut missing = Vec::new();
        for manifest in &mut self.manifests {
            let path = manifest.path().to_owned();
            if scope == ManifestScope::Recent && !recent.contains(&path) {
                manifest.loaded = None;
            } else if manifest.loaded.is_none() {
                let known = earlier.and_then(|it| it.manifests.iter().find(|it| it.path() == path));
                manifest.loaded = known.and_then(|known| known.loaded.clone());
                missing.extend(manifest.loaded.is_none().then_some(path));
            }
        }
        missing
    }

    /// Loads the entries of a manifest.
    pub fn load_manifest(&mut self, path: &str, bytes: Vec<u8>) -> Result<(), TableError> {
        let found = self.manifests.iter_mut().find(|manifest| manifest.path() == path);
        found
            .map_or(Ok(()), |manifest| manifest.load(bytes))
            .map_err(|reason| TableError::Corrupt(format!("{path}: {reason}")))
    }

    fn all_files(&self) -> impl Iterator<Item = &DataFile> {
        self.manifests.iter().flat_map(Manifest::files)
    }

    pub(crate) fn files(&self, content: Content) -> impl Iterator<Item = &DataFile> {
        self.all_files().filter(move |file| file.content == content)
    }

    /// The live data files in the loaded manifests.
    pub fn data_files(&self) -> impl Iterator<Item = &DataFile> {
        self.files(Content::Data)
    }

    /// Whether the table has delete files.
    pub fn has_deletes(&self) -> bool {
        self.manifests.iter().any(|manifest| manifest.is_deletes() && !manifest.is_empty())
    }

    /// The total size of the table's files in bytes, if it is known.
    pub(crate) fn bytes(&self) -> Option<i64> {
        if self.manifests.iter().all(|manifest| manifest.loaded.is_some()) {
            return Some(self.all_files().map(|file| file.bytes).sum());
        }
        self.snapshot()?.summary_value("total-files-size")?.parse().ok()
    }

    /// The IDs of the Iceberg fields that the table's partition specs refer to.
    pub(crate) fn partition_source_ids(&self) -> BTreeSet<i32> {
        let fields = self.document.partition_specs.iter().flat_map(|spec| &spec.fields);
        fields.filter_map(|field| field.source_id).collect()
    }

    /// The IDs of the identifier fields, and of the fields in the table's sort orders.
    pub(crate) fn key_field_ids(&self) -> BTreeSet<i32> {
        let orders = self.document.sort_orders.iter().flat_map(|order| &order.fields);
        let identifiers =
            self.document.current_schema().and_then(|it| it.identifier_field_ids.clone());
        let sources = orders.filter_map(|field| field.source_id);
        sources.chain(identifiers.unwrap_or_default()).collect()
    }

    /// The lower-case names of all partition fields. No new column may have one.
    pub(crate) fn partition_names(&self) -> BTreeSet<String> {
        let fields = self.document.partition_specs.iter().flat_map(|spec| &spec.fields);
        fields.filter_map(|field| Some(field.name.as_ref()?.to_lowercase())).collect()
    }

    /// Returns the Iceberg table's partition spec with this `id`. Fails if Keld cannot write files
    /// for it: Keld supports only time transforms, such as `day`, of top-level columns.
    fn spec(&self, id: i64) -> Result<PartitionSpec, TableError> {
        if !self.document.has_commits() {
            return Ok(PartitionSpec::default());
        }
        let spec = self.document.partition_specs.iter().find(|it| it.spec_id == id);
        let is_top_level =
            |field: &PartitionField| self.schema.fields.iter().any(|it| it.id == field.source_id);
        let spec = spec.and_then(StoredSpec::parse);
        spec.filter(|spec| spec.fields.iter().all(is_top_level)).ok_or_else(|| {
            TableError::Unsupported(format!(
                "{} is partitioned in a way that is not supported: use only the transforms year, \
                 month, day and hour, of top-level columns",
                self.location
            ))
        })
    }

    fn default_spec_id(&self) -> i64 {
        self.document.default_spec_id
    }

    /// Returns the partition spec whose only field applies `transform` to `column`. Reuses a
    /// matching spec of the table, or else builds a new one.
    pub(crate) fn spec_for(
        &self,
        schema: &Schema,
        column: &Field,
        transform: TimeTransform,
    ) -> PartitionSpec {
        let specs = &self.document.partition_specs;
        let is_wanted = |spec: &PartitionSpec| matches!(&spec.fields[..], [it] if it.source_id == column.id && it.transform == transform);
        if let Some(spec) = specs.iter().filter_map(StoredSpec::parse).find(is_wanted) {
            return spec;
        }
        self.spec_with(vec![self.new_partition_field(schema, column, transform)])
    }

    /// Returns `spec` with its fields moved to the columns that replace their sources in `schema`.
    /// A field is left out if its transform does not fit the new type.
    pub(crate) fn migrated_spec(&self, spec: &PartitionSpec, schema: &Schema) -> PartitionSpec {
        let mut fields = Vec::new();
        let mut added = 0;
        for field in &spec.fields {
            match schema.replacement(&self.schema, field.source_id) {
                None => fields.push(field.clone()),
                Some(column) if field.transform.accepts(&column.kind) => {
                    let new = self.new_partition_field(schema, column, field.transform);
                    fields.push(PartitionField { id: new.id + added, ..new });
                    added += 1;
                }
                Some(_) => {}
            }
        }
        if fields == spec.fields { spec.clone() } else { self.spec_with(fields) }
    }

    /// The spec with these fields. Like a catalog, it reuses the ID of an equal spec.
    fn spec_with(&self, fields: Vec<PartitionField>) -> PartitionSpec {
        let specs = &self.document.partition_specs;
        let equal = specs.iter().filter_map(StoredSpec::parse).find(|it| it.fields == fields);
        let last_id = specs.iter().map(|spec| spec.spec_id).max().unwrap_or_default();
        equal.unwrap_or(PartitionSpec { id: last_id + 1, fields })
    }

    fn new_partition_field(
        &self,
        schema: &Schema,
        column: &Field,
        transform: TimeTransform,
    ) -> PartitionField {
        // Iceberg's metadata tables have the fields of all specs in one struct.
        let is_taken = |name: &str| {
            let fields = self.document.partition_specs.iter().flat_map(|spec| &spec.fields);
            let others = fields.filter(|it| it.source_id != Some(column.id));
            others.filter_map(|it| it.name.as_deref()).any(|it| it.eq_ignore_ascii_case(name))
        };
        let mut name = format!("{}_{}", column.name, transform.name());
        while !is_free(&schema.fields, &name) || is_taken(&name) {
            name.push('_');
        }
        let id = self.document.last_partition_id.unwrap_or(NO_PARTITION_ID) + 1;
        PartitionField { id, name, source_id: column.id, transform }
    }
}
