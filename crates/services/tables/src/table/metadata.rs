//! The metadata document of an Iceberg table, version 2.
//!
//! Each `other` keeps the fields that Keld does not use, so that a commit preserves them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::iceberg_schema::{ColumnType, Schema, fields_json};
use crate::partition::{PartitionField, PartitionSpec, TimeTransform};

/// The branch to which Keld commits.
pub(super) const MAIN: &str = "main";

/// The `last-partition-id` of a table that never had a partition field.
pub(super) const NO_PARTITION_ID: i64 = 999;

/// The default value stands for a table without commits.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Metadata {
    pub(super) format_version: u8,
    pub(super) table_uuid: String,
    pub(super) location: String,
    pub(super) last_sequence_number: i64,
    pub(super) last_updated_ms: i64,
    pub(super) last_column_id: i64,
    pub(super) schemas: Vec<StoredSchema>,
    pub(super) current_schema_id: i64,
    pub(super) partition_specs: Vec<StoredSpec>,
    pub(super) default_spec_id: i64,
    pub(super) last_partition_id: Option<i64>,
    pub(super) properties: BTreeMap<String, String>,
    pub(super) current_snapshot_id: Option<i64>,
    /// The snapshots in commit order.
    pub(super) snapshots: Vec<Snapshot>,
    pub(super) snapshot_log: Vec<SnapshotLogEntry>,
    pub(super) metadata_log: Vec<MetadataLogEntry>,
    pub(super) sort_orders: Vec<SortOrder>,
    pub(super) default_sort_order_id: i64,
    pub(super) refs: BTreeMap<String, SnapshotRef>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct StoredSchema {
    pub(super) schema_id: i64,
    /// The columns. Only those of the current schema need types that Keld supports.
    pub(super) fields: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) identifier_field_ids: Option<Vec<i32>>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct StoredSpec {
    pub(super) spec_id: i64,
    pub(super) fields: Vec<TransformField>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct SortOrder {
    pub(super) order_id: i64,
    pub(super) fields: Vec<TransformField>,
}

/// A field of a partition spec or of a sort order.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct TransformField {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    transform: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) source_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    field_id: Option<i64>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Snapshot {
    pub(super) snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) parent_snapshot_id: Option<i64>,
    /// 0 in a snapshot from version 1 of the format.
    pub(super) sequence_number: i64,
    pub(super) timestamp_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) summary: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) manifest_list: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema_id: Option<i64>,
    #[serde(flatten)]
    pub(super) other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct SnapshotLogEntry {
    pub(super) timestamp_ms: i64,
    pub(super) snapshot_id: i64,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct MetadataLogEntry {
    pub(super) timestamp_ms: i64,
    pub(super) metadata_file: String,
}

/// A branch or a tag.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct SnapshotRef {
    pub(super) snapshot_id: i64,
    #[serde(rename = "type")]
    pub(super) kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) min_snapshots_to_keep: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_snapshot_age_ms: Option<i64>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Metadata {
    /// The metadata of a new table without snapshots.
    pub(super) fn first(location: &str, random: u128) -> Self {
        let digits = format!("{random:032x}");
        let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
        let parts = [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)];
        Self {
            format_version: 2,
            table_uuid: parts.join("-"),
            location: location.to_owned(),
            partition_specs: vec![StoredSpec::default()],
            last_partition_id: Some(NO_PARTITION_ID),
            sort_orders: vec![SortOrder::default()],
            ..Self::default()
        }
    }

    pub(super) fn has_commits(&self) -> bool {
        self.format_version > 0
    }

    pub(super) fn current_schema(&self) -> Option<&StoredSchema> {
        self.schemas.iter().find(|schema| schema.schema_id == self.current_schema_id)
    }

    /// Makes `schema` the current one after `old`. Like a catalog, it reuses the ID of an equal schema.
    pub(super) fn set_schema(&mut self, old: &Schema, schema: &Schema) {
        let identifiers = self.migrated_identifiers(old, schema);
        let equal = self.schemas.iter().find(|known| {
            known.identifier_field_ids == identifiers
                && Schema::of_fields(&known.fields, 0).is_ok_and(|it| it.fields == schema.fields)
        });
        self.last_column_id = schema.last_id.into();
        if let Some(known) = equal {
            self.current_schema_id = known.schema_id;
            return;
        }

        let last_id = self.schemas.iter().map(|known| known.schema_id).max();
        self.current_schema_id = last_id.map_or(0, |id| id + 1);
        self.schemas.push(StoredSchema {
            schema_id: self.current_schema_id,
            fields: fields_json(&schema.fields),
            identifier_field_ids: identifiers,
            other: Map::from_iter([("type".to_owned(), "struct".into())]),
        });
    }

    /// The identifier fields of `schema`, which follows `old`. There are none if Iceberg does not
    /// allow a replaced column among them, because the others alone do not identify a row.
    fn migrated_identifiers(&self, old: &Schema, schema: &Schema) -> Option<Vec<i32>> {
        let migrate = |id: &i32| {
            let Some(column) = schema.replacement(old, *id) else {
                return schema.has_id(*id).then_some(*id);
            };
            let is_float = matches!(column.kind, ColumnType::Float | ColumnType::Double);
            (column.is_required && !is_float && !column.kind.is_nested()).then_some(column.id)
        };
        self.current_schema()?.identifier_field_ids.as_ref()?.iter().map(migrate).collect()
    }

    /// Moves the default sort order to the columns of `schema` that replace those of `old`. It ends
    /// before the first field whose transform may not fit the new type.
    pub(super) fn migrate_sort_order(&mut self, old: &Schema, schema: &Schema) {
        let migrate = |field: &TransformField| {
            let Some(id) = field.source_id else { return Some(field.clone()) };
            let Some(column) = schema.replacement(old, id) else {
                return schema.has_id(id).then(|| field.clone());
            };
            let fits = field.transform == "identity" && !column.kind.is_nested()
                || TimeTransform::parse(&field.transform)
                    .is_some_and(|it| it.accepts(&column.kind));
            fits.then(|| TransformField { source_id: Some(column.id), ..field.clone() })
        };
        let orders = &self.sort_orders;
        let Some(order) = orders.iter().find(|it| it.order_id == self.default_sort_order_id) else {
            return;
        };
        let fields: Vec<TransformField> = order.fields.iter().map_while(migrate).collect();
        if fields == order.fields {
            return;
        }
        if let Some(equal) = orders.iter().find(|it| it.fields == fields) {
            self.default_sort_order_id = equal.order_id;
            return;
        }

        // Iceberg reserves the ID 0 for an unsorted table.
        let last_id = orders.iter().map(|it| it.order_id).max().unwrap_or_default();
        let order_id = if fields.is_empty() { 0 } else { last_id + 1 };
        self.sort_orders.push(SortOrder { order_id, fields });
        self.default_sort_order_id = order_id;
    }

    /// Makes `spec` the default partition spec.
    pub(super) fn set_spec(&mut self, spec: &PartitionSpec) {
        self.default_spec_id = spec.id;
        if self.partition_specs.iter().any(|known| known.spec_id == spec.id) {
            return;
        }

        let field = |field: &PartitionField| TransformField {
            name: Some(field.name.clone()),
            transform: field.transform.name().to_owned(),
            source_id: Some(field.source_id),
            field_id: Some(field.id),
            other: Map::new(),
        };
        let fields = spec.fields.iter().map(field).collect();
        self.partition_specs.push(StoredSpec { spec_id: spec.id, fields });
        self.last_partition_id =
            spec.fields.iter().map(|it| it.id).chain(self.last_partition_id).max();
    }

    /// Makes `snapshot` the current one of the branch `main`, which keeps its retention settings.
    pub(super) fn add_snapshot(&mut self, snapshot: Snapshot) {
        let Snapshot { snapshot_id, sequence_number, timestamp_ms, .. } = snapshot;
        self.last_sequence_number = sequence_number;
        self.current_snapshot_id = Some(snapshot_id);
        self.snapshots.push(snapshot);
        self.snapshot_log.push(SnapshotLogEntry { timestamp_ms, snapshot_id });

        let main = self.refs.entry(MAIN.to_owned()).or_default();
        main.snapshot_id = snapshot_id;
        "branch".clone_into(&mut main.kind);
    }
}

impl StoredSpec {
    /// Returns `None` if the spec has a transform other than `year`, `month`, `day` and `hour`.
    pub(super) fn parse(&self) -> Option<PartitionSpec> {
        let field = |field: &TransformField| {
            Some(PartitionField {
                id: field.field_id?,
                name: field.name.clone()?,
                source_id: field.source_id?,
                transform: TimeTransform::parse(&field.transform)?,
            })
        };
        let fields = self.fields.iter().map(field).collect::<Option<_>>()?;
        Some(PartitionSpec { id: self.spec_id, fields })
    }
}

impl Snapshot {
    pub(super) fn summary_value(&self, name: &str) -> Option<&str> {
        self.summary.as_ref()?.get(name).map(String::as_str)
    }
}
