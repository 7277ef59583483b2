//! The bodies of the requests and responses that an Iceberg REST catalog exchanges about a table.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::Table;
use super::metadata::MAIN;
use crate::error::TableError;
use crate::iceberg_schema::{Schema, fields_json};

impl Table {
    /// Parses the response to loading, creating, registering or updating the table `name`.
    pub fn of_response(name: &str, body: &[u8]) -> Result<Self, TableError> {
        let response = serde_json::from_slice::<Map<String, Value>>(body).ok();
        let document = response.and_then(|mut response| response.swap_remove("metadata"));
        let missing = || TableError::Corrupt(format!("{name}: the catalog sent no table metadata"));
        Self::of_document(document.ok_or_else(missing)?, None, name)
    }

    pub(crate) fn create_request(
        name: &str,
        location: Option<&str>,
        schema: &Schema,
        mut properties: BTreeMap<String, String>,
    ) -> Vec<u8> {
        let defaults =
            [("format-version", "2"), ("write.metadata.delete-after-commit.enabled", "true")];
        properties.extend(defaults.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let schema =
            json!({ "type": "struct", "schema-id": 0, "fields": fields_json(&schema.fields) });
        let mut request = json!({ "name": name, "schema": schema, "properties": properties });
        if let Some(location) = location {
            request["location"] = location.into();
        }
        request.to_string().into_bytes()
    }

    /// Builds the body of the REST request that registers this table version in a catalog under
    /// `name`. The table was written without a catalog so far.
    pub fn register_request(&self, name: &str) -> Vec<u8> {
        let location = format!("{}/{}", self.location, Self::path_of(self.version()));
        json!({ "name": name, "metadata-location": location }).to_string().into_bytes()
    }

    /// The body of the request that changes the table from `base` to this version, and that fails
    /// if another writer has changed it first.
    pub fn update_request(&self, base: &Self) -> Vec<u8> {
        let (old, new) = (&base.document, &self.document);
        let main = base.snapshot().map(|snapshot| snapshot.snapshot_id);
        let mut requirements = vec![
            json!({ "type": "assert-table-uuid", "uuid": old.table_uuid }),
            json!({ "type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": main }),
            json!({ "type": "assert-current-schema-id", "current-schema-id": old.current_schema_id }),
            json!({ "type": "assert-default-spec-id", "default-spec-id": old.default_spec_id }),
        ];
        let mut updates = Vec::new();

        let schemas = added(&old.schemas, &new.schemas, |schema| schema.schema_id);
        for schema in &schemas {
            let last_id = new.last_column_id;
            updates.push(
                json!({ "action": "add-schema", "schema": schema, "last-column-id": last_id }),
            );
        }
        if old.current_schema_id != new.current_schema_id {
            let last_id = old.last_column_id;
            requirements.push(
                json!({ "type": "assert-last-assigned-field-id", "last-assigned-field-id": last_id }),
            );
            let id = selected(new.current_schema_id, schemas.last().map(|it| it.schema_id));
            updates.push(json!({ "action": "set-current-schema", "schema-id": id }));
        }

        let specs = added(&old.partition_specs, &new.partition_specs, |spec| spec.spec_id);
        for spec in &specs {
            updates.push(json!({ "action": "add-spec", "spec": spec }));
        }
        if old.default_spec_id != new.default_spec_id {
            requirements.push(json!({
                "type": "assert-last-assigned-partition-id",
                "last-assigned-partition-id": old.last_partition_id,
            }));
            let id = selected(new.default_spec_id, specs.last().map(|it| it.spec_id));
            updates.push(json!({ "action": "set-default-spec", "spec-id": id }));
        }

        // The catalog binds a sort order to the current schema, so this follows the schema's update.
        let orders = added(&old.sort_orders, &new.sort_orders, |order| order.order_id);
        for order in &orders {
            updates.push(json!({ "action": "add-sort-order", "sort-order": order }));
        }
        if old.default_sort_order_id != new.default_sort_order_id {
            requirements.push(json!({
                "type": "assert-default-sort-order-id",
                "default-sort-order-id": old.default_sort_order_id,
            }));
            let id = selected(new.default_sort_order_id, orders.last().map(|it| it.order_id));
            updates.push(json!({ "action": "set-default-sort-order", "sort-order-id": id }));
        }

        for snapshot in
            new.snapshots.iter().filter(|it| it.sequence_number > old.last_sequence_number)
        {
            updates.push(json!({ "action": "add-snapshot", "snapshot": snapshot }));
        }
        if self.list_path() != base.list_path() {
            let mut update = json!(new.refs.get(MAIN));
            update["action"] = "set-snapshot-ref".into();
            update["ref-name"] = MAIN.into();
            updates.push(update);
        }
        let mut changed = new.properties.clone();
        changed.retain(|name, value| old.properties.get(name) != Some(&*value));
        if !changed.is_empty() {
            updates.push(json!({ "action": "set-properties", "updates": changed }));
        }
        // Some catalogs accept only one snapshot in each update.
        for snapshot in added(&new.snapshots, &old.snapshots, |snapshot| snapshot.snapshot_id) {
            let ids = [snapshot.snapshot_id];
            updates.push(json!({ "action": "remove-snapshots", "snapshot-ids": ids }));
        }
        json!({ "requirements": requirements, "updates": updates }).to_string().into_bytes()
    }

    /// Whether this table version has a higher last sequence number than `other`, which means that
    /// it has committed a later snapshot.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        self.document.last_sequence_number > other.document.last_sequence_number
    }

    /// The table properties whose names start with `prefix`.
    pub fn properties<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.document.properties.iter().map(|(name, value)| (&**name, &**value));
        all.filter(move |(name, _)| name.starts_with(prefix))
    }
}

/// The entries of `new` whose `id` is not in `old`.
fn added<'a, T>(old: &[T], new: &'a [T], id: fn(&T) -> i64) -> Vec<&'a T> {
    new.iter().filter(|entry| old.iter().all(|known| id(known) != id(entry))).collect()
}

/// The ID by which an update request refers to the schema, spec or order `wanted`. The catalog
/// may renumber one that the same request adds, so -1 stands for the `last_added`.
fn selected(wanted: i64, last_added: Option<i64>) -> i64 {
    if last_added == Some(wanted) { -1 } else { wanted }
}
