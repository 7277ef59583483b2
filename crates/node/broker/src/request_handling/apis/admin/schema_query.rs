//! Looks up one schema for a client that may not read `_schemas`. The query is a config key of that
//! topic in a DescribeConfigs request, and the registry applies the ACLs of the schema's subject.

use super::AdminApi;
use crate::network::request_context::RequestContext;
use crate::request_handling::authorization::schema_query::SchemaQuery;
use keld_transport::timer;
use std::time::Duration;

/// How long a lookup waits for the registry. Shorter than client request timeouts.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of one value in the response. The protocol allows 32,767 bytes.
const PART_BYTES_MAX: usize = 32_000;

/// Returns the values of the response: the HTTP status, and then the body in parts.
pub(super) async fn run(
    query: SchemaQuery,
    api: &AdminApi,
    context: &RequestContext,
) -> Vec<String> {
    let clock = &*api.node_context.env.clock;
    let mut response = None;
    if let Some(registry) = api.schemas.provider() {
        let lookup = registry.look_up(query.path, context.principal.clone(), context.host());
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
