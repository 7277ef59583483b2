//! Fetches OAuth tokens with the client credentials grant (RFC 6749, section 4.4; KIP-768).
//!
//! A client's connections share one token, which is replaced after 80% of its lifetime. While the
//! provider is unavailable, the previous token is used until it expires.

use crate::https::{Endpoint, HttpResponse, Request};
use crate::tls::{InvalidSecurityConfig, Refused};
use keld_config::{ConnectionProtection, Properties, Secret, SslOptions};
use keld_env::{Env, Monotonic};
use keld_security::jaas::Login;
use keld_security::jwt::stated_expiry_ms;
use keld_types::{ErrorCode, base64};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::io;
use std::time::Duration;
use tokio::sync::Mutex;

/// The timeout of a token request. It is below a broker's default time for authentication.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

/// The minimum interval between token requests, because clients reconnect immediately.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// The lifetime that is assumed for a token that states none.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);

/// The longest time for which a token is kept.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);

const RESPONSE_BYTES_MAX: usize = 256 * 1024;

/// The number of characters of the provider's error that a message quotes.
const QUOTE_CHARS_MAX: usize = 200;

/// An identity provider's token endpoint, with the credentials of one OAuth client.
#[derive(Debug)]
pub(crate) struct TokenEndpoint {
    env: Env,
    endpoint: Endpoint,
    headers: Secret,
    form: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    token: Option<Token>,
    /// The error of the latest request, if it failed.
    failure: Option<FetchError>,
    requested_at: Option<Monotonic>,
}

#[derive(Debug)]
struct Token {
    text: Secret,
    renew_at: Monotonic,
    expires_at: Monotonic,
}

#[derive(Clone, Debug, thiserror::Error)]
enum FetchError {
    #[error("cannot get an OAuth token from sasl.oauthbearer.token.endpoint.url: {0}")]
    Unavailable(String),
    #[error(
        "the identity provider issued no token: {0}; check the client ID, secret and scope, and \
         sasl.oauthbearer.token.endpoint.url"
    )]
    Rejected(String),
}

impl TokenEndpoint {
    /// Takes the client ID, secret, scope and TLS options from `login`. Blocks while reading
    /// certificates.
    pub(crate) fn new(env: &Env, url: &str, login: &Login) -> Result<Self, InvalidSecurityConfig> {
        let (Some(id), Some(secret)) = (login.option("clientId"), login.option("clientSecret"))
        else {
            return Err(InvalidSecurityConfig(
                "fetching an OAuth token requires sasl.oauthbearer.client.credentials.client.id \
                 and sasl.oauthbearer.client.credentials.client.secret, or clientId and \
                 clientSecret in sasl.jaas.config; client assertions are not supported"
                    .to_owned(),
            ));
        };
        let endpoint = Endpoint::new(env, url, &provider_tls(Some(login))?).map_err(|error| {
            InvalidSecurityConfig(format!("sasl.oauthbearer.token.endpoint.url: {error}"))
        })?;

        // Like Kafka by default, this does not form-encode the ID and the secret.
        let basic = base64::encode(format!("{id}:{secret}").as_bytes());
        let headers = format!(
            "Authorization: Basic {basic}\r\nAccept: application/json\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nConnection: close\r\n"
        );
        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = login.option("scope").map(str::trim).filter(|it| !it.is_empty()) {
            form += &format!("&scope={}", utf8_percent_encode(scope, NON_ALPHANUMERIC));
        }

        let headers = Secret::from(headers.as_str());
        Ok(Self { env: env.clone(), endpoint, headers, form, state: Mutex::default() })
    }

    /// Returns the current token, after fetching one if that is due.
    pub(crate) async fn token(&self) -> io::Result<String> {
        // Held during the request, so that concurrent connections share its result.
        let mut state = self.state.lock().await;
        let now = self.env.clock.monotonic();
        let is_due = state.token.as_ref().is_none_or(|token| now >= token.renew_at);
        if is_due && state.requested_at.is_none_or(|at| now >= at + REQUEST_INTERVAL) {
            match self.fetch().await {
                Ok(token) => {
                    state.token = Some(token);
                    state.failure = None;
                }
                Err(error) => state.failure = Some(error),
            }
            state.requested_at = Some(self.env.clock.monotonic());
        }

        match (&state.token, &state.failure) {
            (Some(token), failure) if failure.is_none() || now < token.expires_at => {
                Ok(token.text.reveal().to_owned())
            }
            (_, Some(error @ FetchError::Rejected(_))) => {
                let code = ErrorCode::SASL_AUTHENTICATION_FAILED;
                Err(Refused::Login { code, message: error.to_string() }.into_error())
            }
            (_, failure) => {
                Err(io::Error::other(failure.as_ref().map(ToString::to_string).unwrap_or_default()))
            }
        }
    }

    /// Makes the next connection fetch a new token, because a broker rejected the current one.
    pub(crate) async fn renew(&self) {
        if let Some(token) = &mut self.state.lock().await.token {
            token.renew_at = Monotonic::ZERO;
        }
    }

    async fn fetch(&self) -> Result<Token, FetchError> {
        let request = Request {
            method: "POST",
            head: self.headers.reveal(),
            body: self.form.as_bytes(),
            answer_bytes_max: RESPONSE_BYTES_MAX,
            timeout: REQUEST_TIMEOUT,
        };
        let sent_at = self.env.clock.monotonic();
        let response = self.endpoint.ask(request).await;
        let response = response.map_err(|error| FetchError::Unavailable(error.to_string()))?;

        let (text, lifetime) = parse(&response, self.env.clock.wall_ms())?;
        Ok(Token { text, renew_at: sent_at + lifetime / 5 * 4, expires_at: sent_at + lifetime })
    }
}

/// Reads the token and its lifetime from the endpoint's response.
fn parse(response: &HttpResponse, now_ms: i64) -> Result<(Secret, Duration), FetchError> {
    let status = response.status;
    if status >= 500 || status == 429 {
        return Err(FetchError::Unavailable(format!("HTTP {status}")));
    }
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let Some(token) = body["access_token"].as_str().filter(|_| status < 300) else {
        let reason = body["error"].as_str().unwrap_or("no access_token");
        let reason: String = reason.chars().take(QUOTE_CHARS_MAX).collect();
        return Err(FetchError::Rejected(format!("HTTP {status}, {reason}")));
    };

    // `expires_in` is a number, but some providers send a string.
    let seconds = &body["expires_in"];
    let seconds = seconds.as_u64().or_else(|| seconds.as_str()?.parse().ok());
    let left_ms = stated_expiry_ms(token).and_then(|it| it.checked_sub(now_ms)?.try_into().ok());
    let lifetimes = [seconds.map(Duration::from_secs), left_ms.map(Duration::from_millis)];
    let lifetime = lifetimes.into_iter().flatten().min().unwrap_or(DEFAULT_LIFETIME);
    Ok((Secret::from(token), lifetime.min(LIFETIME_MAX)))
}

/// The TLS options for connections to an identity provider: the `ssl.*` options of the JAAS entry
/// `login`, or else the system's CAs.
pub fn provider_tls(login: Option<&Login>) -> Result<SslOptions, InvalidSecurityConfig> {
    let mut properties = Properties::default();
    for (name, value) in login.into_iter().flat_map(Login::options) {
        if name.starts_with("ssl.") {
            properties.set(name, value);
        }
    }
    ConnectionProtection::from_properties(&properties)
        .map(|protection| protection.ssl)
        .map_err(|error| InvalidSecurityConfig(format!("oauthbearer.sasl.jaas.config: {error}")))
}
