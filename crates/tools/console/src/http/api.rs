//! Serves the API of a node's console: authenticates a request and runs its handler.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use keld_http::access::Rule;
use keld_ops::records::may_alter_cluster;

use super::authentication::SESSION_ENDED;
use super::{Console, login};
use crate::api_routes::{self, CallHandler, Handler};
use crate::cli_connection_option::CommandTarget;
use crate::handler_dispatch::{Caller, has_dry_run, read_params, shows_records};
use crate::http_error::HttpError;

/// The timeout for the web console's read-only requests to brokers. It is short so that a dead
/// broker does not stall a web page.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Handles a request to the path `at` below `api/`.
pub(super) async fn serve(
    console: &Arc<Console>,
    at: &str,
    head: Parts,
    body: Body,
) -> Result<Response, HttpError> {
    let broker_access = console.broker_access()?;
    if !matches!(head.method, Method::GET | Method::POST) {
        let error = "the method must be GET or POST";
        return Err(HttpError::new(StatusCode::METHOD_NOT_ALLOWED, error));
    }
    console.guard.check_browser(&head, broker_access.has_login())?;
    let Some(route) = api_routes::find(head.method.as_str(), at) else {
        console.admit_to_api(&head, Rule::Authenticated).await?;
        let error = format!("there is no endpoint {} {at}", head.method);
        return Err(HttpError::new(StatusCode::NOT_FOUND, error));
    };
    let handler = match route.handler {
        Handler::Login(step) => return login::serve(console, step, &head, body).await,
        Handler::Logout => {
            let session = console.admit_to_api(&head, route.rule).await?;
            read_params(false, &head, body).await?;
            return login::log_out(console, session).await;
        }
        Handler::Call(handler) => handler,
    };
    let session = console.admit_to_api(&head, route.rule).await?;
    let params = read_params(has_dry_run(handler), &head, body).await?;
    let runtime = console.runtime()?;
    let client = session.brokers.client("keld-console", session.identity.host());

    let mut masked_fields = console.masked_fields.as_slice();
    if !masked_fields.is_empty() && console.has_authorizer && shows_records(handler) {
        let client = client.clone();
        if runtime.run(async move { may_alter_cluster(&client).await }).await?? {
            masked_fields = &[];
        }
    }
    let caller = Caller {
        runtime,
        client,
        masked_fields,
        user: session.user(),
        target: &CommandTarget { bootstrap: broker_access.advertised.clone(), profile: None },
        read_timeout: READ_TIMEOUT,
    };
    match caller.call(handler, &head, params).await {
        Ok(events) if matches!(handler, CallHandler::Records | CallHandler::Sql) => {
            let data = HttpError::unauthorized(SESSION_ENDED).json();
            let last_event = format!("event: unauthenticated\ndata: {data}\n\n");
            let cookie = console.session_cookie(&head).map(str::to_owned);
            console.while_authenticated(events, &session, cookie, last_event.into())
        }
        Ok(response) => Ok(response),
        Err(error) => {
            console.end_if_brokers_reject(&session).await?;
            Err(error)
        }
    }
}
