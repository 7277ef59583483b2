//! Admits requests to the REST proxy and runs them on the console's thread.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use keld_http::access::Rejection;
use keld_http::read_body;
use keld_rest_proxy::{Caller, OPENAPI_PATH, RestError, Route, openapi};

use super::Console;
use crate::handler_dispatch::BODY_BYTES_MAX;
use crate::http_error::HttpError;

/// The final server-sent event of a record stream, sent when the HTTP client's credentials are no
/// longer valid.
const STREAM_ENDED: &str = "event: error\n\
    data: {\"message\":\"the credentials are no longer valid: authenticate again\"}\n\n";

/// Handles a request to the Confluent-compatible REST proxy.
pub(super) async fn serve(console: &Arc<Console>, head: Parts, body: Body) -> Response {
    if head.uri.path() == OPENAPI_PATH {
        return axum::Json(openapi(console.about.version)).into_response();
    }
    let mut response = match Route::find(head.method.as_str(), head.uri.path()) {
        Ok(route) => handle(console, route, head, body).await.unwrap_or_else(error_response),
        Err(error) => error.response(),
    };
    let rejection = match response.status() {
        StatusCode::UNAUTHORIZED => Rejection::MissingCredentials(console.rest_guard.methods()),
        StatusCode::TOO_MANY_REQUESTS => Rejection::TooManyAttempts,
        _ => return response,
    };
    response.headers_mut().extend(rejection.headers());
    response
}

async fn handle(
    console: &Arc<Console>,
    route: Route,
    head: Parts,
    body: Body,
) -> Result<Response, HttpError> {
    let runtime = console.runtime()?;
    let session = console.admit(&console.rest_guard, &head, route.rule()).await?;
    let body = read_body(&head, body, BODY_BYTES_MAX).await;
    let body = body.map_err(|error| HttpError::new(error.status(), error.to_string()))?;
    let caller = Caller {
        client: session.brokers.client("keld-rest", session.identity.host()),
        identity: session.identity.clone(),
        // A schema cache keeps its connections, which have the caller's address.
        session: format!("{} {}", session.token, session.identity.host()),
        cluster_id: console.about.cluster_id.clone(),
    };
    let proxy = Arc::clone(&runtime.rest_proxy);
    let response = runtime.run(async move { proxy.handle(route, caller, head, body).await });
    let response = response.await?.unwrap_or_else(RestError::response);
    if response.status().is_server_error() {
        console.end_if_brokers_reject(&session).await?;
    }
    if response.headers().get(header::CONTENT_TYPE).is_some_and(|it| it == "text/event-stream") {
        let last_event = Bytes::from_static(STREAM_ENDED.as_bytes());
        return console.while_authenticated(response, &session, None, last_event);
    }
    Ok(response)
}

fn error_response(HttpError { status, error, .. }: HttpError) -> Response {
    let error = match status {
        StatusCode::UNAUTHORIZED => RestError::new(status, 40101, error),
        StatusCode::FORBIDDEN => RestError::new(status, 40301, error),
        _ => RestError::from_status(status, error),
    };
    error.response()
}
