//! Decides whether a request is a dry run (`validate_only`), and rejects it on routes without one.

use keld_http::{DRY_RUN_UNSUPPORTED, is_dry_run, is_dry_run_flag};
use serde_json::Value;

use crate::error::{RestError, Result};
use crate::routes::Operation;

/// Whether a REST request asks for a dry run, which validates a change without applying it. Fails
/// if the request has a dry-run flag that the operation does not support or that is misplaced.
pub(crate) fn is_validate_only(operation: &Operation, query: &str, body: &[u8]) -> Result<bool> {
    if operation.is_read_only() {
        return Ok(false);
    }
    let is_requested =
        is_dry_run(query, body).map_err(|error| RestError::bad_request(error.to_string()))?;
    if !operation.has_dry_run() {
        return if is_requested {
            Err(RestError::bad_request(DRY_RUN_UNSUPPORTED))
        } else {
            Ok(false)
        };
    }
    let body = serde_json::from_slice(body).unwrap_or(Value::Null);
    match flag_in_entry(&body) {
        Some(name) => Err(RestError::bad_request(format!(
            "`{name}` belongs at the top level of the body, not in an entry; nothing was changed"
        ))),
        None => Ok(is_requested),
    }
}

/// Finds a misplaced dry-run flag in a request body: one inside an entry of the JSON fields `data`
/// or `configs`, at any depth. Returns the flag's name.
fn flag_in_entry(parent: &Value) -> Option<&String> {
    let lists = ["data", "configs"].into_iter().filter_map(|list| parent[list].as_array());
    lists.flatten().find_map(|entry| {
        let own = entry.as_object()?.keys().find(|name| is_dry_run_flag(name));
        own.or_else(|| flag_in_entry(entry))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::OPERATIONS;

    #[test]
    fn every_route_that_changes_state_honours_or_rejects_a_dry_run() {
        for operation in OPERATIONS.iter().filter(|operation| operation.method != "GET") {
            let id = operation.id;
            for (query, body) in [("validate_only=true", ""), ("", r#"{"validate_only":true}"#)] {
                let found = is_validate_only(operation, query, body.as_bytes()).ok();
                assert_eq!(found, operation.has_dry_run().then_some(true), "{id}");
            }
            assert_eq!(is_validate_only(operation, "", b"{}"), Ok(false), "{id}");
            let nested = br#"{"data":[{"configs":[{"dry_run":true}]}]}"#;
            let is_rejected = is_validate_only(operation, "", nested).is_err();
            assert_eq!(is_rejected, operation.has_dry_run(), "{id}");
        }
    }
}
