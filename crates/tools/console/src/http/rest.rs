//! Authenticates requests to the REST proxy and runs them on the console's thread.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use keld_http::{pairs, whole_body};
use keld_rest_proxy as rest;
use keld_types::base64;

use super::{BODY_BYTES_MAX, Console, client};
use crate::broker_access::BrokerAccess;
use crate::csrf::refusal;
use crate::http_error::HttpError;
use crate::runtime::ConsoleRuntime;
use crate::sessions::{Session, secret};

/// Handles a request to the Confluent-compatible REST proxy.
pub(super) async fn serve(
    console: &Arc<Console>,
    head: Parts,
    body: Body,
) -> Result<Response, rest::RestError> {
    let text = |name: header::HeaderName| {
        let value = head.headers.get(name).and_then(|value| value.to_str().ok());
        value.unwrap_or_default().to_owned()
    };
    if head.uri.path() == "/openapi.json" {
        return Ok(axum::Json(rest::openapi(console.about.version)).into_response());
    }
    let http_error = |http_error: HttpError| {
        rest::RestError::new(http_error.status, http_error.status.as_u16().into(), http_error.error)
    };
    let (call, parts) = rest::find(head.method.as_str(), head.uri.path())?;
    let (runtime, broker_access) =
        (console.runtime().map_err(http_error)?, console.broker_access().map_err(http_error)?);
    if let Some(reason) = refusal(&head.headers, &console.names, broker_access.has_login()) {
        return Err(rest::RestError::new(StatusCode::FORBIDDEN, 40301, reason));
    }
    let content_type = text(header::CONTENT_TYPE);
    // Browsers send text and form bodies cross-site without a CORS preflight.
    if head.method != Method::GET && !content_type.is_empty() && !content_type.contains("json") {
        let message = format!("{content_type} is no JSON");
        return Err(rest::RestError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, 415, message));
    }
    let session =
        console.authenticate(runtime, broker_access, &text(header::AUTHORIZATION)).await?;
    let body = whole_body(body, BODY_BYTES_MAX).await.ok_or_else(|| {
        let message = format!("the body has not come whole, or is over {BODY_BYTES_MAX} bytes");
        rest::RestError::new(StatusCode::PAYLOAD_TOO_LARGE, 413, message)
    })?;
    let query = head.uri.query().unwrap_or_default();
    let validate_only = rest::is_validate_only(call, head.method.as_str(), query, &body)?;
    let last_event = head.headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let client = client(broker_access, &session, "keld-rest");
    let lent = console.about.lent.registry;
    let request = rest::RestRequest {
        schemas: runtime.schemas.of(&session.token, &client, lent),
        client,
        user: session.user,
        cluster: console.about.cluster_id.clone(),
        base: format!("http://{}", text(header::HOST)),
        parts,
        query: pairs(query).collect(),
        body,
        validate_only,
        content_type,
        accept: text(header::ACCEPT),
        last_event: last_event.map(str::to_owned),
        consumers: Arc::clone(&runtime.consumers),
    };
    runtime.run(rest::answer(call, request)).await.map_err(http_error)?
}

impl Console {
    /// Authenticates a REST proxy request with HTTP Basic and the user's Kafka credentials.
    async fn authenticate(
        &self,
        runtime: &ConsoleRuntime,
        broker_access: &BrokerAccess,
        authorization: &str,
    ) -> Result<Session, rest::RestError> {
        if let Some(anonymous) = &runtime.anonymous {
            return Ok(anonymous.clone());
        }
        let now = runtime.env.clock.monotonic();
        if let Some(known) = runtime.sessions.find(authorization, now) {
            return Ok(known);
        }
        let unknown = |reason: &str| rest::RestError::new(StatusCode::UNAUTHORIZED, 40101, reason);
        let login =
            authorization.strip_prefix("Basic ").and_then(|text| base64::decode(text.trim()));
        let login = login.and_then(|bytes| String::from_utf8(bytes).ok());
        let login = login.as_deref().and_then(|login| login.split_once(':'));
        let Some((user, password)) = login else {
            return Err(unknown(
                "say who you are by basic authentication, as your Kafka clients do",
            ));
        };
        let (own, env) = (broker_access.clone(), runtime.env.clone());
        let (user, password) = (user.to_owned(), password.to_owned());
        let name = user.clone();
        let work = async move { own.log_in(&env, &name, &password).await };
        let env = runtime.run(work).await.map_err(|http_error| unknown(&http_error.error))?;
        let env = env.map_err(|reason| unknown(&reason))?;
        let token = secret().map_err(|reason| unknown(&reason))?;
        let session = Session { user: Some(user), env, token };
        runtime.sessions.insert(authorization, session.clone(), now);
        Ok(session)
    }
}
