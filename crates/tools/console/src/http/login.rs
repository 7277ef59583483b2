//! The routes that describe, start and end a console session.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use keld_http::access::{AuthenticationError, Credentials, Rejection, Rule};
use keld_http::{Peer, read_body};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Console;
use crate::api_routes::LoginStep;
use crate::broker_access::WRONG_PASSWORD;
use crate::http_error::HttpError;
use crate::oidc::{AuthorizationResponse, LOGIN_TIMEOUT};
use crate::sessions::{Session, cookie, secret};
use crate::single_sign_on::{SsoContext, SsoSession};

/// The maximum size of a request body that is read before authentication.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The response of `api/session`, which a page requests first.
#[derive(Serialize)]
struct SessionInfo<'a> {
    cluster_id: &'a str,
    node: i32,
    version: &'a str,
    bootstrap: &'a str,
    /// Whether callers must authenticate.
    has_login: bool,
    has_password_login: bool,
    /// The redirect URI of single sign-on, if that is configured. Single sign-on works only for a
    /// console opened at this address.
    sso_redirect_uri: Option<&'a str>,
    user: Option<&'a str>,
    authenticated_by: Option<Authenticator>,
    /// The CSRF token.
    token: Option<&'a str>,
    is_keld: bool,
    is_read_only: bool,
    /// The cluster's name. It is set only in the standalone console (`keld console`), not in a
    /// node's built-in console.
    cluster: Option<&'a str>,
}

/// The part of a request that identifies the user.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Authenticator {
    Cookie,
    Header,
    Certificate,
}

/// The URL of the identity provider's page that the browser should open next, or a warning that
/// says why there is none.
#[derive(Serialize)]
struct ProviderPage {
    url: Option<String>,
    warning: Option<String>,
}

#[derive(Deserialize)]
struct PasswordLogin {
    user: String,
    #[serde(default)]
    password: String,
}

/// Handles a request that needs no session.
pub(super) async fn serve(
    console: &Console,
    step: LoginStep,
    head: &Parts,
    body: Body,
) -> Result<Response, HttpError> {
    match step {
        LoginStep::Describe => describe(console, head).await,
        LoginStep::Password => log_in(console, head, parse(head, body).await?).await,
        LoginStep::StartSingleSignOn => start_sso(console, head).await,
        LoginStep::FinishSingleSignOn => finish_sso(console, head, parse(head, body).await?).await,
    }
}

async fn parse<T: DeserializeOwned>(head: &Parts, body: Body) -> Result<T, HttpError> {
    let bytes = read_body(head, body, BODY_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| HttpError::new(error.status(), error.to_string()))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| HttpError::bad_request(format!("invalid request body: {error}")))
}

async fn describe(console: &Console, head: &Parts) -> Result<Response, HttpError> {
    let broker_access = console.broker_access()?;
    let cookie = console.session_cookie(head);
    let by_cookie = match cookie {
        // If the identity provider is down, the page must still offer the other ways to log in.
        Some(cookie) => console.logged_in(cookie).await.ok(),
        None => None,
    };
    let has_session = by_cookie.is_some();
    let session = match by_cookie {
        Some(session) => Some(session),
        None => if_authenticated(console.admit(&console.guard, head, Rule::Authenticated).await)?,
    };
    let credentials = session.as_ref().and_then(|session| session.identity.credentials());
    let info = SessionInfo {
        cluster_id: &console.about.cluster_id,
        node: console.node,
        version: console.about.version,
        bootstrap: broker_access.advertised.as_deref().unwrap_or("localhost:9092"),
        has_login: broker_access.has_login(),
        has_password_login: broker_access.has_passwords(),
        sso_redirect_uri: console.oidc.as_ref().map(|oidc| oidc.redirect_uri.as_str()),
        user: session.as_ref().and_then(Session::user),
        authenticated_by: credentials.map(|credentials| match credentials {
            _ if has_session => Authenticator::Cookie,
            Credentials::Certificate(_) => Authenticator::Certificate,
            Credentials::Password { .. } | Credentials::Token(_) => Authenticator::Header,
        }),
        token: session.as_ref().map(|session| session.token.as_str()),
        is_keld: true,
        is_read_only: false,
        cluster: None,
    };
    let is_stale = cookie.is_some() && !has_session;
    let removal = is_stale.then(|| [remove_cookie(&console.cookie_name())]);
    Ok((removal, axum::Json(info)).into_response())
}

fn if_authenticated(result: Result<Session, HttpError>) -> Result<Option<Session>, HttpError> {
    match result {
        Err(error) if error.status == StatusCode::UNAUTHORIZED => Ok(None),
        result => result.map(Some),
    }
}

async fn log_in(
    console: &Console,
    head: &Parts,
    PasswordLogin { user, password }: PasswordLogin,
) -> Result<Response, HttpError> {
    let credentials = Credentials::Password { user, password: password.as_str().into() };
    let identity = match console.guard.log_in(credentials, &Peer::of(head)).await {
        Err(Rejection::InvalidCredentials(_)) => {
            return Err(HttpError::unauthorized(WRONG_PASSWORD));
        }
        identity => identity?,
    };
    let cookie = store(console, head, console.new_session(identity).await?)?;
    Ok((StatusCode::NO_CONTENT, [cookie]).into_response())
}

fn sso_context(console: &Console) -> Result<SsoContext, HttpError> {
    let runtime = console.runtime()?;
    let client = runtime.oidc.clone().ok_or_else(|| {
        HttpError::bad_request("single sign-on is not configured: set keld.console.oidc.issuer")
    })?;
    Ok(SsoContext {
        env: runtime.env.clone(),
        client: client?,
        guard: console.guard.clone(),
        broker_access: Arc::clone(console.broker_access()?),
    })
}

/// The name of the cookie that binds a pending login to the browser.
fn pending_cookie_name(console: &Console) -> String {
    format!("{}_login", console.cookie_name())
}

async fn start_sso(console: &Console, head: &Parts) -> Result<Response, HttpError> {
    let (client, random) =
        (sso_context(console)?.client, secret().map_err(HttpError::unavailable)?);
    let request = console.runtime()?.run(async move { client.start(&random).await }).await??;
    let (name, cookie) = set_cookie(head, &pending_cookie_name(console), &request.cookie);
    let cookie = (name, format!("{cookie}; Max-Age={}", LOGIN_TIMEOUT.as_secs()));
    let page = ProviderPage { url: Some(request.url), warning: None };
    Ok(([cookie], axum::Json(page)).into_response())
}

async fn finish_sso(
    console: &Console,
    head: &Parts,
    response: AuthorizationResponse,
) -> Result<Response, HttpError> {
    let (context, peer, name) =
        (sso_context(console)?, Peer::of(head), pending_cookie_name(console));
    let pending = cookie(&head.headers, &name).unwrap_or_default().to_owned();
    let work = async move {
        let tokens = context.client.finish(&pending, response).await.inspect_err(|error| {
            let reason = error.to_string().replace(char::is_control, " ");
            context.guard.login_failed(&peer, &AuthenticationError(reason));
        })?;
        SsoSession::start(context, peer, tokens).await
    };
    let sso = console.runtime()?.run(work).await??;
    let (identity, brokers) = sso.current().await?;
    let token = secret().map_err(HttpError::unavailable)?;
    let cookie = store(console, head, Session { identity, brokers, token, sso: Some(sso) })?;
    Ok((StatusCode::NO_CONTENT, AppendHeaders([cookie, remove_cookie(&name)])).into_response())
}

/// Stores a new session in place of the browser's previous one, and returns its cookie header.
fn store(console: &Console, head: &Parts, session: Session) -> Result<CookieHeader, HttpError> {
    let runtime = console.runtime()?;
    if let Some(previous) = console.session_cookie(head) {
        runtime.sessions.remove(previous);
    }
    let cookie = runtime.sessions.create(session, runtime.env.clock.monotonic());
    Ok(set_cookie(head, &console.cookie_name(), &cookie.map_err(HttpError::unavailable)?))
}

/// Ends the caller's session. After single sign-on, the response has the provider's logout page.
pub(super) async fn log_out(console: &Console, session: Session) -> Result<Response, HttpError> {
    let runtime = console.runtime()?;
    runtime.sessions.remove_by_token(&session.token);
    let removal = [remove_cookie(&console.cookie_name())];
    let Some(sso) = session.sso else {
        return Ok((StatusCode::NO_CONTENT, removal).into_response());
    };
    let page = match runtime.run(async move { sso.logout_url().await }).await? {
        Ok(url) => ProviderPage { url, warning: None },
        Err(error) => {
            let warning = format!("you are logged out of the console only, because {error}");
            ProviderPage { url: None, warning: Some(warning) }
        }
    };
    Ok((removal, axum::Json(page)).into_response())
}

type CookieHeader = (HeaderName, String);

fn set_cookie(head: &Parts, name: &str, value: &str) -> CookieHeader {
    // `Origin` has the browser's scheme, also behind a proxy that terminates TLS.
    let origin = head.headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok());
    let secure = if origin.is_some_and(|it| it.starts_with("https://")) { "; Secure" } else { "" };
    // Without `Path` the cookie applies only to `api/`, behind any proxy prefix.
    (header::SET_COOKIE, format!("{name}={value}; HttpOnly; SameSite=Strict{secure}"))
}

fn remove_cookie(name: &str) -> CookieHeader {
    (header::SET_COOKIE, format!("{name}=; Max-Age=0; HttpOnly; SameSite=Strict"))
}
