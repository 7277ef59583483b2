//! Authenticates requests to the REST proxy and runs them on the console's thread.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use keld_http::read_body;
use keld_rest_proxy::{Caller, RestError, Route, openapi};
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
) -> Result<Response, RestError> {
    if head.uri.path() == "/openapi.json" {
        return Ok(axum::Json(openapi(console.about.version)).into_response());
    }
    let route = Route::find(head.method.as_str(), head.uri.path())?;
    let runtime = console.runtime().map_err(rest_error)?;
    let broker_access = console.broker_access().map_err(rest_error)?;
    if let Some(reason) = refusal(&head.headers, &console.names, broker_access.has_login()) {
        return Err(RestError::new(StatusCode::FORBIDDEN, 40301, reason));
    }
    let authorization = head.headers.get(header::AUTHORIZATION);
    let authorization = authorization.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let session = console.authenticate(runtime, broker_access, authorization).await?;
    let body = read_body(body, BODY_BYTES_MAX).await;
    let body = body.map_err(|error| RestError::from_status(error.status(), error.to_string()))?;
    let caller = Caller {
        client: client(broker_access, &session, "keld-rest"),
        user: session.user,
        session: session.token,
        cluster_id: console.about.cluster_id.clone(),
    };
    let proxy = Arc::clone(&runtime.rest_proxy);
    let response = runtime.run(async move { proxy.handle(route, caller, head, body).await });
    response.await.map_err(rest_error)?
}

fn rest_error(error: HttpError) -> RestError {
    RestError::from_status(error.status, error.error)
}

impl Console {
    /// Authenticates a REST proxy request with HTTP Basic and the user's Kafka credentials.
    async fn authenticate(
        &self,
        runtime: &ConsoleRuntime,
        broker_access: &BrokerAccess,
        authorization: &str,
    ) -> Result<Session, RestError> {
        if let Some(anonymous) = &runtime.anonymous {
            return Ok(anonymous.clone());
        }
        let now = runtime.env.clock.monotonic();
        if let Some(known) = runtime.sessions.find(authorization, now) {
            return Ok(known);
        }
        let unauthorized = |reason: &str| RestError::new(StatusCode::UNAUTHORIZED, 40101, reason);
        let login =
            authorization.strip_prefix("Basic ").and_then(|text| base64::decode(text.trim()));
        let login = login.and_then(|bytes| String::from_utf8(bytes).ok());
        let login = login.as_deref().and_then(|login| login.split_once(':'));
        let Some((user, password)) = login else {
            return Err(unauthorized(
                "authentication required (HTTP Basic): send your Kafka username and password",
            ));
        };
        let (own, env) = (broker_access.clone(), runtime.env.clone());
        let (user, password) = (user.to_owned(), password.to_owned());
        let name = user.clone();
        let work = async move { own.log_in(&env, &name, &password).await };
        let env = runtime.run(work).await.map_err(rest_error)?;
        let env = env.map_err(|reason| unauthorized(&reason))?;
        let token = secret().map_err(|reason| unauthorized(&reason))?;
        let session = Session { user: Some(user), env, token };
        runtime.sessions.insert(authorization, session.clone(), now);
        Ok(session)
    }
}
