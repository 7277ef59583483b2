//! Recognizes a DescribeConfigs request that looks up one schema. It needs no ACL on the topic that
//! it names, because the registry applies the ACLs of the schema's subject.

use keld_config::SCHEMA_QUERY;
use keld_wire::messages::DescribeConfigsRequest;

/// A lookup of a schema by ID or GUID, or of the versions of a subject.
#[derive(Debug)]
pub(crate) struct SchemaQuery {
    /// The config key that holds the query.
    pub(crate) key: String,
    /// The segments of the Schema Registry path.
    pub(crate) path: Vec<String>,
}

impl SchemaQuery {
    /// The query, if it is all that `request` asks for.
    pub(crate) fn of(request: &DescribeConfigsRequest) -> Option<Self> {
        let [resource] = &request.resources[..] else { return None };
        let [key] = resource.configuration_keys.as_deref()? else { return None };
        let path: Vec<String> = serde_json::from_str(key.strip_prefix(SCHEMA_QUERY)?).ok()?;

        let segments: Vec<&str> = path.iter().map(String::as_str).collect();
        let is_lookup = matches!(
            segments[..],
            ["schemas", "ids" | "guids", ..]
                | ["subjects", _, "versions"]
                | ["subjects", _, "versions", _]
        );
        is_lookup.then(|| Self { key: key.to_string(), path })
    }
}
