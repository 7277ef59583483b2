//! Responses shared by all HTTP services.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

/// The content type of OpenMetrics text, which Prometheus scrapes.
pub const OPEN_METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Builds a readiness probe response: 200 with the `Ok` text, or 503 with the `Err` reason.
pub fn readiness(state: Result<String, String>) -> Response {
    match state {
        Ok(text) => text.into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}
