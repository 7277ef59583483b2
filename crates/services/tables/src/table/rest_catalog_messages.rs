//! The bodies of the requests and responses that an Iceberg REST catalog exchanges about a table.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{Table, items};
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
        let main = base.snapshot().map(|snapshot| &snapshot["snapshot-id"]);
        let mut requirements = vec![
            json!({ "type": "assert-table-uuid", "uuid": old["table-uuid"] }),
            json!({ "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": main }),
            json!({ "type": "assert-current-schema-id", "current-schema-id": old["current-schema-id"] }),
            json!({ "type": "assert-default-spec-id", "default-spec-id": old["default-spec-id"] }),
        ];
        let mut updates = Vec::new();
        for schema in added(old, new, "schemas", "schema-id") {
            let last_id = &new["last-column-id"];
            updates.push(
                json!({ "action": "add-schema", "schema": schema, "last-column-id": last_id }),
            );
        }
        if old["current-schema-id"] != new["current-schema-id"] {
            let last_id = &old["last-column-id"];
            requirements.push(
                json!({ "type": "assert-last-assigned-field-id", "last-assigned-field-id": last_id }),
            );
            let id = selected(old, new, "schemas", "schema-id", &new["current-schema-id"]);
            updates.push(json!({ "action": "set-current-schema", "schema-id": id }));
        }
        for spec in added(old, new, "partition-specs", "spec-id") {
            updates.push(json!({ "action": "add-spec", "spec": spec }));
        }
        if old["default-spec-id"] != new["default-spec-id"] {
            requirements.push(json!({
                "type": "assert-last-assigned-partition-id",
                "last-assigned-partition-id": old["last-partition-id"],
            }));
            let id = selected(old, new, "partition-specs", "spec-id", &new["default-spec-id"]);
            updates.push(json!({ "action": "set-default-spec", "spec-id": id }));
        }
        let is_later =
            |it: &&Value| it["sequence-number"].as_i64() > old["last-sequence-number"].as_i64();
        for snapshot in self.snapshots().iter().filter(is_later) {
            updates.push(json!({ "action": "add-snapshot", "snapshot": snapshot }));
        }
        if self.list_path() != base.list_path() {
            let mut update = new["refs"]["main"].as_object().cloned().unwrap_or_default();
            update.insert("action".to_owned(), "set-snapshot-ref".into());
            update.insert("ref-name".to_owned(), "main".into());
            updates.push(update.into());
        }
        let properties = new["properties"].as_object().into_iter().flatten();
        let changed = properties.filter(|(name, value)| old["properties"][name] != **value);
        let changed: BTreeMap<&String, &Value> = changed.collect();
        if !changed.is_empty() {
            updates.push(json!({ "action": "set-properties", "updates": changed }));
        }
        // Some catalogs accept only one snapshot in each update.
        for snapshot in added(new, old, "snapshots", "snapshot-id") {
            updates.push(
                json!({ "action": "remove-snapshots", "snapshot-ids": [snapshot["snapshot-id"]] }),
            );
        }
        json!({ "requirements": requirements, "updates": updates }).to_string().into_bytes()
    }

    /// Whether this table version has a higher last sequence number than `other`, which means that
    /// it has committed a later snapshot.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        let sequence = |table: &Self| table.document["last-sequence-number"].as_i64();
        sequence(self) > sequence(other)
    }

    /// The table properties whose names start with `prefix`.
    pub fn properties<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.document["properties"].as_object().into_iter().flatten();
        let all = all.filter_map(|(name, value)| Some((&**name, value.as_str()?)));
        all.filter(move |(name, _)| name.starts_with(prefix))
    }
}

/// Returns the entries of the array field `list` that are in the metadata document `new` but not in
/// `old`. Entries are matched by their field `id`.
fn added<'a>(
    old: &'a Value,
    new: &'a Value,
    list: &str,
    id: &'a str,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    let known = items(&old[list]);
    items(&new[list]).iter().filter(move |entry| !known.iter().any(|known| known[id] == entry[id]))
}

/// Returns the ID by which an Iceberg REST update request refers to the schema or partition spec
/// with the ID `wanted`. If the same request adds that schema or spec, the catalog may renumber it,
/// so the result is -1, which means "last added".
fn selected(old: &Value, new: &Value, list: &str, id: &str, wanted: &Value) -> Value {
    let is_last_added = added(old, new, list, id).last().is_some_and(|entry| entry[id] == *wanted);
    if is_last_added { (-1).into() } else { wanted.clone() }
}
