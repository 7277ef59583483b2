//! Answers that everything has that is served.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

/// OpenMetrics text, which Prometheus asks for by this type.
pub const OPEN_METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Whether requests can be served: what there is to say of it, or why not.
pub fn readiness(state: Result<String, String>) -> Response {
    match state {
        Ok(text) => text.into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}
