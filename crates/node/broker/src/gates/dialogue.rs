//! The server side of the SASL handshake and authentication.
//!
//! ```text
//! ApiVersions -> SaslHandshake 1 -> SaslAuthenticate, as often as the mechanism needs
//!             \> SaslHandshake 0 -> raw frames with the mechanism's own messages
//! ```
//!
//! Any other request, or a failed authentication, closes the connection.

use super::accounts::ListenerAccounts;
use bytes::{Bytes, BytesMut};
use keld_env::Monotonic;
use keld_security::sasl::{Denied, Exchange, Mechanism, Proven, Step};
use keld_types::{ErrorCode, Principal, Proof};
use keld_wire::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use keld_wire::{
    ApiKey, Decode as _, Decoder, EncodedPart, RequestPreamble, Response, Str, encode_response,
};
use std::sync::Arc;
use std::time::Duration;

/// The SASL state machine of one connection.
#[derive(Debug)]
pub(super) struct Dialogue {
    accounts: Arc<ListenerAccounts>,
    state: State,
    /// The previous session, during re-authentication.
    before: Option<Login>,
}

#[derive(Debug)]
enum State {
    /// Expects ApiVersions or SaslHandshake.
    Beginning,
    /// Expects SaslHandshake.
    Asked,
    /// Expects the mechanism's messages, in SaslAuthenticate requests or raw frames.
    Proving { mechanism: Mechanism, exchange: Box<Exchange>, is_framed: bool },
}

/// An authenticated user and the session's expiry.
#[derive(Clone, Debug)]
pub(super) struct Login {
    pub(super) user: String,
    /// The groups listed in the token.
    pub(super) groups: Vec<String>,
    pub(super) mechanism: Mechanism,
    pub(super) proof: Proof,
    pub(super) ends_at: Option<Monotonic>,
}

impl Login {
    pub(super) fn principal(&self) -> Principal {
        Principal::new("User", &*self.user).in_groups(self.groups.clone())
    }
}

/// The bytes to send and, on success, the session with its lifetime in milliseconds.
type Next = (Vec<u8>, Option<(Login, i64)>);

/// The next action after a frame. Responses include their length prefix.
#[derive(Debug)]
pub(super) enum Said {
    /// Pass this ApiVersions request to the request handler.
    Ask(Bytes),
    /// Send this, and wait for more.
    Answer(Bytes),
    /// Send this. The client is authenticated.
    Known { answer: Bytes, login: Login },
    /// Send this after the failure delay, then close the connection.
    Denied { answer: Option<Bytes>, reason: String },
}

impl Dialogue {
    pub(super) fn new(accounts: Arc<ListenerAccounts>) -> Self {
        Self { accounts, state: State::Beginning, before: None }
    }

    /// Starts a re-authentication, which expects SaslHandshake.
    pub(super) fn again(accounts: Arc<ListenerAccounts>, before: Login) -> Self {
        Self { accounts, state: State::Asked, before: Some(before) }
    }

    pub(super) fn take(&mut self, frame: Bytes) -> Said {
        if let State::Proving { is_framed: false, .. } = self.state {
            return self.take_plain(&frame);
        }
        let mut input = Decoder::new(frame.clone());
        let Ok(preamble) = RequestPreamble::decode(&mut input) else {
            return denied(
                "Invalid request, potential reasons: kafka client configured with the wrong \
                 security protocol, it does not support KIP-43 or it is not a kafka client.",
            );
        };
        let (key, version) = (preamble.api_key, preamble.version());
        let correlation = preamble.header.correlation_id;
        match (key, &self.state) {
            // May be repeated after an unsupported-version response (KIP-511).
            (ApiKey::ApiVersions, State::Beginning | State::Asked) => {
                self.state = State::Asked;
                Said::Ask(frame)
            }
            (ApiKey::SaslHandshake, State::Beginning | State::Asked) => {
                match SaslHandshakeRequest::decode(&mut input, version) {
                    Ok(request) => self.choose(&request.mechanism, version, correlation),
                    Err(error) => denied(&error.to_string()),
                }
            }
            (ApiKey::SaslAuthenticate, State::Proving { .. }) => {
                match SaslAuthenticateRequest::decode(&mut input, version) {
                    Ok(request) => self.prove(&request.auth_bytes, version, correlation),
                    Err(error) => denied(&error.to_string()),
                }
            }
            (key, State::Proving { .. }) => {
                let name = key.name();
                denied(&format!(
                    "Unexpected Kafka request of type {name} during SASL authentication."
                ))
            }
            (key, State::Beginning | State::Asked) => {
                let name = key.name();
                denied(&format!("Unexpected Kafka request of type {name} during SASL handshake."))
            }
        }
    }

    /// Begins the exchange of the mechanism that the client wants.
    fn choose(&mut self, name: &str, version: i16, correlation: i32) -> Said {
        let offered = &self.accounts.mechanisms;
        let chosen = Mechanism::named(name).filter(|mechanism| offered.contains(mechanism));
        let mechanisms = offered.iter().map(|known| Str::from_static(known.name())).collect();
        let error_code = match chosen {
            Some(_) => ErrorCode::NONE,
            None => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
        };
        let answer =
            SaslHandshakeResponse { error_code, mechanisms, ..SaslHandshakeResponse::default() };
        let answer = encoded(correlation, answer.into(), version);
        let Some(mechanism) = chosen else {
            return Said::Denied { answer, reason: format!("Unsupported SASL mechanism {name}") };
        };
        let exchange = Box::new(Exchange::new(mechanism));
        self.state = State::Proving { mechanism, exchange, is_framed: version > 0 };
        Said::Answer(answer.unwrap_or_default())
    }

    /// Handles a SASL message in a SaslAuthenticate request.
    fn prove(&mut self, message: &[u8], version: i16, correlation: i32) -> Said {
        let respond = |response: SaslAuthenticateResponse| {
            encoded(correlation, response.into(), version).unwrap_or_default()
        };
        match self.step(message) {
            Ok((message, login)) => {
                let answer = respond(SaslAuthenticateResponse {
                    auth_bytes: message.into(),
                    session_lifetime_ms: login.as_ref().map_or(0, |(_, lifetime_ms)| *lifetime_ms),
                    ..SaslAuthenticateResponse::default()
                });
                match login {
                    Some((login, _)) => Said::Known { answer, login },
                    None => Said::Answer(answer),
                }
            }
            Err((denied, mechanism)) => {
                let what =
                    if self.before.is_some() { "re-authentication" } else { "authentication" };
                let told = denied.told.unwrap_or_else(|| {
                    format!(
                        "Authentication failed during {what} due to invalid credentials with SASL \
                         mechanism {mechanism}"
                    )
                });
                let answer = respond(SaslAuthenticateResponse {
                    error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
                    error_message: Some(Str::from(told.as_str())),
                    ..SaslAuthenticateResponse::default()
                });
                Said::Denied { answer: Some(answer), reason: denied.reason }
            }
        }
    }

    /// Handles a SASL message in a raw frame.
    fn take_plain(&mut self, message: &[u8]) -> Said {
        match self.step(message) {
            Ok((message, None)) => Said::Answer(framed(&message)),
            Ok((message, Some((login, _)))) => Said::Known { answer: framed(&message), login },
            Err((error, _)) => denied(&error.reason),
        }
    }

    /// Advances the mechanism by one message.
    fn step(&mut self, message: &[u8]) -> Result<Next, (Denied, Mechanism)> {
        let State::Proving { mechanism, exchange, .. } = &mut self.state else {
            let reason = "no mechanism was chosen".to_owned();
            return Err((Denied { reason, told: None }, Mechanism::Plain));
        };
        let mechanism = *mechanism;
        let refuse = |text: String| (Denied { reason: text.clone(), told: Some(text) }, mechanism);
        if let Some(before) = self.before.as_ref().filter(|before| before.mechanism != mechanism) {
            return Err(refuse(format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for \
                 re-authentication of mechanism '{}'",
                before.mechanism
            )));
        }
        match exchange.step(message, &*self.accounts).map_err(|denied| (denied, mechanism))? {
            Step::Go(message) => Ok((message, None)),
            Step::Done(message, proven) => {
                if let Some(before) = self.before.as_ref().filter(|known| known.user != proven.user)
                {
                    return Err(refuse(format!(
                        "Cannot change principals during re-authentication from User.{}: User.{}",
                        before.user, proven.user
                    )));
                }
                Ok((message, Some(self.login(proven, mechanism))))
            }
        }
    }

    fn login(&self, proven: Proven, mechanism: Mechanism) -> (Login, i64) {
        let clock = &self.accounts.facts().env.clock;
        let by_token = proven.until_ms.map(|until| until.saturating_sub(clock.wall_ms()).max(0));
        let lifetime_ms = by_token.into_iter().chain(self.accounts.reauth_max_ms(mechanism)).min();
        let ends_at = lifetime_ms.map(|lifetime| {
            clock.monotonic() + Duration::from_millis(u64::try_from(lifetime).unwrap_or(0))
        });
        let Proven { user, groups, is_by_token, .. } = proven;
        let proof = if is_by_token { Proof::Token } else { Proof::Own };
        (Login { user, groups, mechanism, proof, ends_at }, lifetime_ms.unwrap_or(0))
    }
}

fn denied(reason: &str) -> Said {
    Said::Denied { answer: None, reason: reason.to_owned() }
}

fn encoded(correlation: i32, response: Response, version: i16) -> Option<Bytes> {
    let encoded = encode_response(correlation, &response, version).ok()?;
    let mut bytes = Vec::new();
    for part in encoded.parts {
        if let EncodedPart::Bytes(part) = part {
            bytes.extend_from_slice(&part);
        }
    }
    Some(bytes.into())
}

/// Adds the length prefix.
pub(super) fn framed(answer: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(4 + answer.len());
    frame.extend_from_slice(&i32::try_from(answer.len()).unwrap_or(0).to_be_bytes());
    frame.extend_from_slice(answer);
    frame.freeze()
}
