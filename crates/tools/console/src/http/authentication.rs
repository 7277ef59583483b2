//! Finds the session of a request, and ends sessions whose credentials are no longer valid.
//!
//! `keld_http::access` verifies credentials and applies the `Origin` and `Host` policy. This module
//! adds the console's session cookie and CSRF token, and the caller's connection to the brokers.

use std::io::ErrorKind;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use keld_http::Peer;
use keld_http::access::{Credentials, Guard, Identity, Rejection, Rule, on_cluster, on_topic};
use keld_rest_proxy::is_revoked;

use super::Console;
use crate::http_error::HttpError;
use crate::runtime::SESSION_CHECK_INTERVAL;
use crate::sessions::{Session, cookie, require_token, secret};

/// The error message for a session that has expired or was logged out, or whose password is no
/// longer valid.
pub(super) const SESSION_ENDED: &str = "the session has ended: log in again";

impl Console {
    /// The name of the session cookie. It includes the node ID, because browsers do not separate
    /// cookies by port.
    pub(super) fn cookie_name(&self) -> String {
        let id = self.about.cluster_id.chars().filter(char::is_ascii_alphanumeric).take(8);
        format!("keld_{}_{}", id.collect::<String>(), self.node)
    }

    /// Returns the request's session cookie. Always `None` if the console does not require users to
    /// log in.
    pub(super) fn session_cookie<'a>(&self, head: &'a Parts) -> Option<&'a str> {
        let has_login = self.broker_access().is_ok_and(|access| access.has_login());
        cookie(&head.headers, &self.cookie_name()).filter(|_| has_login)
    }

    /// Admits a request to the console API, by its session cookie or else by its credentials.
    pub(super) async fn admit_to_api(
        &self,
        head: &Parts,
        rule: Rule,
    ) -> Result<Session, HttpError> {
        // A request whose session has ended must not continue as the browser's certificate.
        let Some(cookie) = self.session_cookie(head) else {
            let session = self.admit(&self.guard, head, rule).await?;
            if session.user().is_none() {
                require_token(head, &session.token)?;
            }
            return Ok(session);
        };
        let mut session = self.logged_in(cookie).await?;
        session.identity = session.identity.at(Peer::of(head).address());
        require_token(head, &session.token)?;
        match rule {
            Rule::Cluster(operation) => session.identity.require(on_cluster(operation))?,
            Rule::Topic(operation, name) => session.identity.require(on_topic(operation, name))?,
            Rule::Public
            | Rule::Authenticated
            | Rule::Filtered
            | Rule::Resource(_)
            | Rule::Forwarded => {}
        }
        Ok(session)
    }

    /// Admits a request by its `Authorization` header or client certificate, or anonymously.
    pub(super) async fn admit(
        &self,
        guard: &Guard,
        head: &Parts,
        rule: Rule,
    ) -> Result<Session, HttpError> {
        let runtime = self.runtime()?;
        let identity = guard.admit(head, rule).await?;
        let principal = identity.principal();
        let key = match identity.credentials() {
            None if self.broker_access()?.has_login() => {
                return Err(Rejection::MissingCredentials(guard.methods()).into());
            }
            None => String::new(),
            Some(Credentials::Password { user, password }) => {
                format!("password {user:?} {}", password.reveal())
            }
            Some(_) => format!("principal {:?} {:?}", principal.to_string(), principal.groups()),
        };
        let now = runtime.env.clock.monotonic();
        let cached = runtime.cached_sessions.find(&key, now);
        if let Some(session) = cached.filter(|session| !is_revoked(&session.identity)) {
            return Ok(Session { identity, ..session });
        }
        let session = self.new_session(identity).await?;
        runtime.cached_sessions.insert(&key, session.clone(), now);
        Ok(session)
    }

    /// Connects to the brokers as `identity`.
    pub(super) async fn new_session(&self, identity: Identity) -> Result<Session, HttpError> {
        let (runtime, access) = (self.runtime()?, Arc::clone(self.broker_access()?));
        let (env, caller) = (runtime.env.clone(), identity.clone());
        let brokers = runtime.run(async move { access.connector(&env, &caller).await }).await??;
        let token = match identity.credentials() {
            None => runtime.anonymous_token.clone(),
            Some(_) => secret().map_err(HttpError::unavailable)?,
        };
        Ok(Session { identity, brokers, token, sso: None })
    }

    /// The session of `cookie`, if its credentials are still valid.
    pub(super) async fn logged_in(&self, cookie: &str) -> Result<Session, HttpError> {
        let runtime = self.runtime()?;
        let session = runtime.sessions.find(cookie, runtime.env.clock.monotonic());
        let session = session.ok_or_else(|| HttpError::unauthorized(SESSION_ENDED))?;
        let renewed = renewed(session).await;
        if renewed.as_ref().is_err_and(|error| error.status == StatusCode::UNAUTHORIZED) {
            runtime.sessions.remove(cookie);
        }
        renewed
    }

    /// Checks, after a failed request, whether the brokers still accept the session's password, and
    /// ends the session if they do not.
    ///
    /// This catches a password that was changed only for the SASL mechanism that the session uses.
    pub(super) async fn end_if_brokers_reject(&self, session: &Session) -> Result<(), HttpError> {
        if !matches!(session.identity.credentials(), Some(Credentials::Password { .. })) {
            return Ok(());
        }
        let (runtime, brokers) = (self.runtime()?, session.brokers.clone());
        let connect = async move { brokers.env.network.connect(brokers.address).await.map(drop) };
        // An unreachable broker does not count as a rejection.
        if runtime.run(connect).await?.is_err_and(|it| it.kind() == ErrorKind::PermissionDenied) {
            runtime.sessions.remove_by_token(&session.token);
            runtime.cached_sessions.remove_by_token(&session.token);
            let error = "the brokers no longer accept this session's credentials";
            return Err(HttpError::unauthorized(error));
        }
        Ok(())
    }

    /// Ends a stream of server-sent events with `last_event` when its session ends. No event passes
    /// after a password change. Expiry and logout are noticed within [`SESSION_CHECK_INTERVAL`].
    pub(super) fn while_authenticated(
        self: &Arc<Self>,
        events: Response,
        session: &Session,
        cookie: Option<String>,
        last_event: Bytes,
    ) -> Result<Response, HttpError> {
        let (console, identity) = (Arc::clone(self), Arc::new(session.identity.clone()));
        let clock = Arc::clone(&self.runtime()?.env.clock);
        let caller = Arc::clone(&identity);
        let ended = async move {
            loop {
                clock.sleep_until(clock.monotonic() + SESSION_CHECK_INTERVAL).await;
                let is_valid = match &cookie {
                    None => caller.is_current(),
                    // The stream's connections have the groups with which it started.
                    Some(cookie) => console.logged_in(cookie).await.is_ok_and(|session| {
                        session.identity.principal().groups() == caller.principal().groups()
                    }),
                };
                if !is_valid {
                    return;
                }
            }
        };
        Ok(events.map(|body| {
            let state = Some((body.into_data_stream(), Box::pin(ended)));
            Body::from_stream(stream::unfold(state, move |state| {
                let (identity, last_event) = (Arc::clone(&identity), last_event.clone());
                async move {
                    let (mut events, mut ended) = state?;
                    let event = tokio::select! {
                        biased;
                        () = &mut ended => None,
                        event = events.next() => (!is_revoked(&identity)).then_some(event?),
                    };
                    Some(match event {
                        Some(event) => (event, Some((events, ended))),
                        None => (Ok(last_event), None),
                    })
                }
            }))
        }))
    }
}

/// Returns `session`, after refreshing its single sign-on tokens if that is due. Fails if its
/// credentials are no longer valid.
async fn renewed(mut session: Session) -> Result<Session, HttpError> {
    if let Some(sso) = &session.sso {
        (session.identity, session.brokers) = sso.current().await?;
    }
    if !session.identity.is_current() {
        return Err(HttpError::unauthorized(SESSION_ENDED));
    }
    Ok(session)
}
