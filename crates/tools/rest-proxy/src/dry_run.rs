//! Decides whether a REST request is a dry run (`validate_only`), and rejects it on routes without one.

use axum::http::StatusCode;
use keld_http::{DRY_RUN_UNSUPPORTED, is_dry_run, is_dry_run_flag};
use serde_json::Value;

use crate::{Call, RestError};

/// Routes whose Kafka request has a `validate_only` field.
const SUPPORTED: [Call; 10] = [
    Call::CreateTopic,
    Call::SetTopicConfig,
    Call::ResetTopicConfig,
    Call::AlterTopicConfigs,
    Call::SetBrokerConfig,
    Call::ResetBrokerConfig,
    Call::AlterBrokerConfigs,
    Call::SetAllConfig,
    Call::ResetAllConfig,
    Call::AlterAllConfigs,
];

/// The name and description of the route's dry-run query parameter, for the OpenAPI document.
pub(crate) fn query_parameter(call: Call) -> Option<&'static (&'static str, &'static str)> {
    SUPPORTED.contains(&call).then_some(&("validate_only", "true to validate without applying"))
}

/// Whether the request must only be validated. A flag that cannot be honoured is an error.
pub fn is_validate_only(
    call: Call,
    method: &str,
    query: &str,
    body: &[u8],
) -> Result<bool, RestError> {
    // Polling is the only GET that changes state: it advances the consumer and may commit offsets.
    if method == "GET" && call != Call::Consume {
        return Ok(false);
    }
    let invalid = |message: String| RestError::new(StatusCode::BAD_REQUEST, 400, message);
    let is_requested = is_dry_run(query, body).map_err(invalid)?;
    if !SUPPORTED.contains(&call) {
        return if is_requested { Err(invalid(DRY_RUN_UNSUPPORTED.to_owned())) } else { Ok(false) };
    }
    match flag_in_config_entry(body) {
        Some(name) => Err(invalid(format!(
            "`{name}` belongs at the top level of the body, not in an entry; nothing was changed"
        ))),
        None => Ok(is_requested),
    }
}

/// Finds a dry-run flag that was put into an entry of `data` or `configs`.
fn flag_in_config_entry(body: &[u8]) -> Option<String> {
    let body: Value = serde_json::from_slice(body).ok()?;
    let entries = ["data", "configs"].into_iter().filter_map(|list| body[list].as_array());
    let mut fields = entries.flatten().filter_map(Value::as_object).flat_map(|entry| entry.keys());
    fields.find(|name| is_dry_run_flag(name)).cloned()
}

#[cfg(test)]
mod tests {
    use super::super::ROUTES;
    use super::*;

    #[test]
    fn every_route_that_changes_state_honours_or_rejects_a_dry_run() {
        for (method, path, call, _) in ROUTES.into_iter().filter(|route| route.0 != "GET") {
            for (query, body) in [("validate_only=true", ""), ("", r#"{"validate_only":true}"#)] {
                let found = is_validate_only(call, method, query, body.as_bytes()).ok();
                assert_eq!(found, SUPPORTED.contains(&call).then_some(true), "{method} {path}");
            }
            assert_eq!(is_validate_only(call, method, "", b"{}"), Ok(false), "{method} {path}");
        }
    }
}
