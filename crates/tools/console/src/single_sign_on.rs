//! The session of a user who logged in at the identity provider. It lasts as long as its tokens,
//! and refreshes them on use.

use std::sync::Arc;
use std::time::Duration;

use keld_config::Secret;
use keld_env::{Env, Monotonic};
use keld_http::Peer;
use keld_http::access::{Guard, Identity};
use tokio::sync::{Mutex, oneshot};

use crate::broker_access::{BrokerAccess, BrokerConnector};
use crate::http_error::HttpError;
use crate::oidc::{OidcClient, OidcError, Tokens};

/// The backoff after a refresh for which the provider was unavailable.
const REFRESH_BACKOFF: Duration = Duration::from_secs(2);

/// The services that a single sign-on session uses.
#[derive(Clone, Debug)]
pub(crate) struct SsoContext {
    pub(crate) env: Env,
    pub(crate) client: Arc<OidcClient>,
    pub(crate) guard: Guard,
    pub(crate) broker_access: Arc<BrokerAccess>,
}

/// A single sign-on session. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct SsoSession(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    context: SsoContext,
    peer: Peer,
    tokens: Tokens,
    identity: Identity,
    brokers: BrokerConnector,
    /// The error and the time of the latest token refresh, if it failed.
    failure: Option<(OidcError, Monotonic)>,
}

impl SsoSession {
    /// Starts the session of the user that `tokens` name.
    pub(crate) async fn start(
        context: SsoContext,
        peer: Peer,
        tokens: Tokens,
    ) -> Result<Self, HttpError> {
        let identity = identity(&context, &peer, &tokens);
        let brokers = context.broker_access.connector(&context.env, &identity).await?;
        let state = State { context, peer, tokens, identity, brokers, failure: None };
        Ok(Self(Arc::new(Mutex::new(state))))
    }

    /// The user's current identity and connector, after a refresh if one is due.
    ///
    /// Fails with 401 if the provider refuses the refresh, and with 503 if the tokens have expired
    /// while it is unavailable. In the second case the session resumes when the provider is back.
    pub(crate) async fn current(&self) -> Result<(Identity, BrokerConnector), HttpError> {
        let mut state = Arc::clone(&self.0).lock_owned().await;
        if !state.is_refresh_due() {
            return state.current();
        }
        // The refresh has a task of its own, so that it completes even if the request is cancelled.
        let (spawn, (sender, result)) = (Arc::clone(&state.context.env.spawn), oneshot::channel());
        let refresh = async move {
            let refreshed = state.refresh().await;
            sender.send(refreshed.and_then(|()| state.current())).ok();
        };
        spawn.spawn_on(0, "refresh tokens", Box::pin(refresh));
        result
            .await
            .unwrap_or_else(|_| Err(HttpError::unavailable("the token refresh was aborted")))
    }

    /// The provider's logout page for this session, if there is one.
    pub(crate) async fn logout_url(&self) -> Result<Option<String>, OidcError> {
        let (client, id_token) = {
            let state = self.0.lock().await;
            (Arc::clone(&state.context.client), Secret::clone(&state.tokens.id_token))
        };
        client.logout_url(&id_token).await
    }
}

impl State {
    fn is_refresh_due(&self) -> bool {
        let clock = &self.context.env.clock;
        let may_retry = self.failure.as_ref().is_none_or(|(error, at)| {
            error.is_retriable() && clock.monotonic().saturating_sub(*at) >= REFRESH_BACKOFF
        });
        may_retry && self.tokens.is_refresh_due(clock.wall_ms())
    }

    async fn refresh(&mut self) -> Result<(), HttpError> {
        let SsoContext { env, client, broker_access, .. } = &self.context;
        if let Err(error) = client.refresh(&mut self.tokens).await {
            tracing::info!(principal = %self.identity.principal(), %error, "cannot refresh a console session");
            self.failure = Some((error, env.clock.monotonic()));
            return Ok(());
        }
        self.failure = None;
        let identity = identity(&self.context, &self.peer, &self.tokens);
        if identity.principal().groups() != self.identity.principal().groups() {
            self.brokers = broker_access.connector(env, &identity).await?;
        }
        self.identity = identity;
        Ok(())
    }

    fn current(&self) -> Result<(Identity, BrokerConnector), HttpError> {
        match &self.failure {
            Some((error, _)) if !error.is_retriable() => {
                Err(HttpError::unauthorized(format!("the session has ended: {error}")))
            }
            Some((error, _)) if !self.identity.is_current() => Err(error.clone().into()),
            _ => Ok((self.identity.clone(), self.brokers.clone())),
        }
    }
}

fn identity(context: &SsoContext, peer: &Peer, tokens: &Tokens) -> Identity {
    context.guard.log_in_verified(tokens.owner().clone(), tokens.id_token.clone(), peer)
}
