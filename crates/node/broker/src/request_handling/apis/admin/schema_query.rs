//! Looks up one schema for a client that may not read `_schemas`. The query is a config key of that
//! topic in a DescribeConfigs request, and the registry applies the ACLs of the schema's subject.

use super::AdminApi;
use crate::network::request_context::RequestContext;
use keld_config::SCHEMA_QUERY;
use keld_transport::timer;
use keld_wire::messages::DescribeConfigsRequest;
use std::time::Duration;

/// How long a lookup waits for the registry. Shorter than client request timeouts.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of one value in the response. The protocol allows 32,767 bytes.
const PART_BYTES_MAX: usize = 32_000;

/// A lookup of a schema by ID or GUID, or by subject and version.
#[derive(Debug)]
pub(crate) struct SchemaQuery {
    /// The config key that holds the query.
    pub(super) key: String,
    path: Vec<String>,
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
            ["schemas", "ids" | "guids", ..] | ["subjects", _, "versions", _]
        );
        is_lookup.then(|| Self { key: key.to_string(), path })
    }

    /// Returns the values of the response: the HTTP status, and then the body in parts.
    pub(super) async fn run(self, api: &AdminApi, context: &RequestContext) -> Vec<String> {
        let clock = &*api.node_context.env.clock;
        let mut response = None;
        if let Some(registry) = api.schemas.provider() {
            let lookup = registry.look_up(self.path, context.principal.clone(), context.host());
            response = timer::until(clock, clock.monotonic() + REGISTRY_TIMEOUT, lookup).await.ok();
        }
        let unavailable = || (503, "the broker cannot read the topic _schemas".to_owned());
        let (status, body) = response.unwrap_or_else(unavailable);

        let mut values = vec![status.to_string()];
        let mut part = String::new();
        for character in body.chars() {
            if part.len() >= PART_BYTES_MAX {
                values.push(std::mem::take(&mut part));
            }
            part.push(character);
        }
        values.push(part);
        values
    }
}
