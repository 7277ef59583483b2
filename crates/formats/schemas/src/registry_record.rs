//! Parses a registered schema from the JSON that the registry's API and the topic `_schemas` have.

use serde_json::Value;

use crate::{Format, Reference, Schema, SchemaError};

/// The maximum number of direct and transitive references of a schema.
pub const REFERENCES_MAX: usize = 1000;

/// Returns the JSON of a subject's version, or `None` if there is none.
type VersionLookup<'f, E> = &'f mut dyn FnMut(&str, i64) -> Result<Option<Value>, E>;

impl Schema {
    /// Parses the schema of `record`, with the references that `find` returns. The outer error is
    /// that of a failed lookup.
    pub fn of_registry_record<E>(
        record: &Value,
        mut find: impl FnMut(&str, i64) -> Result<Option<Value>, E>,
    ) -> Result<Result<Self, SchemaError>, E> {
        let mut found = Vec::new();
        collect_references(record, &mut find, &mut found)?;

        let references: Vec<Reference<'_>> =
            found.iter().map(|(name, text)| Reference { name, text }).collect();
        let format = record["schemaType"].as_str().and_then(Format::parse).unwrap_or_default();
        Ok(Self::parse_stored(format, record["schema"].as_str().unwrap_or_default(), &references))
    }
}

/// Collects the name and the text of each reference, dependencies first.
fn collect_references<E>(
    record: &Value,
    find: VersionLookup<'_, E>,
    found: &mut Vec<(String, String)>,
) -> Result<(), E> {
    for reference in record["references"].as_array().into_iter().flatten() {
        let name = reference["name"].as_str().unwrap_or_default();
        if found.len() > REFERENCES_MAX || found.iter().any(|(known, _)| known == name) {
            continue;
        }
        let subject = reference["subject"].as_str().unwrap_or_default();
        let version = reference["version"].as_i64().unwrap_or_default();
        let Some(other) = find(subject, version)? else { continue };

        // A placeholder entry ends reference cycles.
        let position = found.len();
        found.push((name.to_owned(), String::new()));
        collect_references(&other, &mut *find, found)?;
        let (name, _) = found.remove(position);
        found.push((name, other["schema"].as_str().unwrap_or_default().to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_resolve_in_dependency_order_even_with_a_cycle() {
        let record = |name: &str| {
            let names: &[&str] = match name {
                "a" => &["b", "c"],
                "b" => &["c"],
                _ => &["b"],
            };
            let reference = |name: &&str| json!({ "name": name, "subject": name, "version": 1 });
            json!({ "schema": name, "references": names.iter().map(reference).collect::<Vec<_>>() })
        };

        let mut found = Vec::new();
        let mut find = |subject: &str, _: i64| Ok::<_, ()>(Some(record(subject)));
        collect_references(&record("a"), &mut find, &mut found).unwrap();
        assert_eq!(found, ["c", "b"].map(|name| (name.to_owned(), name.to_owned())));
    }
}
